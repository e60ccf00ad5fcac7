package client_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/client/internal/fake"
)

func event(id, key string) string {
	return fake.EventText(api.Event{Type: api.EventPut, ID: id, Key: key, Value: []byte("\xff"), ModRevision: 3})
}

// However a stream ends, the next one resumes after the last complete event.
func TestWatchResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		streams := []struct{ since, text string }{
			{"0", "id: 2\nevent: progress\ndata: {\"revision\":2}\n\n"}, // then silence
			{"2", event("3.1", "a") + event("3.2", "b")[:30]},           // truncated
			{"3.1", event("3", "b") + "event: error\ndata: {\"status\":503,\"code\":\"shutting_down\"}\n\n"},
			{"3", ": a comment\n\nid: 9\nevent: later\ndata: ?\n\n" + event("10", "c")},
			{"10", "event: error\ndata: {\"status\":410,\"code\":\"compacted\",\"oldest_revision\":50}\n\n"},
		}
		n := &network{nodes: map[string]http.HandlerFunc{}}
		for _, host := range []string{"a", "b"} { // c is down
			n.set(host, func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodHead || r.URL.Path == "/status" { // a ping, or the comparison of endpoints
					return
				}
				s := streams[0]
				if got := r.URL.Query().Get("since"); got != s.since || r.URL.Query().Get("prefix") != "p" {
					t.Errorf("asked for %s, want to go on after %q", r.URL, s.since)
				}
				streams = streams[1:]
				w.Header().Set("Content-Type", "text/event-stream")
				_, _ = io.WriteString(w, s.text)
			})
		}
		var keys []string
		var last error
		for e, err := range n.client(t).Watch(t.Context(), client.Prefix("p"), client.AfterRevision(0)) {
			if last = err; err == nil {
				keys = append(keys, e.Key)
			}
		}
		var refused *client.Error
		if !errors.Is(last, client.ErrCompacted) || !errors.As(last, &refused) || refused.OldestRevision != 50 {
			t.Errorf("the watch ended with %v", last)
		}
		if !slices.Equal(keys, []string{"a", "b", "c"}) {
			t.Errorf("got events of %q", keys)
		}
	})
}

// A read may go to a node that lags behind the one that sent the event.
func TestReadIsNotOlderThanEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got string
		n := &network{nodes: map[string]http.HandlerFunc{"a": member("follower", func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/watch" {
				streams(event("3", "k"))(w, r)
				return
			}
			got = r.URL.Query().Get("min_revision")
			says("3", api.KeyValue{Key: "k"})(w, r)
		})}}
		c := n.client(t)
		for _, err := range c.Watch(t.Context(), client.Key("k"), client.AfterRevision(0)) {
			if err != nil {
				t.Fatal(err)
			}
			if _, err := c.Get(t.Context(), "k"); err != nil {
				t.Fatal(err)
			}
			break
		}
		if got != "3" {
			t.Errorf("got min_revision %q, want 3", got)
		}
	})
}

func TestWatchEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, nodes := range []map[string]http.HandlerFunc{
			{},
			{"a": hangs, "b": hangs, "c": hangs},
			{"a": refuses(noLeader), "b": refuses(noLeader), "c": refuses(noLeader)},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			var ends []error
			for _, err := range (&network{nodes: nodes}).client(t).Watch(ctx, client.Key("k"), client.AfterEvent("4.1")) {
				ends = append(ends, err)
			}
			if len(ends) != 1 || !errors.Is(ends[0], context.DeadlineExceeded) {
				t.Errorf("got %v, want the context's error once", ends)
			}
		}
	})
}

// With a timeout set, a watch that no node serves ends in time, however the nodes fail. A watch that is
// served may be idle for longer.
func TestWatchTimeout(t *testing.T) {
	for name, serve := range map[string]http.HandlerFunc{
		"no node":           nil,
		"no answer":         hangs,
		"no leader":         refuses(noLeader),
		"none on a stream":  streams("event: error\ndata: {\"status\":503,\"code\":\"no_leader\"}\n\n"),
		"a stream, for now": streams(event("3", "k")),
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &network{nodes: map[string]http.HandlerFunc{"a": serve}}
			c, err := client.New([]string{"a"}, client.Options{Transport: n, WatchTimeout: 5 * time.Second})
			if err != nil {
				t.Fatal(err)
			}
			began, silent := time.Now(), time.Duration(0)
			var ends []error
			for _, err := range c.Watch(t.Context(), client.Key("k"), client.AfterRevision(0)) {
				if err == nil {
					n.set("a", nil)           // the stream breaks
					silent = 45 * time.Second // until the client considers it dead
					continue
				}
				ends = append(ends, err)
			}
			if took := time.Since(began); len(ends) != 1 || !errors.Is(ends[0], client.ErrUnavailable) || took != silent+5*time.Second {
				t.Errorf("%s: got %v after %v", name, ends, took)
			}
		})
	}
}

// OnInterruption is called once when all nodes are lost, and once when one serves the watch again.
// Resuming at another node is not an interruption.
func TestOnInterruption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{nodes: map[string]http.HandlerFunc{"a": streams(event("3", "k")), "b": streams(event("3", "k"))}}
		var told []error
		ctx := client.OnInterruption(t.Context(), func(why error) {
			if told = append(told, why); why != nil {
				time.AfterFunc(time.Minute, func() { n.set("c", streams(event("5", "k"))) })
			}
		})
		events := 0
		for _, err := range n.client(t).Watch(ctx, client.Key("k"), client.AfterRevision(0)) {
			if err != nil {
				t.Fatal(err)
			}
			switch events++; events {
			case 1: // it resumes at the other node
				n.set("a", nil)
				n.set("b", streams(event("4", "k")))
			case 2:
				if len(told) > 0 {
					t.Errorf("with one node left it told %v", told)
				}
				n.set("b", nil)
			}
			if events == 3 {
				break
			}
		}
		if len(told) != 2 || told[0] == nil || told[1] != nil {
			t.Errorf("it told %v, want why and then nil", told)
		}
	})
}

// failingTransport fails each request with the error that it returns.
type failingTransport func() error

func (f failingTransport) RoundTrip(*http.Request) (*http.Response, error) { return nil, f() }

// A node that returns with another CA is reported once, although the watch is already interrupted.
func TestInterruptionNamesRejectedCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		c, err := client.New([]string{"https://a"}, client.Options{WatchTimeout: 2 * time.Minute, Transport: failingTransport(func() error {
			if time.Since(began) < time.Minute {
				return io.EOF
			}
			return pinned.ErrOtherAuthority
		})})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		var told []error
		for _, err := range c.Watch(client.OnInterruption(t.Context(), func(why error) { told = append(told, why) }), client.Key("k"), client.AfterRevision(0)) {
			if !errors.Is(err, client.ErrUnavailable) {
				t.Errorf("got %v, want %v", err, client.ErrUnavailable)
			}
		}
		if len(told) != 2 || !errors.Is(told[1], pinned.ErrOtherAuthority) {
			t.Errorf("it told %v, want the outage and then the certificate", told)
		}
	})
}
