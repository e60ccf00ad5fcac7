package etcdapi

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

// virtualCluster is a cluster that runs in virtual time on an in-memory network.
type virtualCluster struct {
	t     *testing.T
	nodes []*virtualNode

	secured bool // nodes authenticate each other, and users can log in
	http2   bool // net/http serves HTTP/2, as it does for a proxy with TLS

	unbatched bool // the leader serves each forwarded call individually

	tokenTTL time.Duration // of the nodes that start next

	slowDisks atomic.Bool // each write to a log takes slowWrite
	lateAcks  atomic.Bool // it takes longer than the leader waits
}

const slowWrite = 20 * time.Millisecond

type virtualLog struct {
	*raft.InmemStore
	slow, late *atomic.Bool
}

func (l virtualLog) StoreLogs(entries []*raft.Log) error {
	if l.slow.Load() {
		time.Sleep(slowWrite)
	}
	if l.late.Load() {
		time.Sleep(600 * time.Millisecond)
	}
	return l.InmemStore.StoreLogs(entries)
}

type virtualNode struct {
	*node.Node
	config node.Config
	server *Server
	trans  *raft.InmemTransport
	ports  chan net.Conn
	conn   *grpc.ClientConn
	stop   func()
	mute   atomic.Bool  // its HTTP responses to other nodes are dropped
	sent   atomic.Int64 // bytes of those responses
	held   atomic.Bool  // it says that its disk is very slow
	pb.KVClient
	pb.LeaseClient
	locks     v3lockpb.LockClient
	elections v3electionpb.ElectionClient
}

type heldNode struct {
	*node.Node
	held *atomic.Bool
}

func (n heldNode) HeldByDisk() bool { return n.held.Load() }

// virtual runs f in virtual time, with a cluster of count nodes.
func virtual(t *testing.T, count int, f func(t *testing.T, w *virtualCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &virtualCluster{t: t}
		for i := range count {
			w.start("n"+strconv.Itoa(i), i == 0)
		}
		f(t, w)
	})
}

// fromNode is the server's end of a connection that another node opened.
type fromNode struct {
	net.Conn
	mute *atomic.Bool
	sent *atomic.Int64
}

func (c fromNode) Write(b []byte) (int, error) {
	if c.mute.Load() {
		return len(b), nil
	}
	c.sent.Add(int64(len(b)))
	return c.Conn.Write(b)
}

func (fromNode) RemoteAddr() net.Addr { return address("node") }

// dial connects a client.
func (w *virtualCluster) dial(ctx context.Context, addr string) (net.Conn, error) {
	return w.connect(ctx, addr, false)
}

func (w *virtualCluster) connect(ctx context.Context, addr string, isNode bool) (net.Conn, error) {
	for _, n := range w.nodes {
		if n.ID()+":80" != addr {
			continue
		}
		here, there := net.Pipe()
		if isNode {
			there = fromNode{there, &n.mute, &n.sent}
		}
		select {
		case n.ports <- there:
			return here, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(time.Second):
			return nil, errors.New("connection refused")
		}
	}
	return nil, errors.New("no such node")
}

// pipeListener is a listener for in-process connections.
type pipeListener struct {
	conns chan net.Conn
	ended chan struct{}
	close func()
}

func (p *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.ended:
		return nil, net.ErrClosed
	}
}

