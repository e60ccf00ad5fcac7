package httpapi

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// diskNode takes as long for a write as a disk does.
type diskNode struct {
	*fedNode
	b testing.TB
}

func (n diskNode) Propose(_ context.Context, c *commandpb.Command) (fsm.Result, error) {
	time.Sleep(2 * time.Millisecond)
	n.Apply(n.b, c)
	return fsm.Result{Revision: n.Revision()}, nil
}

const manyWatches = 1000

// watchMany starts watches on separate connections. To leave CPU for the server, all but every
// hundredth are read only occasionally. Every hundredth passes what it reads to sampled.
func watchMany(b *testing.B, s *httptest.Server, watches int, query func(i int) string, sampled func(io.Reader)) (stop func()) {
	b.Helper()
	conns := make([]*net.TCPConn, watches)
	var reading sync.WaitGroup
	for i := range conns {
		conn, err := net.Dial("tcp", addr(s))
		if err != nil {
			b.Fatal(err)
		}
		conns[i] = conn.(*net.TCPConn)
		_, _ = fmt.Fprintf(conn, "GET /watch?%s HTTP/1.1\r\nHost: x\r\n\r\n", query(i))
		if _, err := io.ReadFull(conn, make([]byte, 12)); err != nil {
			b.Fatal(err)
		}
		if i%100 == 0 {
			reading.Go(func() { sampled(conn) })
		}
	}
	stopped := make(chan struct{})
	reading.Go(func() {
		all := make([]byte, 1<<20)
		for {
			select {
			case <-stopped:
				return
			case <-time.After(200 * time.Millisecond):
			}
			for i, conn := range conns {
				if i%100 != 0 {
					_ = conn.SetReadDeadline(time.Now().Add(time.Microsecond))
					_, _ = conn.Read(all)
				}
			}
		}
	})
	return func() {
		close(stopped)
		for _, conn := range conns {
			_ = conn.Close()
		}
		reading.Wait()
	}
}

func serveBench(b *testing.B) (*Handler, *httptest.Server) {
	n := diskNode{newFed(), b}
	h := newHandler(n, testOptions{})
	s := httptest.NewUnstartedServer(nil)
	s.Config = NewServer(h, h.opts)
	s.Start()
	b.Cleanup(func() {
		h.stop()
		s.CloseClientConnections()
		s.Close()
	})
	return h, s
}

// times collects durations from many goroutines.
type times struct {
	mu  sync.Mutex
	all []time.Duration
}

func (t *times) note(d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.all = append(t.all, d)
}

// percentile is in milliseconds.
func (t *times) percentile(p int) float64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.all) == 0 {
		return 0
	}
	slices.Sort(t.all)
	return float64(t.all[(len(t.all)-1)*p/100]) / float64(time.Millisecond)
}

func (t *times) mean() float64 {
	var sum time.Duration
	for _, d := range t.all {
		sum += d
	}
	return float64(sum) / float64(len(t.all))
}

// BenchmarkWatchedWrites compares writes by 2 clients with and without watches, and reports the
// delay from the start of a write until its event is read. The watches cover either the written
// keys or others. 9,000 watches need 18,000 open files.
func BenchmarkWatchedWrites(b *testing.B) {
	active := func(int) string { return "prefix=k" }
	idle := func(i int) string { return fmt.Sprint("key=other", i) }
	for _, c := range []struct {
		name    string
		watches int
		query   func(int) string
	}{{"active", manyWatches, active}, {"active", 9 * manyWatches, active}, {"idle", 9 * manyWatches, idle}} {
		b.Run(fmt.Sprint(c.name, "=", c.watches), func(b *testing.B) {
			h, s := serveBench(b)
			const writers = 2
			var alone, watched, delays times
			began := time.Now()
			write := func(took *times) {
				var writing sync.WaitGroup
				for i := range writers {
					writing.Go(func() {
						for range b.N/writers + 1 {
							at := time.Since(began)
							if w := call(h, "POST", "/key", fmt.Sprintf(`{"k%d":"at %d"}`, i, at)); w.Code != 200 {
								b.Error(w.Body)
							}
							took.note(time.Since(began) - at)
						}
					})
				}
				writing.Wait()
			}
			sample := func(r io.Reader) {
				for lines := bufio.NewScanner(r); lines.Scan(); {
					_, value, found := strings.Cut(lines.Text(), `"value":"at `)
					if value, _, _ = strings.Cut(value, `"`); found {
						at, _ := strconv.ParseInt(value, 10, 64)
						delays.note(time.Since(began) - time.Duration(at))
					}
				}
			}
			b.ResetTimer()
			write(&alone)
			stop := watchMany(b, s, c.watches, c.query, sample)
			write(&watched)
			time.Sleep(time.Second) // for the last events
			stop()
			write(&alone)
			b.ReportMetric(alone.mean()/watched.mean(), "of-unwatched")
			b.ReportMetric(alone.percentile(99), "alone-p99-ms")
			b.ReportMetric(watched.percentile(99), "watched-p99-ms")
			b.ReportMetric(delays.percentile(50), "event-p50-ms")
			b.ReportMetric(delays.percentile(99), "event-p99-ms")
		})
	}
}

// BenchmarkIdleWatch measures what a watch holds while nothing happens, its
// connection and goroutines included, and a client that only waits.
func BenchmarkIdleWatch(b *testing.B) {
	_, s := serveBench(b)
	inUse := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&m)
		return m.HeapInuse + m.StackInuse
	}
	for b.Loop() {
		conns := make([]net.Conn, manyWatches)
		before := inUse()
		for i := range conns {
			conn, err := net.Dial("tcp", addr(s))
			if err != nil {
				b.Fatal(err)
			}
			conns[i] = conn
			_, _ = fmt.Fprintf(conn, "GET /watch?key=%d HTTP/1.1\r\nHost: x\r\n\r\n", i)
			if _, err := io.ReadFull(conn, make([]byte, 12)); err != nil {
				b.Fatal(err)
			}
		}
		b.ReportMetric(float64(inUse()-before)/manyWatches, "B/watch")
		for _, conn := range conns {
			_ = conn.Close()
		}
	}
}

// BenchmarkSharedWatches measures the node's memory for an idle watch on a stream: see sharedWatchBytes.
func BenchmarkSharedWatches(b *testing.B) {
	const watches = 5000
	live := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // for pools
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	for b.Loop() {
		s := httptest.NewServer(newHandler(newFed(), testOptions{}))
		body, ops := io.Pipe()
		resp, err := s.Client().Post(s.URL+pathWatch, mux.Type, body)
		if err != nil {
			b.Fatal(err)
		}
		results, before := bufio.NewReader(resp.Body), live()
		for i := range uint64(watches) {
			_, _ = ops.Write((&mux.Operation{Number: i + 1, Method: "GET", Target: fmt.Sprint("/watch?key=", i)}).Append(nil))
			if r, err := mux.ReadResult(results, 1<<20); err != nil || r.Status != 206 {
				b.Fatalf("got %+v, %v", r, err)
			}
		}
		b.ReportMetric((live()-before)/watches, "B/watch")
		_, _ = ops.Close(), resp.Body.Close()
		s.Close()
	}
}
