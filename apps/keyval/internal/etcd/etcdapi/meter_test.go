package etcdapi

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
)

// recordingMeter lists the calls that have ended.
type recordingMeter struct {
	begun, received, sent atomic.Int64

	mu    sync.Mutex
	ended []string
}

func (r *recordingMeter) Method(_ string, m grpc.MethodInfo) (func(), func(codes.Code, time.Duration)) {
	return func() { r.begun.Add(1) }, func(code codes.Code, took time.Duration) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.ended = append(r.ended, fmt.Sprintf("%s %v timed=%t", m.Name, code, took >= 0))
	}
}

func (r *recordingMeter) Received(bytes int) { r.received.Add(int64(bytes)) }
func (r *recordingMeter) Sent(bytes int)     { r.sent.Add(int64(bytes)) }

func TestMeter(t *testing.T) {
	virtual(t, 1, func(t *testing.T, w *virtualCluster) {
		var m recordingMeter
		conn := w.nodes[0].serveWith(t, Config{Meter: &m})
		kv := pb.NewKVClient(conn)
		must[*pb.PutResponse](t)(kv.Put(t.Context(), &pb.PutRequest{Key: []byte("a"), Value: make([]byte, 1000)}))
		for range 3 {
			must[*pb.RangeResponse](t)(kv.Range(t.Context(), &pb.RangeRequest{Key: []byte("a")}))
		}
		_, _ = kv.Put(t.Context(), &pb.PutRequest{}) // has no key
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		must[pb.Watch_WatchClient](t)(pb.NewWatchClient(conn).Watch(ctx))
		time.Sleep(2 * time.Second)

		m.mu.Lock()
		defer m.mu.Unlock()
		want := []string{"Put OK timed=true", "Range OK timed=true", "Put InvalidArgument timed=true", "Watch Canceled timed=false"}
		if got := slices.Compact(m.ended); !slices.Equal(got, want) || m.begun.Load() != 6 {
			t.Errorf("got %q of %d calls, want %q of 6", got, m.begun.Load(), want)
		}
		if in, out := m.received.Load(), m.sent.Load(); in/1000 != 1 || out/1000 != 3 {
			t.Errorf("got %d bytes in and %d out, want about 1000 and 3000", in, out)
		}
	})
}

// serveWith starts a second server on the node, and returns a connection to it.
func (n *virtualNode) serveWith(t *testing.T, c Config) *grpc.ClientConn {
	t.Helper()
	c.Node, c.Service, c.HTTP = n.Node, n.server.Service, n.server.HTTP
	s := New(c)
	conn, err := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return pipeTo(s), nil }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = conn.Close()
		drain(s)
	})
	return conn
}
