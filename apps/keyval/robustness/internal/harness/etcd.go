package harness

import (
	"crypto/tls"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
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

// A Member is a node that takes etcd's flags, which both etcd and keyval accept, and a connection to it.
type Member struct {
	*fleet.Node
	Certs *Certificates // nil for plain text
	Conn  *grpc.ClientConn
}

// NewMember makes n a member. With certificates, it encrypts all traffic.
func NewMember(t testing.TB, n *fleet.Node, with *Certificates) *Member {
	t.Helper()
	if n.Etcd = true; with != nil {
		n.HTTPS, n.Access.TLS = true, with.Trust
	}
	m := &Member{Node: n, Certs: with}
	m.Dial(t)
	return m
}

// EtcdTimeout is etcd's flag for [ElectionTimeout].
var EtcdTimeout = fmt.Sprint("--election-timeout=", ElectionTimeout.Milliseconds())

// Dial replaces Conn with a connection that reconnects quickly, and is closed when the test ends.
func (m *Member) Dial(t testing.TB, options ...grpc.DialOption) {
	t.Helper()
	transport := insecure.NewCredentials()
	if m.Certs != nil {
		transport = credentials.NewTLS(m.Certs.Trust)
	}
	retry := backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1, MaxDelay: 20 * time.Millisecond}
	conn, err := grpc.NewClient("passthrough:"+m.HTTP, append(options,
		grpc.WithTransportCredentials(transport), grpc.WithConnectParams(grpc.ConnectParams{Backoff: retry, MinConnectTimeout: Patience}))...)
	must(t, err)
	m.Conn = conn
	t.Cleanup(func() { _ = conn.Close() }) // it may be closed
}

// Start runs the member's command: see [Start].
func (m *Member) Start(t testing.TB) {
	t.Helper()
	m.Process = Start(t, m.Log(), m.Command[0], m.Command[1:]...).Process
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
		id := fmt.Sprint("node", i+1)
		c[i] = NewMember(t, &fleet.Node{ID: id, Dir: filepath.Join(dir, id), HTTP: addrs[2*i], Raft: addrs[2*i+1]}, with)
	}
	common := []string{EtcdTimeout, "--log-level=warn"}
	if with != nil {
		common = append(common, "--cert-file", with.Cert, "--key-file", with.Key,
			"--peer-cert-file", with.Cert, "--peer-key-file", with.Key, "--peer-trusted-ca-file", with.CA, "--peer-client-cert-auth")
	}
	c.Fleet().Configure(command, append(common, flags...)...)
	return c
}

// Fleet returns the members' nodes.
func (c EtcdCluster) Fleet() *fleet.Cluster {
	all := new(fleet.Cluster)
	for _, m := range c {
		all.Nodes = append(all.Nodes, m.Node)
	}
	return all
}

// Endpoints returns the client addresses as HOST:PORT.
func (c EtcdCluster) Endpoints() (all []string) {
	for _, m := range c {
		all = append(all, m.HTTP)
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

// AwaitReady waits for [fleet.Cluster.Ready].
func (c EtcdCluster) AwaitReady(t testing.TB) {
	t.Helper()
	Await(t, "the cluster to be ready", func() error { return c.Fleet().Ready(t.Context()) })
}

// Leader waits for a leader, and returns it.
func (c EtcdCluster) Leader(t testing.TB) *Member {
	t.Helper()
	i, err := c.Fleet().Leader(t.Context())
	must(t, err)
	return c[i]
}