func (p *pipeListener) Close() error   { p.close(); return nil }
func (p *pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

func (w *virtualCluster) start(id string, bootstrap bool) {
	w.t.Helper()
	n := w.open(node.Config{
		ID: id, RaftAddr: id, HTTPAddr: id + ":80", ClusterID: "test", Bootstrap: bootstrap,
		Store: virtualLog{raft.NewInmemStore(), &w.slowDisks, &w.lateAcks}, Snapshots: new(node.MemorySnapshots),
	})
	if !bootstrap {
		if _, err := w.leader().Join(w.t.Context(), n.Record()); err != nil {
			w.t.Fatal(err)
		}
	}
	w.await("a node knows the leader", func() bool {
		leader, known := n.Leader()
		return known && leader.HTTPAddr != ""
	})
}

// open runs a node, and connects it to the others.
func (w *virtualCluster) open(c node.Config) *virtualNode {
	w.t.Helper()
	n, id := &virtualNode{config: c, ports: make(chan net.Conn)}, c.ID
	if len(w.nodes) == 0 { // so this runs after all nodes have stopped
		w.t.Cleanup(func() { time.Sleep(2 * time.Second) }) // closing raft's transport does not end its requests
	}
	_, n.trans = raft.NewInmemTransportWithTimeout(raft.ServerAddress(id), 500*time.Millisecond)
	for _, other := range w.nodes {
		n.trans.Connect(other.trans.LocalAddr(), other.trans)
		other.trans.Connect(n.trans.LocalAddr(), n.trans)
	}
	var err error
	c.Transport = n.trans
	n.Node, err = node.Open(c)
	if err != nil {
		w.t.Fatal(err)
	}
	calls := service.Calls{
		Call: func(ctx context.Context, from *Caller, name string, request []byte) ([]byte, bool) {
			return n.server.Call(ctx, from, name, request)
		},
		Command: func(name string, request []byte) (*commandpb.Command, func(*fsm.Result) []byte) {
			if w.unbatched {
				return nil, nil
			}
			return n.server.Command(name, request)
		},
	}
	o := testOptions{Dial: func(ctx context.Context, _, addr string) (net.Conn, error) { return w.connect(ctx, addr, true) }}
	if w.secured {
		withPasswords(n.Node, &o)
		o.Credentials.EtcdTokenTTL = w.tokenTTL
		o.PeerNode = func(r *http.Request) (string, bool) { return "a node", r.RemoteAddr == "node" }
	}
	s, h := o.start(n.Node)
	s.Register(calls)
	n.server = New(Config{Node: heldNode{n.Node, &n.held}, Service: s, HTTP: h})
	web := httpapi.NewServer(n.server.Handler(h), o.Options)
	web.Protocols = new(http.Protocols)
	web.Protocols.SetHTTP1(true)
	web.Protocols.SetUnencryptedHTTP2(w.http2)
	ended := make(chan struct{})
	go web.Serve(&pipeListener{n.ports, ended, sync.OnceFunc(func() { close(ended) })}) //nolint:errcheck // returns when the server is closed
	n.conn, err = grpc.NewClient("passthrough:"+id+":80", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(w.dial))
	if err != nil {
		w.t.Fatal(err)
	}
	n.KVClient, n.LeaseClient = pb.NewKVClient(n.conn), pb.NewLeaseClient(n.conn)
	n.locks, n.elections = v3lockpb.NewLockClient(n.conn), v3electionpb.NewElectionClient(n.conn)
	w.nodes = append(w.nodes, n)
	n.stop = sync.OnceFunc(func() {
		w.isolate(n)
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		h.EndStreams()
		n.server.Drain(ctx)
		_ = web.Close()
		h.Close()
		s.Close()
		_ = n.Close()
	})
	w.t.Cleanup(func() {
		_ = n.conn.Close()
		n.stop()
	})
	return n
}

// isolate cuts a node off from the others.
func (w *virtualCluster) isolate(n *virtualNode) {
	n.trans.DisconnectAll()
	for _, other := range w.nodes {
		other.trans.Disconnect(n.trans.LocalAddr())
	}
}

// leader waits until a node is the leader, and returns it.
func (w *virtualCluster) leader() (leader *virtualNode) {
	w.t.Helper()
	w.await("a leader", func() bool {
		for _, n := range w.nodes {
			if n.Status().State == "leader" {
				leader = n
				return true
			}
		}
		return false
	})
	return leader
}

// follower returns one of the followers.
func (w *virtualCluster) follower() *virtualNode {
	w.t.Helper()
	leader := w.leader()
	for _, n := range w.nodes {
		if n != leader && n.Status().State == "follower" {
			return n
		}
	}
	w.t.Fatal("there is no follower")
	return nil
}

func (w *virtualCluster) await(what string, cond func() bool) {
	w.t.Helper()
	for began := time.Now(); !cond(); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			w.t.Fatalf("timed out after a minute waiting for: %s", what)
		}
	}
}

// address is a net.Addr.
type address string

func (address) Network() string  { return "tcp" }
func (a address) String() string { return string(a) }
