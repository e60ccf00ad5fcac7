package etcdapi

import (
	"context"
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/forkbikash/keyval/core/audit"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
	"github.com/forkbikash/keyval/core/watch"
)

// testNode is an in-process node that listens on a TCP port, with gRPC clients connected to it.
type testNode struct {
	*node.Node
	server *Server
	addr   string
	conn   *grpc.ClientConn
	pb.KVClient
	pb.WatchClient
	pb.LeaseClient
	pb.ClusterClient
	pb.MaintenanceClient
	pb.AuthClient
}

// startNodes starts a cluster whose first node is the leader. The with functions adjust each node's
// HTTP options.
func startNodes(t testing.TB, count int, with ...func(n *node.Node, o *testOptions)) []*testNode {
	t.Helper()
	all := make([]*testNode, count)
	transports := make([]*raft.InmemTransport, count)
	for i := range all {
		_, transports[i] = raft.NewInmemTransportWithTimeout(raft.ServerAddress("n"+strconv.Itoa(i)), 5*time.Second)
		for _, other := range transports[:i] {
			transports[i].Connect(other.LocalAddr(), other)
			other.Connect(transports[i].LocalAddr(), transports[i])
		}
	}
	for i := range all {
		all[i] = startNode(t, transports[i], i == 0, with...)
		if i > 0 {
			if _, err := all[0].Join(t.Context(), all[i].Record()); err != nil {
				t.Fatal(err)
			}
		}
		await(t, "a node knows the leader", func() bool {
			leader, known := all[i].Leader()
			return known && leader.HTTPAddr != ""
		})
	}
	await(t, "the founder has caught up", all[0].CaughtUp)
	return all
}

// testOptions configures a node's service and its HTTP API.
type testOptions struct {
	httpapi.Options

	Dial        leaderlink.Dial
	Credentials *credentials.Checker
	Audit       *audit.Trail
	Watches     watch.Limits
	OnBackup    func(user string, revision uint64)
}

func (o testOptions) start(n httpapi.Node) (*service.Service, *httpapi.Handler) {
	c := o.ServiceConfig(n)
	c.Dial, c.Credentials, c.Audit, c.Watches, c.OnBackup = o.Dial, o.Credentials, o.Audit, o.Watches, o.OnBackup
	s := service.New(c)
	return s, httpapi.New(n, s, o.Options)
}

func startNode(t testing.TB, trans *raft.InmemTransport, bootstrap bool, with ...func(n *node.Node, o *testOptions)) *testNode {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	id := string(trans.LocalAddr())
	n := &testNode{addr: l.Addr().String()}
	n.Node, err = node.Open(node.Config{
		ID: id, RaftAddr: id, HTTPAddr: n.addr, ClusterID: "test", Bootstrap: bootstrap,
		Store: raft.NewInmemStore(), Snapshots: new(node.MemorySnapshots), Transport: trans,
		Timing: node.Timing{HeartbeatTimeout: 5 * time.Second}, // a busy machine must not depose the leader
	})
	if err != nil {
		t.Fatal(err)
	}
	var o testOptions
	for _, set := range with {
		set(n.Node, &o)
	}
	s, h := o.start(n.Node)
	n.server = New(Config{Node: n.Node, Service: s, HTTP: h, Timeout: 45 * time.Second}) // the race detector slows password hashes down
	web := httpapi.NewServer(n.server.Handler(h), o.Options)
	go web.Serve(httpapi.Listener(l)) //nolint:errcheck // returns when the server is closed
	if n.conn, err = grpc.NewClient(n.addr, grpc.WithTransportCredentials(insecure.NewCredentials())); err != nil {
		t.Fatal(err)
	}
	n.KVClient, n.WatchClient, n.LeaseClient = pb.NewKVClient(n.conn), pb.NewWatchClient(n.conn), pb.NewLeaseClient(n.conn)
	n.ClusterClient, n.MaintenanceClient, n.AuthClient = pb.NewClusterClient(n.conn), pb.NewMaintenanceClient(n.conn), pb.NewAuthClient(n.conn)
	t.Cleanup(func() {
		trans.DisconnectAll() // otherwise a closing leader waits to transfer leadership to a stopped node
		_ = n.conn.Close()
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		h.EndStreams()
		n.server.Drain(ctx)
		_ = web.Close()
		h.Close()
		s.Close()
		_ = n.Close()
	})
	return n
}

// await waits up to a minute for cond to return true.
func await(t testing.TB, what string, cond func() bool) {
	t.Helper()
	for began := time.Now(); !cond(); time.Sleep(time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatalf("timed out after a minute waiting for: %s", what)
		}
	}
}
