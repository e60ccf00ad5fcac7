//go:build linux && long

package conversion

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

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
	*harness.Member                  // its process is nil while it is down
	last            *harness.Process // the process, with its output
	initial         []string         // the flags for its first start
	learner         bool             // it answers few requests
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

func (c *cluster) newMember(peer string) *member {
	name := c.name("m")
	n := &fleet.Node{ID: name, Dir: filepath.Join(c.root, name), HTTP: harness.Addr(c.t), Raft: peer}
	return &member{Member: harness.NewMember(c.t, n, nil)}
}

func (m *member) peerURL() string { return "http://" + m.Raft }

// bootstrapFlags returns the flags that list the members.
func bootstrapFlags(members []*member) []string {
	var all fleet.Cluster
	for _, m := range members {
		all.Nodes = append(all.Nodes, m.Node)
	}
	return all.BootstrapFlags()
}

func (c *cluster) flagsOf(m *member) []string {
	return slices.Concat(m.Args(harness.EtcdTimeout), m.initial, c.flags)
}

// run starts a program for a member, with its output in a file named after the role. It may exit, as
// keyval does when it refuses, and etcd when it is removed.
func (c *cluster) run(m *member, role, program string, args ...string) {
	m.last = harness.Start(c.t, m.Dir+"."+role+".log", program, args...)
	m.Process = m.last.Process
	m.MayExit()
}

// start starts etcd on those members that are down, and waits until each serves.
func (c *cluster) start(members ...*member) {
	for _, m := range members {
		if m.Process == nil {
			c.run(m, "etcd", c.release.server, c.flagsOf(m)...)
		}
	}
	c.awaitServing(members...)
}

func (c *cluster) awaitServing(members ...*member) {
	c.t.Helper()
	for _, m := range members {
		c.await(m, "it serves", func(ctx context.Context) error {
			_, err := pb.NewKVClient(m.Conn).Range(ctx, &pb.RangeRequest{Key: []byte("k")})
			return err
		})
	}
}

func (m *member) stop(kill bool) {
	switch {
	case m.Process == nil:
	case kill:
		m.Process.Kill()
	default:
		m.Process.Stop(10 * time.Second)
	}
	m.Process = nil
}

func (c *cluster) killAll() {
	for _, m := range c.members {
		m.stop(true)
	}
}

// running returns the voters that are not down.
func (c *cluster) running() []*member {
	return slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return m.Process == nil || m.learner })
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

const rootPassword = "secret"

// login returns a context with a user's token. Without authentication, it has none.
func login(ctx context.Context, m *member, user, password string) (context.Context, error) {
	r, err := pb.NewAuthClient(m.Conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: user, Password: password})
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
	_ = c.try(m, 5*time.Second, func(ctx context.Context) error { return call(ctx, m.Conn) })
}

// await repeats a call until it succeeds. A request that was sent to a former leader gets no answer, so
// the first attempts are short.
func (c *cluster) await(m *member, what string, call func(context.Context) error) {
	c.t.Helper()
	limit := time.Second
	harness.Await(c.t, fmt.Sprintf("%q at %s", what, m.ID), func() error {
		err := c.try(m, limit, call)
		if limit = min(limit+limit/4, 30*time.Second); err != nil {
			return cmp.Or(m.last.Ended(), err)
		}
		return nil
	})
}
