package client_test

import (
	"bytes"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// busyNode takes an hour to apply each write. Like a real node, it times out a request, which the
// client then retries.
func busyNode(leader string) http.HandlerFunc {
	begun := map[string]time.Time{}
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			says("5", api.Cluster{Leader: leader})(w, r)
			return
		}
		if begun[r.URL.String()].IsZero() {
			begun[r.URL.String()] = time.Now()
		}
		select {
		case <-time.After(time.Until(begun[r.URL.String()].Add(time.Hour))):
			says("5", struct{}{})(w, r)
		case <-time.After(10 * time.Second):
			refuses(api.Problem{Status: http.StatusGatewayTimeout, Code: "timeout", Outcome: "unknown"})(w, r)
		case <-r.Context().Done():
		}
	}
}

// A restore replaces everything, so the caller must learn its outcome, however busy the cluster is.
func TestRestoreReportsOutcomeInBusyCluster(t *testing.T) {
	for _, test := range []struct {
		name    string
		leader  string
		staging bool // whether staging is the slow step
		want    error
	}{
		{"led", "a", true, nil},
		{"without a leader, once it has the backup", "", false, client.ErrUnknownOutcome},
		{"without a leader before", "", true, client.ErrUnavailable},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := &network{nodes: map[string]http.HandlerFunc{}}
				busy := busyNode(test.leader)
				n.set("a", func(w http.ResponseWriter, r *http.Request) {
					if r.Method == http.MethodPut && !test.staging || r.Method == http.MethodDelete {
						says("5", struct{}{})(w, r)
						return
					}
					busy(w, r)
				})
				c, err := client.New([]string{"a"}, client.Options{Transport: n})
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				revision, err := c.Restore(t.Context(), bytes.NewReader(make([]byte, 1<<20)), client.RestoreOptions{})
				if !errors.Is(err, test.want) || err == nil && revision != 5 {
					t.Errorf("got revision %d, %v, want %v", revision, err, test.want)
				}
				if errors.Is(err, client.ErrUnknownOutcome) != errors.Is(test.want, client.ErrUnknownOutcome) {
					t.Errorf("whether anything has changed is left open by %v, want %v", err, test.want)
				}
			})
		})
	}
}

// The undo of a restore must work under the wrong backup's rate limit, which its own upload uses up.
func TestRestoreOutlastsRateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, busy := &network{nodes: map[string]http.HandlerFunc{}}, busyNode("a")
		n.set("a", func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				refuses(api.Problem{Status: http.StatusTooManyRequests, Code: "too_many_requests"})(w, r)
				return
			}
			busy(w, r)
		})
		c, err := client.New([]string{"a"}, client.Options{Transport: n})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Restore(t.Context(), bytes.NewReader(make([]byte, 1<<20)), client.RestoreOptions{}); err != nil {
			t.Error(err)
		}
	})
}

func TestSlowRestoreThatEndsItsOwnLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var restored atomic.Bool
		n := &network{nodes: map[string]http.HandlerFunc{"a": func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				if restored.Swap(true) {
					refuses(api.Problem{Status: http.StatusUnauthorized, Code: "unauthorized"})(w, r)
					return
				}
				select {
				case <-time.After(time.Minute):
				case <-r.Context().Done():
					return
				}
			}
			says("5", api.Cluster{Leader: "a"})(w, r)
		}}}
		c, err := client.New([]string{"a"}, client.Options{Transport: n})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if revision, err := c.Restore(t.Context(), bytes.NewReader([]byte{0}), client.RestoreOptions{Access: true}); err != nil || revision != 5 {
			t.Errorf("got revision %d, %v, want 5", revision, err)
		}
	})
}
