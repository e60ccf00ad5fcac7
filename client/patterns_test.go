package client_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/internal/fake"
)

func fakeClient(t *testing.T, s *fake.Store) *client.Client {
	t.Helper()
	c, err := client.New([]string{"a"}, client.Options{Transport: s})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestWatchBeginsWhenItIsCalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fakeClient(t, fake.New())
		first := func(events func(func(api.Event, error) bool)) (string, error) {
			for e, err := range events {
				return e.Key, err
			}
			return "", nil
		}
		_, err := c.Put(t.Context(), "before", nil)
		events := c.Watch(t.Context(), client.Prefix(""))
		_, later := c.Put(t.Context(), "after", nil)
		if err := errors.Join(err, later); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if key, err := first(events); key != "after" || err != nil {
				t.Errorf("got %q, %v, want the write that followed Watch", key, err)
			}
		}

		n := &network{nodes: map[string]http.HandlerFunc{}}
		n.set("a", of("old", 7, true, anything))
		c = n.client(t)
		events = c.Watch(t.Context(), client.Key("k"))
		n.set("a", of("new", 9, true, anything))
		if _, err := c.Get(t.Context(), "k"); err != nil {
			t.Fatal(err)
		}
		n.set("a", of("new", 9, true, streams(event("10", "k"))))
		if key, err := first(events); !errors.Is(err, client.ErrReplaced) {
			t.Errorf("in another cluster: got %q, %v, want ErrReplaced", key, err)
		}

		if _, err := first((&network{}).client(t).Watch(t.Context(), client.Key("k"))); !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("without a node: got %v, want ErrUnavailable", err)
		}
	})
}

func TestMissingKeyHasRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := allServe(member("leader", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(api.HeaderRevision, "7")
			w.WriteHeader(http.StatusNotFound)
			_, _ = w.Write([]byte(`{"status":404,"code":"key_not_found"}`))
		}))
		if v, err := n.client(t).Get(t.Context(), "k"); !errors.Is(err, client.ErrNotFound) || v.Revision != 7 || v.ModRevision != 0 {
			t.Errorf("got %+v, %v, want ErrNotFound at revision 7", v, err)
		}
	})
}

func TestRefusesSecondsAsNanoseconds(t *testing.T) {
	c := fakeClient(t, fake.New())
	for name, call := range map[string]func(time.Duration) error{
		"GrantLease": func(d time.Duration) error { _, err := c.GrantLease(t.Context(), d); return err },
		"Get":        func(d time.Duration) error { _, err := c.Get(t.Context(), "k", client.Stale(d)); return err },
		"Backup":     func(d time.Duration) error { _, err := c.Backup(t.Context(), nil, client.Stale(d)); return err },
		"Timeout": func(d time.Duration) error {
			_, err := client.New([]string{"a"}, client.Options{Timeout: d})
			return err
		},
		"WatchTimeout": func(d time.Duration) error {
			_, err := client.New([]string{"a"}, client.Options{WatchTimeout: d})
			return err
		},
	} {
		if err := call(60); err == nil || !strings.Contains(err.Error(), "60*time.Second") {
			t.Errorf("%s: got %v, want a refusal", name, err)
		}
	}
}
