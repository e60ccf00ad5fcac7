package slowlink

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"
)

// serve returns a link to a server that calls handle for each connection, and then closes it.
func serve(tb testing.TB, c Config, handle func(net.Conn)) *Link {
	tb.Helper()
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	l, err := Listen(server.Addr().String(), c)
	if err != nil {
		tb.Fatal(err)
	}
	var handlers sync.WaitGroup
	handlers.Go(func() {
		for {
			conn, err := server.Accept()
			if err != nil {
				return
			}
			handlers.Go(func() {
				defer conn.Close()
				handle(conn)
			})
		}
	})
	tb.Cleanup(func() {
		_, _ = l.Close(), server.Close()
		handlers.Wait()
	})
	return l
}

func echo(conn net.Conn) { _, _ = io.Copy(conn, conn) }

func dial(tb testing.TB, l *Link) *net.TCPConn {
	tb.Helper()
	conn, err := net.Dial("tcp", l.Addr())
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(5 * time.Minute))
	return conn.(*net.TCPConn)
}

// exchange sends data to an echo server, and returns how long it took to get all of it back.
func exchange(tb testing.TB, conn net.Conn, data []byte) time.Duration {
	tb.Helper()
	began := time.Now()
	go func() { _, _ = conn.Write(data) }()
	got := make([]byte, len(data))
	if _, err := io.ReadFull(conn, got); err != nil || !bytes.Equal(got, data) {
		tb.Errorf("%d bytes did not come back unchanged: error %v", len(data), err)
	}
	return time.Since(began)
}

func TestSchedule(t *testing.T) {
	const ms = time.Millisecond
	var w wire
	zero := time.Now()
	for _, c := range []struct {
		name           string
		config         Config
		now            time.Duration
		bytes          int
		start, arrival time.Duration
	}{
		{"no limit", Config{Delay: 5 * ms}, 0, 1 << 20, 0, 5 * ms},
		{"idle wire", Config{5 * ms, 1000}, 0, 100, 0, 105 * ms},
		{"busy wire", Config{5 * ms, 1000}, 10 * ms, 100, 100 * ms, 205 * ms},
		{"idle time is not saved up", Config{5 * ms, 1000}, 900 * ms, 100, 900 * ms, 1005 * ms},
	} {
		start, arrival := w.reserve(&c.config, zero.Add(c.now), c.bytes)
		if start.Sub(zero) != c.start || arrival.Sub(zero) != c.arrival {
			t.Errorf("%s: starts at %v and arrives at %v, want %v and %v", c.name, start.Sub(zero), arrival.Sub(zero), c.start, c.arrival)
		}
	}
}

// A busy machine makes a link slower, so these tests check only that it is not too fast.
// BenchmarkAccuracy measures the rest.
func TestDelay(t *testing.T) {
	l := serve(t, Config{}, echo)
	conn := dial(t, l)
	exchange(t, conn, []byte("x"))
	l.Set(Config{Delay: 20 * time.Millisecond})
	if took := exchange(t, conn, []byte("x")); took < 40*time.Millisecond {
		t.Errorf("the round trip took %v, want at least 40ms", took)
	}
	if got := l.Stats(); got.Bytes != 4 || got.Writes != 4 || got.Late < 0 {
		t.Errorf("Stats() = %+v, want 4 bytes in 4 writes, none of them early", got)
	}
}

func TestConnectionsShareBandwidth(t *testing.T) {
	l := serve(t, Config{BytesPerSecond: 4 << 20}, echo)
	began := time.Now()
	var all sync.WaitGroup
	for range 4 {
		conn, data := dial(t, l), make([]byte, 256<<10)
		rand.Read(data)
		all.Go(func() { exchange(t, conn, data) })
	}
	all.Wait()
	if took := time.Since(began); took < 249*time.Millisecond {
		t.Errorf("1 MiB took %v at 4 MiB/s, want at least 250ms", took)
	}
}

func TestSetDropsTheBacklog(t *testing.T) {
	l := serve(t, Config{BytesPerSecond: 1}, echo)
	l.up.reserve(l.config.Load(), time.Now(), 1<<20)
	l.Set(Config{BytesPerSecond: 1 << 30})
	exchange(t, dial(t, l), []byte("x"))
}

func TestDataArrivesBeforeTheEnd(t *testing.T) {
	conn := dial(t, serve(t, Config{Delay: 5 * time.Millisecond}, echo))
	if _, err := conn.Write([]byte("last words")); err != nil {
		t.Fatal(err)
	}
	if err := conn.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(conn); string(got) != "last words" || err != nil {
		t.Errorf("read %q, %v after a half-close, want the echo", got, err)
	}
}

func TestWritesFailAfterTheTargetCloses(t *testing.T) {
	conn := dial(t, serve(t, Config{Delay: time.Millisecond}, func(net.Conn) {}))
	var err error
	for data := make([]byte, 1000); err == nil; {
		_, err = conn.Write(data)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Write: %v, want a broken connection", err)
	}
}

func TestSenderBlocksOnAFullWindow(t *testing.T) {
	conn := dial(t, serve(t, Config{Delay: time.Hour}, echo))
	_ = conn.SetWriteDeadline(time.Now().Add(300 * time.Millisecond))
	if n, err := conn.Write(make([]byte, 4*window)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Write = %d, %v, want a timeout", n, err)
	}
}

func TestCloseEndsConnections(t *testing.T) {
	accepted := make(chan struct{})
	l := serve(t, Config{Delay: time.Hour, BytesPerSecond: 1}, func(conn net.Conn) {
		close(accepted)
		echo(conn)
	})
	conn := dial(t, l)
	if _, err := conn.Write(make([]byte, 3*minPiece)); err != nil {
		t.Fatal(err)
	}
	<-accepted
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	if n, err := conn.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Read = %d, %v, want the end of the connection", n, err)
	}
}

// BenchmarkAccuracy reports the median time of an exchange as a ratio to the configured time.
func BenchmarkAccuracy(b *testing.B) {
	run := func(name string, c Config, bytes int, want time.Duration) {
		b.Run(name, func(b *testing.B) {
			conn, data := dial(b, serve(b, c, echo)), make([]byte, bytes)
			var took []time.Duration
			for b.Loop() {
				took = append(took, exchange(b, conn, data))
			}
			slices.Sort(took)
			b.ReportMetric(float64(took[len(took)/2])/float64(want), "measured/configured")
		})
	}
	for _, rtt := range []time.Duration{500 * time.Microsecond, 2 * time.Millisecond, 40 * time.Millisecond} {
		run(fmt.Sprintf("rtt=%v", rtt), Config{Delay: rtt / 2}, 1, rtt)
	}
	for _, mbit := range []int{1, 100} {
		rate := mbit * 1e6 / 8
		run(fmt.Sprintf("Mbit=%d", mbit), Config{BytesPerSecond: int64(rate)}, rate, time.Second)
	}
}
