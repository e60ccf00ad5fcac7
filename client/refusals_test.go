package client_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

var leaderless = api.Problem{Status: http.StatusServiceUnavailable, Code: "no_leader", Detail: "no leader is known"}

// The error has the live node's reason, whichever node got the last attempt.
func TestErrorHasReasonOfLiveNode(t *testing.T) {
	for name, call := range map[string]func(context.Context, *client.Client) error{
		"get": func(ctx context.Context, c *client.Client) error {
			_, err := c.Get(ctx, "k")
			return err
		},
		"put": func(ctx context.Context, c *client.Client) error {
			_, err := c.Put(ctx, "k", nil)
			return err
		},
		"backup": func(ctx context.Context, c *client.Client) error {
			_, err := c.Backup(ctx, io.Discard, client.Stale(0))
			return err
		},
		"watch": func(ctx context.Context, c *client.Client) (err error) {
			for _, err = range c.Watch(ctx, client.Key("k"), client.AfterRevision(0)) {
				break
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				for range 20 { // the order of attempts is random
					n := &network{nodes: map[string]http.HandlerFunc{"b": refuses(leaderless)}}
					c, err := client.New([]string{"a", "b", "c"}, client.Options{Transport: n, WatchTimeout: 30 * time.Second})
					if err != nil {
						t.Fatal(err)
					}
					err = call(t.Context(), c)
					c.Close()
					refused, ok := errors.AsType[*client.Error](err)
					if !ok || refused.Code != leaderless.Code || !errors.Is(err, client.ErrUnavailable) || !strings.Contains(err.Error(), leaderless.Detail) {
						t.Fatalf("got %v, want %v with the reason of b", err, client.ErrUnavailable)
					}
				}
			})
		})
	}
}

func TestErrorOmitsReasonOfNodeThatDied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{nodes: map[string]http.HandlerFunc{"b": refuses(leaderless)}}
		time.AfterFunc(5*time.Second, func() { n.set("b", nil) })
		_, err := n.client(t).Get(t.Context(), "k")
		if err == nil || !strings.Contains(err.Error(), "connection refused") || strings.Contains(err.Error(), leaderless.Detail) {
			t.Errorf("got %v, want only that the connection was refused", err)
		}
	})
}

func TestErrorHasReasonAfterLastAttemptTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{nodes: map[string]http.HandlerFunc{"a": refuses(leaderless)}}
		time.AfterFunc(time.Second, func() {
			n.set("a", func(w http.ResponseWriter, r *http.Request) {
				hangs(w, r)
				time.Sleep(time.Millisecond) // as in real time, the deadline has passed when the attempt returns
			})
		})
		c, err := client.New([]string{"a"}, client.Options{Transport: n})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Get(t.Context(), "k"); err == nil || !strings.Contains(err.Error(), leaderless.Detail) {
			t.Errorf("got %v, want the reason of a", err)
		}
		time.Sleep(time.Minute) // for the client's probes
	})
}
