package examples

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/embedded"
	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/client"
)

// patience only ends a test that hangs.
const patience = time.Minute

func TestMain(m *testing.M) {
	// The tests mostly wait for timers.
	if err := flag.Set("test.parallel", "16"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// freeAddr returns a loopback address with a port below those that the system assigns.
func freeAddr(t *testing.T) string {
	t.Helper()
	for range 100 {
		addr := fmt.Sprintf("127.%d.%d.%d:%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254), 20000+rand.IntN(10000))
		if fleet.CheckAddr(addr) == nil {
			return addr
		}
	}
	t.Skip("the system has no loopback addresses other than 127.0.0.1")
	return ""
}

// start runs task until stop is called or the test ends. stop waits for it.
func start(t *testing.T, task func(context.Context)) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { task(ctx) })
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// startNode runs an in-memory node at addr.
func startNode(t *testing.T, addr string) (stop func()) {
	t.Helper()
	n, err := embedded.Start(t.Context(), embedded.Config{InMemory: true, HTTPAddr: addr, RaftAddr: "localhost:0", Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	stop = func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(stop)
	return stop
}

// newNode runs an in-memory node, and returns its address and a client.
func newNode(t *testing.T) (string, *client.Client) {
	t.Helper()
	addr := freeAddr(t)
	startNode(t, addr)
	return addr, connect(t, addr, nil)
}

func connect(t *testing.T, addr string, transport http.RoundTripper) *client.Client {
	t.Helper()
	c, err := client.New([]string{addr}, client.Options{Transport: transport})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// link is a client's network, which a test can cut.
type link struct {
	mu    sync.Mutex
	down  bool
	conns []net.Conn
}

func (l *link) transport() http.RoundTripper {
	return &http.Transport{DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.down {
			return nil, &net.OpError{Op: "dial", Net: network, Err: errors.New("the link is cut")}
		}
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err == nil {
			l.conns = append(l.conns, conn)
		}
		return conn, err
	}}
}

func (l *link) cut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, conn := range l.conns {
		conn.Close()
	}
	l.down, l.conns = true, nil
}

func (l *link) repair() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.down = false
}

func receive[T any](t *testing.T, from <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-from:
	case <-time.After(patience):
		t.Fatalf("received nothing within %v", patience)
	}
	return v
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not within %v: %s", patience, what)
		}
	}
}

// put stores pairs of keys and values in one transaction, and returns its revision.
func put(t *testing.T, c *client.Client, pairs ...string) uint64 {
	t.Helper()
	txn := c.Txn()
	for i := 0; i < len(pairs); i += 2 {
		txn.Then(client.OpPut(pairs[i], []byte(pairs[i+1])))
	}
	result, err := txn.Commit(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return result.Revision
}

func remove(t *testing.T, c *client.Client, key string) {
	t.Helper()
	if _, err := c.Delete(t.Context(), key); err != nil {
		t.Fatal(err)
	}
}

// get returns a key's value, or "" if it does not exist.
func get(t *testing.T, c *client.Client, key string) string {
	t.Helper()
	v, err := c.Get(t.Context(), key, client.Linearizable())
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		t.Fatal(err)
	}
	return string(v.Value)
}
