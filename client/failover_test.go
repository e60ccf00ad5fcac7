package client_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// following is a node that names its leader, and passes other requests to serve.
func following(leader string, serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		status := api.Status{Node: api.Node{ID: r.URL.Host, State: "follower"}, Leader: &api.Node{ID: leader}}
		if leader == r.URL.Host {
			status.Node.State = "leader"
		}
		if r.URL.Path == "/status" || r.Method == http.MethodHead {
			says("1", status)(w, r)
			return
		}
		w.Header().Set(api.HeaderNode, leader)
		serve(w, r)
	}
}

func allServe(serve http.HandlerFunc) *network {
	return &network{nodes: map[string]http.HandlerFunc{"a": serve, "b": serve, "c": serve}}
}

// timedPut returns how long a write takes.
func timedPut(t *testing.T, c *client.Client) time.Duration {
	t.Helper()
	began := time.Now()
	if _, err := c.Put(t.Context(), "k", nil); err != nil {
		t.Fatal(err)
	}
	return time.Since(began)
}

func TestWriteLeavesFrozenLeader(t *testing.T) {
	for name, test := range map[string]struct {
		next string
		used bool
	}{
		"another endpoint leads":    {"b", true},
		"the leader is no endpoint": {"d", true},
		"the client's first call":   {"b", false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := allServe(following("a", says("8", written)))
				c := n.client(t)
				if test.used {
					timedPut(t, c)
				}
				const election = 310 * time.Millisecond
				n.set("a", hangs)
				time.AfterFunc(election, func() { n.set("b", following(test.next, says("9", written))) })
				if took := timedPut(t, c); took < election || took > election+60*time.Millisecond {
					t.Errorf("the write took %v, want little more than the election's %v", took, election)
				}
				if took := timedPut(t, c); took > 0 {
					t.Errorf("the next write took %v, want no delay", took)
				}
			})
		})
	}
}

func TestPausedLeaderIsNotAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		serve := following("a", says("8", written))
		n := allServe(serve)
		c := n.client(t)
		timedPut(t, c)
		resumes := time.Now().Add(2 * time.Second)
		n.set("a", func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(time.Until(resumes))
			serve(w, r)
		})
		timedPut(t, c)
		time.Sleep(time.Second)
		if got := n.hosts(http.MethodPut); !slices.Equal(got, []string{"a", "a"}) {
			t.Errorf("two writes went to %v, want each to go to a once", got)
		}
	})
}

// A follower holds a write until the election ends, so no error tells the client to look for the leader.
func TestWritesMoveToLeaderAfterElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var elected string
		n := allServe(member("follower", func(w http.ResponseWriter, r *http.Request) {
			if elected == "" {
				elected = map[string]string{"a": "b", "b": "c", "c": "a"}[r.URL.Host]
			}
			following(elected, says("8", written))(w, r)
		}))
		c := n.client(t)
		timedPut(t, c)
		timedPut(t, c)
		if got := n.hosts(http.MethodPut); len(got) != 2 || got[1] != elected {
			t.Errorf("two writes went to %v, want the second at %s", got, elected)
		}
	})
}

func TestWatchLeavesFrozenNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n *network
		var frozen atomic.Bool
		n = allServe(member("leader", func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			if !frozen.Swap(true) {
				n.set(r.URL.Host, hangs)
				_, _ = io.WriteString(w, event("3", "before"))
			} else if r.URL.Query().Get("since") == "3" {
				_, _ = io.WriteString(w, event("4", "after"))
			}
		}))
		began := time.Now()
		for e, err := range n.client(t).Watch(t.Context(), client.Prefix(""), client.AfterRevision(0)) {
			if err != nil {
				t.Fatal(err)
			}
			if e.Key == "after" {
				break
			}
		}
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("the watch moved after %v, want at most 5s", took)
		}
	})
}

func TestBackoffAddsLittleToAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const outage, runs = 1200 * time.Millisecond, 50
		var late time.Duration
		for range runs {
			n := allServe(nil)
			time.AfterFunc(outage, func() { n.set("a", following("a", says("8", written))) })
			late += timedPut(t, n.client(t)) - outage
		}
		if late/runs > outage/6 {
			t.Errorf("writes ended %v after an outage of %v on average, want at most a sixth of it", late/runs, outage)
		}
	})
}

func TestDeadlineKeepsRefusalKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{nodes: map[string]http.HandlerFunc{"a": member("leader", func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(50 * time.Millisecond)
			refuses(api.Problem{Status: http.StatusServiceUnavailable, Code: "no_leader"})(w, r)
		})}}
		c := n.client(t)
		for range 20 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := c.Put(ctx, "k", nil)
			if cancel(); !errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrUnknownOutcome) {
				t.Fatalf("got %v, want ErrUnavailable", err)
			}
		}
	})
}
