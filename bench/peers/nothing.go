package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
	"github.com/forkbikash/keyval/apps/keyval/load"
	"github.com/forkbikash/keyval/client/api"
)

// nothing returns a peer that is a net/http server which responds like keyval,
// immediately, and stores nothing. It is an upper bound for any store served this way.
func nothing() Peer {
	return startedBy("nothing", "-serve-nothing", func(c *emptyCluster) Cluster { return c }).without(append(shownOps(), leaderKilled)...)
}

// startedBy returns a peer whose server is this program, run with the given flag.
func startedBy(name, flag string, as func(*emptyCluster) Cluster) Peer {
	return Peer{Name: name, Start: func(ctx context.Context, dir string, _ int) (Cluster, error) {
		self, err := os.Executable()
		if err != nil {
			return nil, err
		}
		addrs, err := fleet.FreeAddrs(1)
		if err != nil {
			return nil, err
		}
		c := &emptyCluster{addr: addrs[0]}
		if c.Process, err = fleet.Start(filepath.Join(dir, "nothing.log"), self, flag, c.addr); err != nil {
			return nil, err
		}
		if err := c.await(ctx); err != nil {
			return nil, errors.Join(err, c.Close())
		}
		return as(c), nil
	}}
}

type emptyCluster struct {
	*fleet.Process
	addr string
}

func (c *emptyCluster) await(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", c.addr)
		if err == nil {
			return conn.Close()
		}
		select {
		case <-ctx.Done():
			return err
		case <-c.Exited():
			return fmt.Errorf("the server exited: %w", err)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// Connect implements Cluster.
func (c *emptyCluster) Connect(clients int, u Use) ([]load.Conn, error) {
	h, err := load.NewHTTP([]string{c.addr}, load.HTTPOptions{Consistency: string(u.Reads)})
	if err != nil {
		return nil, err
	}
	return h.Connect(clients), nil
}

// Pair implements Cluster.
func (c *emptyCluster) Pair(context.Context) (Pair, error) {
	return nil, errors.New("there are no followers")
}

// KillLeader implements Cluster.
func (c *emptyCluster) KillLeader(context.Context) error {
	return errors.New("no other node can become leader")
}

// Close implements Cluster.
func (c *emptyCluster) Close() error {
	c.Kill()
	return nil
}

// serveNothing runs the server of the peer "nothing".
func serveNothing(addr string) error {
	status, err := json.Marshal(api.Status{Node: api.Node{ID: "nothing", State: "leader"}})
	if err != nil {
		return err
	}
	value := make([]byte, valueSize)
	s := &http.Server{Addr: addr, ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header()[api.HeaderNode] = []string{"nothing"}
		answer := value
		switch {
		case r.URL.Path == "/status":
			answer = status
		case r.Method == http.MethodPut:
			_, _ = io.Copy(io.Discard, r.Body) // the client will notice
			answer = []byte(`{"revision":1}`)
		}
		_, _ = w.Write(answer) // as above
	})}
	return s.ListenAndServe()
}

// nothingByEtcdAPI returns the equivalent of [nothing] for etcd's benchmark tool. It uses
// the same gRPC library as etcd and keyval.
func nothingByEtcdAPI() Peer {
	p := startedBy("nothing-etcd-api", "-serve-nothing-etcd", func(c *emptyCluster) Cluster { return emptyEtcd{c} })
	has := []string{viaTool + "put", viaTool + "txn-put", viaTool + "range-linearizable", viaTool + "range-serializable"}
	for _, c := range cases() {
		if !slices.Contains(has, c.Op) {
			p.Lacks = append(p.Lacks, c.Op)
		}
	}
	return p
}

type emptyEtcd struct{ *emptyCluster }

// EtcdEndpoints implements speaksEtcd.
func (e emptyEtcd) EtcdEndpoints() []string { return []string{e.addr} }

// Connect implements Cluster.
func (e emptyEtcd) Connect(clients int, u Use) ([]load.Conn, error) {
	return (&etcdCluster{endpoints: e.EtcdEndpoints(), shared: true}).Connect(clients, u)
}

// emptyKV responds immediately.
type emptyKV struct{ pb.UnimplementedKVServer }

func (emptyKV) Put(context.Context, *pb.PutRequest) (*pb.PutResponse, error) {
	return &pb.PutResponse{Header: &pb.ResponseHeader{Revision: 1}}, nil
}

func (emptyKV) Range(_ context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	found := &mvccpb.KeyValue{Key: r.Key, Value: make([]byte, valueSize), CreateRevision: 1, ModRevision: 1, Version: 1}
	return &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 1}, Kvs: []*mvccpb.KeyValue{found}, Count: 1}, nil
}

func (emptyKV) Txn(_ context.Context, t *pb.TxnRequest) (*pb.TxnResponse, error) {
	answer := &pb.TxnResponse{Header: &pb.ResponseHeader{Revision: 1}, Succeeded: true}
	for range t.Success {
		answer.Responses = append(answer.Responses, &pb.ResponseOp{Response: &pb.ResponseOp_ResponsePut{ResponsePut: &pb.PutResponse{}}})
	}
	return answer, nil
}

// emptyMaintenance reports that the only member is the leader.
type emptyMaintenance struct {
	pb.UnimplementedMaintenanceServer
}

func (emptyMaintenance) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	return &pb.StatusResponse{Header: &pb.ResponseHeader{MemberId: 1}, Leader: 1}, nil
}

// serveNothingEtcd runs the server of the peer "nothing-etcd-api".
func serveNothingEtcd(addr string) error {
	l, err := new(net.ListenConfig).Listen(context.Background(), "tcp", addr)
	if err != nil {
		return err
	}
	s := grpc.NewServer()
	pb.RegisterKVServer(s, emptyKV{})
	pb.RegisterMaintenanceServer(s, emptyMaintenance{})
	return s.Serve(l)
}
