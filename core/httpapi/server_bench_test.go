//go:build unix

package httpapi

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"
)

// BenchmarkLazyRead has 64 clients send the same requests to the leader of three nodes, with and
// without [Listener], in alternating turns. It reports the ratio of the CPU times. Those include the
// followers' and the clients', so the leader alone saves more.
func BenchmarkLazyRead(b *testing.B) {
	const clients, each = 64, 20
	leader := benchCluster(b)
	for _, kind := range []struct{ name, request string }{
		{"write", "PUT /key/user1 HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nvalue"},
		{"linearizable-read", "GET /key/user1?consistency=linearizable HTTP/1.1\r\nHost: x\r\n\r\n"},
		{"stale-read", "GET /key/user1 HTTP/1.1\r\nHost: x\r\n\r\n"},
	} {
		b.Run(kind.name, func(b *testing.B) {
			var turns []func()
			for _, listener := range []func(net.Listener) net.Listener{func(l net.Listener) net.Listener { return l }, Listener} {
				s := serveBehind(b, newHandler(leader, testOptions{}), listener, func(h http.Handler) http.Handler { return h })
				turn := rawTurn(b, addr(s), kind.request, clients, each)
				turn() // warms up
				turns = append(turns, turn)
			}
			var took [2]time.Duration
			for i := 0; b.Loop(); i++ {
				for j := range turns {
					at := (i + j) % 2
					began := processorTime(b)
					turns[at]()
					took[at] += processorTime(b) - began
				}
			}
			b.ReportMetric(float64(took[0].Nanoseconds())/float64(b.N*clients*each), "plain-ns/request")
			b.ReportMetric(took[1].Seconds()/took[0].Seconds(), "lazy/plain")
		})
	}
}

// rawTurn returns a function that sends a request repeatedly on each of several connections.
func rawTurn(b *testing.B, address, request string, clients, each int) func() {
	var senders []func()
	for range clients {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = conn.Close() })
		in := bufio.NewReader(conn)
		senders = append(senders, func() {
			for range each {
				_, _ = io.WriteString(conn, request) // if it fails, so does the read
				resp, err := http.ReadResponse(in, nil)
				if err != nil || resp.StatusCode != http.StatusOK {
					b.Error(resp, err)
					return
				}
				_ = resp.Body.Close() // reads it to its end
			}
		})
	}
	return func() {
		var sending sync.WaitGroup
		for _, send := range senders {
			sending.Go(send)
		}
		sending.Wait()
	}
}
