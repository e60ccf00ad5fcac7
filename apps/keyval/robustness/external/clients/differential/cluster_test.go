//go:build long

package differential

import (
	"context"
	"net/http"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

const patience = harness.Patience

// node is an etcd or keyval node.
type node struct {
	*harness.Member
	token     string // root's token, if the cluster is secured
	restarted bool
	web       *http.Client
}

// startEtcd starts a single etcd. Without fsync it gives the same responses, faster. Its shortest lease
// depends on the election timeout, and keyval's is that of etcd's default.
func startEtcd(t *testing.T, program string) *node {
	t.Helper()
	return startAll(t, 1, nil, []string{program, "--unsafe-no-fsync"}, "--election-timeout=1000")[0]
}

// startKeyval starts a cluster of three nodes, with certificates if it is to be secured.
func startKeyval(t *testing.T, secured bool) []*node {
	t.Helper()
	var with *harness.Certificates
	if secured {
		with = harness.NewCertificates(t)
	}
	return startAll(t, 3, with, []string{harness.Program(t), "etcd"})
}

// startAll starts the nodes of a cluster, and returns when all respond.
func startAll(t *testing.T, size int, with *harness.Certificates, command []string, flags ...string) (all []*node) {
	t.Helper()
	flags = append(flags, "--watch-progress-notify-interval=200ms") // for idle watches
	for _, m := range harness.NewEtcdCluster(t, size, with, command, flags...) {
		n := &node{Member: m}
		n.run(t)
		all = append(all, n)
	}
	for _, n := range all {
		n.catchUp(t)
	}
	return all
}

// run starts or restarts the node, with new connections.
func (n *node) run(t *testing.T) {
	t.Helper()
	n.Start(t)
	n.Dial(t, grpc.WithDefaultCallOptions(grpc.WaitForReady(true), grpc.MaxCallRecvMsgSize(1<<30)))
	transport := new(http.Transport)
	if n.Certs != nil {
		transport.TLSClientConfig = n.Certs.Trust
	}
	n.web = &http.Client{Transport: transport}
	t.Cleanup(transport.CloseIdleConnections)
}

// stop kills the node.
func (n *node) stop() {
	n.Kill()
	_ = n.Conn.Close() // its calls have ended
}

// catchUp waits until the node has every write that any node has acknowledged.
func (n *node) catchUp(t *testing.T) {
	t.Helper()
	harness.AwaitCall(t, n.ID+" to answer", func(ctx context.Context) error {
		if a := n.do(ctx, callOf("KV.Range", &pb.RangeRequest{Key: []byte{0}, CountOnly: true}), sender{token: n.token}); !isRefusal(a.err) {
			return a.err
		}
		return nil
	})
}
