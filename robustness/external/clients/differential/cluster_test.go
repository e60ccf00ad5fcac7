//go:build long

package differential

import (
	"context"
	"crypto/tls"
	"net/http"
	"path/filepath"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/forkbikash/keyval/apps/keyval/certs"
	"github.com/forkbikash/keyval/apps/keyval/fleet"
)

// patience bounds every wait. Only a hang comes near it.
const patience = 2 * time.Minute

// node is an etcd or keyval node.
type node struct {
	name, addr string
	program    string
	args       []string
	log        string
	trust      *tls.Config // nil for plain text
	token      string      // root's token, if the cluster is secured
	restarted  bool
	*fleet.Process

	conn *grpc.ClientConn
	web  *http.Client
}

// progress makes idle watches receive frequent progress notifications.
const progress = "--watch-progress-notify-interval=200ms"

// startEtcd starts a single etcd. Without fsync it gives the same responses, faster.
func startEtcd(t *testing.T, program string) *node {
	t.Helper()
	return startAll(t, program, 1, nil, nil, "--unsafe-no-fsync", progress)[0]
}

// startKeyval starts a cluster of three nodes, with certificates if it is to be secured.
func startKeyval(t *testing.T, secured bool) []*node {
	t.Helper()
	if !secured {
		return startAll(t, keyval, 3, nil, []string{"etcd"}, progress)
	}
	dir := t.TempDir()
	cert, key := filepath.Join(dir, "node.crt"), filepath.Join(dir, "node.key")
	ca, err := certs.CreateAuthority(dir, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	authority, err := certs.OpenAuthority(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := authority.Issue(cert, key, time.Hour, "127.0.0.1", "localhost"); err != nil {
		t.Fatal(err)
	}
	trust, err := certs.ForClient(certs.Files{CA: ca})
	if err != nil {
		t.Fatal(err)
	}
	return startAll(t, keyval, 3, trust, []string{"etcd"},
		progress, "--cert-file", cert, "--key-file", key,
		"--peer-cert-file", cert, "--peer-key-file", key, "--peer-trusted-ca-file", ca, "--peer-client-cert-auth")
}

// startAll starts the nodes of a cluster, and returns when all respond. The arguments in before precede
// etcd's flags.
func startAll(t *testing.T, program string, n int, trust *tls.Config, before []string, flags ...string) (all []*node) {
	t.Helper()
	members, err := fleet.EtcdMembers(t.TempDir(), n, trust != nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range members {
		m := &node{name: e.Name, addr: e.Client, program: program, trust: trust, log: e.Log, args: slices.Concat(before, e.Flags, flags)}
		m.run(t)
		all = append(all, m)
	}
	for _, m := range all {
		m.catchUp(t)
	}
	return all
}

// run starts or restarts the node, with new connections.
func (n *node) run(t *testing.T) {
	t.Helper()
	p, err := fleet.Start(n.log, n.program, n.args...)
	if err != nil {
		t.Fatal(err)
	}
	n.Process = p
	t.Cleanup(p.Kill)
	shown := insecure.NewCredentials()
	if n.trust != nil {
		shown = credentials.NewTLS(n.trust)
	}
	n.conn, err = grpc.NewClient(n.addr,
		grpc.WithTransportCredentials(shown),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 10 * time.Millisecond, Multiplier: 2, MaxDelay: 100 * time.Millisecond},
			MinConnectTimeout: 10 * time.Second,
		}),
		grpc.WithDefaultCallOptions(grpc.WaitForReady(true), grpc.MaxCallRecvMsgSize(1<<30)))
	if err != nil {
		t.Fatal(err)
	}
	n.web = &http.Client{Transport: &http.Transport{TLSClientConfig: n.trust}}
	t.Cleanup(n.disconnect)
}

func (n *node) disconnect() {
	_ = n.conn.Close() // it may be closed
	n.web.CloseIdleConnections()
}

// stop kills the node.
func (n *node) stop() {
	n.Kill()
	n.disconnect()
}

// catchUp waits until the node has every write that any node has acknowledged.
func (n *node) catchUp(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for {
		a := n.do(ctx, callOf("KV.Range", &pb.RangeRequest{Key: []byte{0}, CountOnly: true}), sender{token: n.token})
		if a.err == nil || isRefusal(a.err) {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatalf("%s does not answer: %v", n.name, a.err)
		case <-time.After(10 * time.Millisecond):
		}
	}
}
