//go:build linux && long

package conversion

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
)

// patience bounds every wait. Only a hang comes near it.
const patience = 2 * time.Minute

// A cluster is run by etcd or keyval, with the same flags.
type cluster struct {
	t       *testing.T
	rand    *rand.Rand
	release release
	root    string   // of all files
	flags   []string // of all members
	members []*member

	names  int     // how many were handed out
	spare  string  // a peer address that no member has, although one may have been refused there
	leases []int64 // all that were granted
	auth   bool    // root exists, and authentication may be enabled
}

type member struct {
	name, dir, client, peer string
	initial                 []string // the flags for its first start
	learner                 bool     // it answers few requests
	conn                    *grpc.ClientConn
	process                 *fleet.Process // nil while it is down
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) name(kind string) string {
	c.names++
	return fmt.Sprint(kind, c.names)
}

func (c *cluster) address() string {
	addrs, err := fleet.FreeAddrs(1)
	c.must(err)
	return addrs[0]
}

func (c *cluster) newMember(peer string) *member {
	m := &member{name: c.name("m"), client: c.address(), peer: peer}
	m.dir = filepath.Join(c.root, m.name)
	retry := backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1, MaxDelay: 20 * time.Millisecond}
	var err error
	m.conn, err = grpc.NewClient("passthrough:"+m.client, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: retry, MinConnectTimeout: patience}))
	c.must(err)
	c.t.Cleanup(func() { _ = m.conn.Close() })
	return m
}

func (m *member) peerURL() string { return "http://" + m.peer }

// initialCluster returns the value of --initial-cluster.
func initialCluster(members []*member) string {
	var all []string
	for _, m := range members {
		all = append(all, m.name+"="+m.peerURL())
	}
	return strings.Join(all, ",")
}

func (c *cluster) flagsOf(m *member) []string {
	return slices.Concat([]string{
		"--name", m.name, "--data-dir", m.dir, "--listen-client-urls", "http://" + m.client, "--advertise-client-urls", "http://" + m.client,
		"--listen-peer-urls", m.peerURL(), "--initial-advertise-peer-urls", m.peerURL(),
	}, m.initial, c.flags)
}

// run starts a program for a member, with its output in a file named after the role.
func (c *cluster) run(m *member, role, program string, args ...string) {
	p, err := fleet.Start(c.logOf(m, role), program, args...)
	c.must(err)
	m.process = p
	c.t.Cleanup(p.Kill)
}

func (c *cluster) logOf(m *member, role string) string {
	return filepath.Join(c.root, m.name+"."+role+".log")
}

// output returns what keyval has logged as a member.
func (c *cluster) output(m *member) string {
	text, err := os.ReadFile(c.logOf(m, "keyval"))
	c.must(err)
	return string(text)
}

// start starts etcd on those members that are down, and waits until each serves.
func (c *cluster) start(members ...*member) {
	for _, m := range members {
		if m.process == nil {
			c.run(m, "etcd", c.release.server, c.flagsOf(m)...)
		}
	}
	c.awaitServing(members...)
}

func (c *cluster) awaitServing(members ...*member) {
	c.t.Helper()
	for _, m := range members {
		c.await(m, "it serves", func(ctx context.Context) error {
			_, err := pb.NewKVClient(m.conn).Range(ctx, &pb.RangeRequest{Key: []byte("k")})
			return err
		})
	}
}

func (m *member) stop(kill bool) {
	switch {
	case m.process == nil:
	case kill:
		m.process.Kill()
	default:
		m.process.Stop(10 * time.Second)
	}
	m.process = nil
}

func (c *cluster) killAll() {
	for _, m := range c.members {
		m.stop(true)
	}
}

// running returns the voters that are not down.
func (c *cluster) running() []*member {
	return slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return m.process == nil || m.learner })
}

func (c *cluster) leader(ctx context.Context) (*member, error) {
	for _, m := range c.running() {
		if r, err := pb.NewMaintenanceClient(m.conn).Status(ctx, &pb.StatusRequest{}); err == nil && r.GetLeader() == r.GetHeader().GetMemberId() {
			return m, nil
		}
	}
	return nil, errors.New("no member leads")
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

const rootPassword = "secret"

// login returns a context with a user's token. Without authentication, it has none.
func login(ctx context.Context, m *member, user, password string) (context.Context, error) {
	r, err := pb.NewAuthClient(m.conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: user, Password: password})
	switch {
	case errors.Is(rpctypes.Error(err), rpctypes.ErrAuthNotEnabled):
		return ctx, nil
	case err != nil:
		return nil, err
	}
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, r.GetToken()), nil
}

// try calls a member once, as root.
func (c *cluster) try(m *member, limit time.Duration, call func(context.Context) error) (err error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), limit)
	defer cancel()
	if c.auth {
		if ctx, err = login(ctx, m, "root", rootPassword); err != nil {
			return err
		}
	}
	return call(ctx)
}

// attempt makes a request that etcd may refuse. Whatever becomes of it is part of the past.
func (c *cluster) attempt(call func(context.Context, *grpc.ClientConn) error) {
	m := pick(c.rand, c.running()...)
	_ = c.try(m, 5*time.Second, func(ctx context.Context) error { return call(ctx, m.conn) })
}

// await repeats a call until it succeeds. A request that was sent to a former leader gets no answer, so
// the first attempts are short.
func (c *cluster) await(m *member, what string, call func(context.Context) error) {
	c.t.Helper()
	for end, limit := time.Now().Add(patience), time.Second; ; limit = min(limit+limit/4, patience/4) {
		err := c.try(m, limit, call)
		if err == nil {
			return
		}
		select {
		case <-m.process.Exited():
			c.t.Fatalf("%s has exited before %s; at last: %v", m.name, what, err)
		case <-time.After(20 * time.Millisecond):
		}
		if time.Now().After(end) {
			c.t.Fatalf("%s: not within %v: %s; at last: %v", m.name, patience, what, err)
		}
	}
}
