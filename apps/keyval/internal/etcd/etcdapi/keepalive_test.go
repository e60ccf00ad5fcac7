package etcdapi

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
)

// drain stops s and all its goroutines.
func drain(s *Server) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	s.Drain(ctx)
}

// pipeTo returns a connection to the gRPC transport of s.
func pipeTo(s *Server) net.Conn {
	client, server := net.Pipe()
	s.conns.Add(&replayConn{Conn: server, read: server, free: func() {}, opener: new(http.Request)})
	return client
}

// pingingClient opens a watch stream on a server with k. It pings at the given interval, and answers
// no pings. It returns how long the server kept the connection, up to a minute.
func pingingClient(t *testing.T, n *virtualNode, k Keepalive, every time.Duration) time.Duration {
	t.Helper()
	s := New(Config{Node: n.Node, Service: n.server.Service, HTTP: n.server.HTTP, Keepalive: k})
	defer drain(s)
	client := pipeTo(s)
	defer client.Close()
	began, closed := time.Now(), make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, client)
		close(closed)
	}()
	headers := callHeaders("application/grpc", "grpc-go/1.86.0")
	headers[5] = pb.Watch_Watch_FullMethodName
	f := http2.NewFramer(client, nil)
	_, err := io.WriteString(client, http2.ClientPreface)
	err = errors.Join(err, f.WriteSettings(), f.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: compressed(headers), EndHeaders: true}))
	if err != nil {
		t.Fatal(err)
	}
	for end := time.After(time.Minute); ; {
		select {
		case <-time.After(every):
			_ = f.WritePing(false, [8]byte{}) // the server may have closed the connection
		case <-closed:
			return time.Since(began)
		case <-end:
			return time.Since(began)
		}
	}
}

func TestKeepalive(t *testing.T) {
	virtual(t, 1, func(t *testing.T, w *virtualCluster) {
		for _, tt := range []struct {
			name        string
			k           Keepalive
			every       time.Duration
			least, most time.Duration
		}{
			{"too many pings", Keepalive{}, 2 * time.Second, 0, 15 * time.Second},
			{"allowed pings", Keepalive{MinTime: time.Second}, 2 * time.Second, time.Minute, time.Minute},
			{"silent client", Keepalive{}, time.Hour, time.Minute, time.Minute},
			{"dead client", Keepalive{Interval: 10 * time.Second, Timeout: 3 * time.Second}, time.Hour, 13 * time.Second, 15 * time.Second},
		} {
			if got := pingingClient(t, w.nodes[0], tt.k, tt.every); got < tt.least || got > tt.most {
				t.Errorf("%s: the connection lasted %v, want %v to %v", tt.name, got, tt.least, tt.most)
			}
			synctest.Wait()
		}
	})
}
