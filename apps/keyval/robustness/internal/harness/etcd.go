package harness

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/version"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
)

// Certificates are a cluster's files: a CA, and one certificate that all members share.
type Certificates struct {
	CA, Cert, Key string
	Trust         *tls.Config // for clients, which need no certificate
}

// NewCertificates creates certificates for 127.0.0.1 and localhost.
func NewCertificates(t testing.TB) *Certificates {
	t.Helper()
	dir := t.TempDir()
	ca, err := certs.CreateAuthority(dir, time.Hour)
	must(t, err)
	c := &Certificates{CA: ca, Cert: filepath.Join(dir, "node.crt"), Key: filepath.Join(dir, "node.key")}
	authority, err := certs.OpenAuthority(dir)
	must(t, err)
	_, err = authority.Issue(c.Cert, c.Key, time.Hour, "127.0.0.1", "localhost")
	must(t, err)
	c.Trust, err = certs.ForClient(certs.Files{CA: ca})
	must(t, err)
	return c
}

// A Member is a node that takes etcd's flags, which both etcd and keyval accept.
type Member struct {
	Name, Dir    string
	Client, Peer string        // HOST:PORT
	Certs        *Certificates // nil for plain text
	Conn         *grpc.ClientConn
	Command      []string // what Start runs
	*Process              // the last one that was started
}

// URL returns the URL of one of the member's addresses.
func (m *Member) URL(addr string) string {
	if m.Certs != nil {
		return "https://" + addr
	}
	return "http://" + addr
}

// EtcdFlags returns the flags for a member's name, directory and URLs, and for [ElectionTimeout].
func EtcdFlags(name, dir, client, peer string) []string {
	return []string{
		"--name", name, "--data-dir", dir, fmt.Sprint("--election-timeout=", ElectionTimeout.Milliseconds()),
		"--listen-client-urls", client, "--advertise-client-urls", client, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
	}
}

// Flags returns the member's [EtcdFlags], and those for its certificates.
func (m *Member) Flags() []string {
	flags := EtcdFlags(m.Name, m.Dir, m.URL(m.Client), m.URL(m.Peer))
	if c := m.Certs; c != nil {
		flags = append(flags, "--cert-file", c.Cert, "--key-file", c.Key,
			"--peer-cert-file", c.Cert, "--peer-key-file", c.Key, "--peer-trusted-ca-file", c.CA, "--peer-client-cert-auth")
	}
	return flags
}

// Dial replaces Conn with a connection that reconnects quickly, and is closed when the test ends.
func (m *Member) Dial(t testing.TB, options ...grpc.DialOption) {
	t.Helper()
	transport := insecure.NewCredentials()
	if m.Certs != nil {
		transport = credentials.NewTLS(m.Certs.Trust)
	}
	retry := backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1, MaxDelay: 20 * time.Millisecond}
	conn, err := grpc.NewClient("passthrough:"+m.Client, append(options,
		grpc.WithTransportCredentials(transport), grpc.WithConnectParams(grpc.ConnectParams{Backoff: retry, MinConnectTimeout: Patience}))...)
	must(t, err)
	m.Conn = conn
	t.Cleanup(func() { _ = conn.Close() }) // it may be closed
}

// Start runs the member's command, with its log beside its directory.
func (m *Member) Start(t testing.TB) {
	t.Helper()
	m.Process = Start(t, m.Dir+".log", m.Command[0], m.Command[1:]...)
}

// Status returns the member's own view.
func (m *Member) Status(ctx context.Context) (*pb.StatusResponse, error) {
	return pb.NewMaintenanceClient(m.Conn).Status(ctx, &pb.StatusRequest{})
}

// An EtcdCluster is a list of members.
type EtcdCluster []*Member

// NewEtcdCluster returns the members node1 to nodeN without starting them. Their addresses sort like
// their names. The command precedes etcd's flags, and the given flags follow them.
func NewEtcdCluster(t testing.TB, size int, with *Certificates, command []string, flags ...string) EtcdCluster {
	t.Helper()
	dir, addrs, c := Dir(t), make([]string, 2*size), make(EtcdCluster, size)
	for i := range addrs {
		addrs[i] = Addr(t)
	}
	slices.Sort(addrs)
	for i := range c {
		name := fmt.Sprint("node", i+1)
		c[i] = &Member{Name: name, Dir: filepath.Join(dir, name), Client: addrs[2*i], Peer: addrs[2*i+1], Certs: with}
		c[i].Dial(t)
	}
	for _, m := range c {
		m.Command = slices.Concat(command, m.Flags(), []string{"--log-level=warn", "--initial-cluster", c.Initial()}, flags)
	}
	return c
}

// Initial returns the value of --initial-cluster.
func (c EtcdCluster) Initial() string {
	var all []string
	for _, m := range c {
		all = append(all, m.Name+"="+m.URL(m.Peer))
	}
	return strings.Join(all, ",")
}

// Endpoints returns the client addresses.
func (c EtcdCluster) Endpoints() (all []string) {
	for _, m := range c {
		all = append(all, m.Client)
	}
	return all
}

// Start starts all members, and waits until they are ready.
func (c EtcdCluster) Start(t testing.TB) {
	t.Helper()
	for _, m := range c {
		m.Start(t)
	}
	c.AwaitReady(t)
}

// AwaitReady waits until every member votes, knows the leader, and has its final storage version. A new
// etcd cluster serves clients before its members have agreed on that.
func (c EtcdCluster) AwaitReady(t testing.TB) {
	t.Helper()
	for _, m := range c {
		AwaitCall(t, m.Name+" to be ready", func(ctx context.Context) error {
			s, err := m.Status(ctx)
			if err != nil {
				return err
			}
			if s.GetLeader() == 0 || s.GetIsLearner() || version.Cluster(s.GetStorageVersion()) != version.Cluster(s.GetVersion()) {
				return fmt.Errorf("its status is %v", s)
			}
			list, err := pb.NewClusterClient(m.Conn).MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
			if all := list.GetMembers(); err == nil && (len(all) < len(c) || slices.ContainsFunc(all, (*pb.Member).GetIsLearner)) {
				return fmt.Errorf("its members are %v", all)
			}
			return err
		})
	}
}

// Leader returns the member that reports that it is the leader.
func (c EtcdCluster) Leader(ctx context.Context) (*Member, error) {
	for _, m := range c {
		if s, err := m.Status(ctx); err == nil && s.GetLeader() == s.GetHeader().GetMemberId() {
			return m, nil
		}
	}
	return nil, errors.New("no member is the leader")
}
