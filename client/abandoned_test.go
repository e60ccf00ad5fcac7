package client_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
)

// slowNode answers an operation on a stream after the duration in its body, or in a second if that is none.
type slowNode struct {
	mu      sync.Mutex
	log     []string // the operations, as they arrive
	streams int      // that have ended
}

func (n *slowNode) note(method, target string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.log = append(n.log, method+" "+target)
}

// take returns and clears the log, and returns how many streams have ended.
func (n *slowNode) take() (log []string, ended int) {
	synctest.Wait()
	n.mu.Lock()
	defer n.mu.Unlock()
	log, n.log = n.log, nil
	return log, n.streams
}

func (n *slowNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set(api.HeaderNode, "a")
	if r.URL.Path != "/stream" {
		n.note(r.Method, r.URL.Path)
		time.Sleep(time.Millisecond)
		_, _ = w.Write([]byte("{}"))
		return
	}
	control := http.NewResponseController(w)
	_ = control.EnableFullDuplex()
	w.Header().Set("Content-Type", mux.Type)
	_ = control.Flush()
	open, end := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	var writing sync.Mutex
	for in := bufio.NewReader(r.Body); open.Err() == nil; {
		o, err := mux.ReadOperation(in, 1<<20)
		if err != nil {
			end()
			break
		}
		path, _, _ := strings.Cut(o.Target, "?")
		n.note(o.Method, path)
		delay, err := time.ParseDuration(string(o.Body))
		if err != nil && path != "/healthz" && path != "/sessions" {
			delay = time.Second
		}
		serving.Go(func() {
			select {
			case <-time.After(delay):
				writing.Lock()
				defer writing.Unlock()
				_, _ = w.Write((&mux.Result{Number: o.Number, Status: http.StatusOK, Body: []byte(`{"id":"5"}`)}).Append(nil))
				_ = control.Flush()
			case <-open.Done():
			}
		})
	}
	end()
	serving.Wait()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.streams++
}

// onStream runs f in virtual time, with a client that has a stream to a node.
func onStream(t *testing.T, f func(t *testing.T, c *client.Client, n *slowNode)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n, p := new(slowNode), &pipes{accept: make(chan net.Conn)}
		s, transport := &http.Server{Handler: n}, &http.Transport{DialContext: p.dial}
		go func() { _ = s.Serve(p) }()
		c, err := client.New([]string{"http://localhost"}, client.Options{Transport: transport})
		if err != nil {
			t.Fatal(err)
		}
		var wg sync.WaitGroup
		for range 20 {
			wg.Go(func() { _, _ = c.Put(t.Context(), "first", []byte("0s")) })
		}
		wg.Wait()
		n.take()
		f(t, c, n)
		c.Close()
		transport.CloseIdleConnections()
		close(p.accept)
		_ = s.Close()
		time.Sleep(time.Minute) // net/http lingers after a request whose body was cut off
	})
}

// giveUp makes a call that ends after 20 ms.
func giveUp(t *testing.T, call func(context.Context) error) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	err := call(ctx)
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want %v", err, context.DeadlineExceeded)
	}
	return err
}

func putting(c *client.Client, key, delay string) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := c.Put(ctx, key, []byte(delay))
		return err
	}
}

func TestDeadlineEndsOnlyItsOwnCall(t *testing.T) {
	onStream(t, func(t *testing.T, c *client.Client, n *slowNode) {
		var wg sync.WaitGroup
		for i := range 20 {
			wg.Go(func() {
				if err := putting(c, fmt.Sprint(i), "1s")(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		_ = giveUp(t, func(ctx context.Context) error { _, err := c.Get(ctx, "k"); return err })
		_ = giveUp(t, putting(c, "k", "1s"))
		wg.Wait()
		if log, ended := n.take(); len(log) != 22 || ended != 0 {
			t.Errorf("got %d attempts, and %d streams have ended; want 22 and 0", len(log), ended)
		}
	})
}

func TestWriteWaitsForAnAbandonedOne(t *testing.T) {
	for name, c := range map[string]struct {
		first, next string // how it writes, and its key or prefix
		waits       bool
	}{
		"the same key":            {"put a", "put a", true},
		"another key":             {"put a", "put b", false},
		"after a transaction":     {"txn a", "put a", true},
		"a transaction":           {"put a", "txn a", true},
		"unrelated transactions":  {"txn a", "txn b", false},
		"a range":                 {"put ab", "range a", true},
		"another range":           {"put ab", "range b", false},
		"after a nested range":    {"nested a", "put ab", true},
		"beside a nested range":   {"nested a", "put b", false},
		"after the range of keys": {"range a", "range ab", true},
	} {
		onStream(t, func(t *testing.T, kv *client.Client, _ *slowNode) {
			write := func(what string) func(context.Context) error { // it takes a second
				return func(ctx context.Context) (err error) {
					switch how, key, _ := strings.Cut(what, " "); how {
					case "put":
						_, err = kv.Put(ctx, key, nil)
					case "txn":
						_, err = kv.Txn().Else(client.OpDelete(key)).Commit(ctx)
					case "range":
						_, err = kv.DeleteRange(ctx, client.Prefix(key))
					case "nested":
						nested := &api.TxnRequest{Success: []api.Operation{client.OpDeleteRange(client.Prefix(key))}}
						_, err = kv.Txn().Then(api.Operation{Op: api.OpTxn, Txn: nested}).Commit(ctx)
					}
					return err
				}
			}
			began := time.Now()
			_ = giveUp(t, write(c.first))
			if err := write(c.next)(t.Context()); err != nil || time.Since(began) >= 2*time.Second != c.waits {
				t.Errorf("%s: got %v after %v, want success, and that it waits: %t", name, err, time.Since(began), c.waits)
			}
		})
	}
}

func TestWriteWaitsForAllAbandonedOnes(t *testing.T) {
	onStream(t, func(t *testing.T, c *client.Client, n *slowNode) {
		began := time.Now()
		var wg sync.WaitGroup
		for _, delay := range []string{"2s", "1s"} {
			wg.Go(func() { _ = giveUp(t, putting(c, "k", delay)) })
			time.Sleep(time.Millisecond)
		}
		wg.Wait()
		n.take()
		if err := giveUp(t, putting(c, "k", "0s")); !errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrUnknownOutcome) {
			t.Errorf("got %v for a write that has only waited, want %v", err, client.ErrUnavailable)
		}
		err := putting(c, "k", "0s")(t.Context())
		if log, _ := n.take(); err != nil || time.Since(began) != 2*time.Second || !slices.Equal(log, []string{"PUT /key/k"}) {
			t.Errorf("got %v and %q after %v, want one write after 2s", err, log, time.Since(began))
		}
	})
}

// The client's own timeout for an attempt is three seconds.
func TestSilentStreamEndsAlthoughAllCallersHaveLeft(t *testing.T) {
	for answered, want := range map[bool]time.Duration{false: 3 * time.Second, true: 6 * time.Second} {
		onStream(t, func(t *testing.T, c *client.Client, n *slowNode) {
			began := time.Now()
			_ = giveUp(t, putting(c, "k", "1h"))
			if answered {
				_ = putting(c, "other", "0s")(t.Context())
			}
			err := putting(c, "k", "0s")(t.Context())
			if _, ended := n.take(); err != nil || ended != 1 || time.Since(began).Round(time.Second) != want {
				t.Errorf("got %v after %v, and %d streams have ended; want success after %v, and 1", err, time.Since(began), ended, want)
			}
		})
	}
}
