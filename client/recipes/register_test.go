package recipes_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/internal/fake"
	"github.com/forkbikash/keyval/client/recipes"
)

func TestRegistrationReturns(t *testing.T) {
	const key, ttl = "services/web1", 10 * time.Second
	for name, tt := range map[string]struct {
		disturb func(t *testing.T, s *fake.Store, other *client.Client, own *line, lease string) error
		says    string // a part of an error, or "" if there is none
	}{
		"deleted": {disturb: func(t *testing.T, _ *fake.Store, c *client.Client, _ *line, _ string) error {
			_, err := c.Delete(t.Context(), key)
			return err
		}},
		"overwritten without a lease": {disturb: func(t *testing.T, _ *fake.Store, c *client.Client, _ *line, _ string) error {
			_, err := c.Put(t.Context(), key, []byte("address"))
			return err
		}},
		"given another value": {disturb: func(t *testing.T, _ *fake.Store, c *client.Client, _ *line, lease string) error {
			_, err := c.Put(t.Context(), key, []byte("other"), client.WithLease(lease))
			return err
		}},
		"revoked": {says: "lease", disturb: func(t *testing.T, _ *fake.Store, c *client.Client, _ *line, lease string) error {
			_, err := c.RevokeLease(t.Context(), lease)
			return err
		}},
		"cut off": {says: "lease", disturb: func(_ *testing.T, _ *fake.Store, _ *client.Client, own *line, _ string) error {
			own.cut.Store(true)
			time.Sleep(5 * time.Minute)
			own.cut.Store(false)
			return nil
		}},
		"replaced": {says: "lease", disturb: func(_ *testing.T, s *fake.Store, _ *client.Client, _ *line, _ string) error {
			s.Replace()
			return nil
		}},
		"taken over": {says: "another client", disturb: func(t *testing.T, _ *fake.Store, c *client.Client, _ *line, _ string) error {
			lease, err := c.GrantLease(t.Context(), ttl)
			if err != nil {
				return err
			}
			_, err = c.Put(t.Context(), key, []byte("other"), client.WithLease(lease.ID()))
			time.Sleep(time.Minute)
			if got, _ := c.Get(t.Context(), key); string(got.Value) != "other" {
				t.Errorf("the registrations fight for the key, which is %q", got.Value)
			}
			return errors.Join(err, lease.Close())
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := fake.New()
				c, line := connect(t, s)
				other, _ := connect(t, s)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				stored, failures := make(chan recipes.Registration, 100), make(chan string, 1)
				go func() {
					said := ""
					for r, err := range recipes.Register(ctx, c, key, []byte("address"), ttl) {
						if err != nil {
							said += err.Error() + "\n"
						} else {
							stored <- r
						}
					}
					failures <- said
				}()
				if err := tt.disturb(t, s, other, line, (<-stored).Lease); err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * time.Minute)
				reader, _ := connect(t, s)
				if got, err := reader.Get(t.Context(), key); len(stored) != 1 || err != nil || string(got.Value) != "address" {
					t.Errorf("got %q, %v, after %d more writes, want the address after one", got.Value, err, len(stored))
				}
				cancel()
				if said := <-failures; !strings.Contains(said, tt.says) || tt.says == "" && said != "" {
					t.Errorf("got the errors %q, want %q", said, tt.says)
				}
				if s.Has(key) {
					t.Error("the key outlives the loop")
				}
			})
		})
	}
}

func TestLeavingRegisterDeletesKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.New()
		c, _ := connect(t, s)
		for _, err := range recipes.Register(t.Context(), c, "k", nil, time.Hour) {
			if err != nil || !s.Has("k") {
				t.Fatalf("got %v, and the key exists: %t", err, s.Has("k"))
			}
			break
		}
		if s.Has("k") {
			t.Error("the key outlives the loop")
		}

		defer func() {
			if recover() == nil || s.Has("k") {
				t.Error("the key outlives a panic")
			}
		}()
		for _, err := range recipes.Register(t.Context(), c, "k", nil, time.Hour) {
			panic(fmt.Sprint("in the loop: ", err))
		}
	})
}

func TestRegisterConfirmsKeyAfterError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, line := connect(t, fake.New())
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		next, stop := iter.Pull2(recipes.Register(ctx, c, "k", nil, 24*time.Hour))
		defer stop()
		first, _, _ := next()
		line.cut.Store(true)
		if _, err, _ := next(); err == nil {
			t.Fatal("got no error during the outage")
		}
		line.cut.Store(false)
		if got, err, _ := next(); got != first || got.Lease == "" || err != nil {
			t.Errorf("got %v, %v, want %v", got, err, first)
		}
	})
}

func TestFollowLeaderContinuesAfterError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.New()
		c, line := connect(t, s)
		other, _ := connect(t, s)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		next, stop := iter.Pull2(recipes.FollowLeader(ctx, c, "scheduler"))
		defer stop()

		line.cut.Store(true)
		if _, err, _ := next(); !errors.Is(err, client.ErrUnavailable) {
			t.Fatalf("got %v, want %v", err, client.ErrUnavailable)
		}
		l, err := recipes.Campaign(ctx, other, "scheduler", recipes.Options{Value: []byte("web1")})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Resign() //nolint:errcheck // the store ends with the test
		line.cut.Store(false)
		if got, err, _ := next(); err != nil || string(got.Value) != "web1" {
			t.Errorf("got %q, %v, want web1", got.Value, err)
		}
		cancel()
		if got, err, more := next(); more {
			t.Errorf("got %v, %v after the context ended, want nothing", got, err)
		}
	})
}
