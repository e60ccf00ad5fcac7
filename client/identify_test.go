package client_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

var saysWiped = api.Warning{Code: api.WarningClaimed, Wiped: true}

// wipedNode returns the only node of an empty cluster, which must serve nothing but its status and members.
func wipedNode(t *testing.T, warnings ...api.Warning) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/cluster", "/stream":
			of("empty", 0, true, anything)(w, r)
		case "/status":
			self := api.Node{ID: r.URL.Host, State: "leader"}
			w.Header().Set(api.HeaderCluster, "empty")
			s := api.Status{Node: self, Leader: &self, ClusterID: "empty", Usage: &api.Usage{WarningDetails: warnings}}
			for _, warning := range warnings { // other clients have written to it meanwhile
				if s.Revision = 7; warning.Wiped {
					s.Revision = 30
				}
			}
			says("0", s)(w, r)
		default:
			of("empty", 0, true, func(http.ResponseWriter, *http.Request) { t.Errorf("the empty cluster served %s", r.URL) })(w, r)
		}
	}
}

func answersAfter(d time.Duration, serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(d)
		serve(w, r)
	}
}

func TestNewClientRefusesWipedNode(t *testing.T) {
	old := of("old", 7, true, anything)
	for name, nodes := range map[string]map[string]http.HandlerFunc{
		"all answer":             {"a": wipedNode(t), "b": old, "c": old},
		"the others are distant": {"a": wipedNode(t), "b": answersAfter(400*time.Millisecond, old), "c": hangs},
		"it knows of them":       {"a": wipedNode(t, api.Warning{Code: api.WarningClaimed}), "b": answersAfter(2*time.Second, old)},
		"they have no leader":    {"a": wipedNode(t), "b": of("old", 7, false, anything)},
		"it is ahead of them":    {"a": wipedNode(t, api.Warning{Code: api.WarningClaimed}), "b": of("old", 5, false, anything)},
		"they are down":          {"a": wipedNode(t, saysWiped)},
		"they refuse the status": {"a": wipedNode(t), "b": func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(api.HeaderCluster, "old")
			refuses(api.Problem{Status: http.StatusServiceUnavailable, Code: "busy"})(w, r)
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &network{nodes: nodes}
			var c *client.Client
			for range 20 { // each begins at a random endpoint
				c = n.client(t)
				if _, err := c.Members(t.Context()); err != nil {
					t.Errorf("%s: Members: %v", name, err)
				}
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			refused := func(_ any, err error) {
				t.Helper()
				if !errors.Is(err, client.ErrSeveralClusters) || errors.Is(err, client.ErrUnknownOutcome) {
					t.Errorf("%s: got %v, want only ErrSeveralClusters", name, err)
				}
			}
			refused(c.Put(ctx, "k", nil))
			refused(c.Get(ctx, "k"))
			refused(c.GrantLease(ctx, time.Minute))
			refused(c.Backup(ctx, io.Discard))
			for e, err := range c.Watch(ctx, client.Key("k"), client.AfterRevision(0)) {
				refused(e, err)
			}
			n.set("a", old)
			if _, err := c.Put(ctx, "k", nil); err != nil {
				t.Errorf("%s: after the node has rejoined: %v", name, err)
			}
			time.Sleep(time.Minute) // for the slow answers
		})
	}
}

func TestClientDoesNotMoveToWipedNode(t *testing.T) {
	for name, then := range map[string][2]http.HandlerFunc{
		"its cluster has no leader":   {wipedNode(t), of("old", 7, false, refuses(api.Problem{Status: http.StatusServiceUnavailable, Code: "no_leader"}))},
		"the wiped node is ahead":     {wipedNode(t, saysWiped), nil},
		"its cluster is out of reach": {wipedNode(t, api.Warning{Code: api.WarningClaimed}), nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &network{nodes: map[string]http.HandlerFunc{"a": of("old", 7, true, anything)}}
			c := n.client(t)
			if _, err := c.Get(t.Context(), "k"); err != nil {
				t.Fatal(err)
			}
			n.set("a", then[0])
			n.set("b", then[1])
			if _, err := c.Put(t.Context(), "k", nil); !errors.Is(err, client.ErrUnavailable) {
				t.Errorf("%s: got %v, want ErrUnavailable", name, err)
			}
		})
	}
}

func TestNewClientPrefersRecoveredCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leftover := of("old", 7, false, func(_ http.ResponseWriter, r *http.Request) { t.Errorf("a leftover node served %s", r.URL) })
		c := (&network{nodes: map[string]http.HandlerFunc{"a": leftover, "b": of("new", 1e15, true, anything), "c": leftover}}).client(t)
		for range 3 {
			if _, err := c.Get(t.Context(), "k"); err != nil {
				t.Error(err)
			}
		}
	})
}

// The comparison outlasts calls with short deadlines, whose outcome is not in doubt.
func TestComparisonWaitsBrieflyForDeadNode(t *testing.T) {
	for want, b := range map[time.Duration]http.HandlerFunc{20 * time.Millisecond: member("follower", anything), 500 * time.Millisecond: hangs} {
		synctest.Test(t, func(t *testing.T) {
			c := (&network{nodes: map[string]http.HandlerFunc{"a": member("leader", anything), "b": b, "c": hangs}}).client(t)
			began, err := time.Now(), client.ErrUnavailable
			for errors.Is(err, client.ErrUnavailable) && time.Since(began) <= want {
				ctx, cancel := context.WithTimeout(t.Context(), 70*time.Millisecond)
				_, err = c.Put(ctx, "k", nil)
				cancel()
			}
			if took := time.Since(began); err != nil || took != want {
				t.Errorf("got %v after %v, want success after %v", err, took, want)
			}
		})
	}
}
