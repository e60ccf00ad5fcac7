//go:build long

package keyvaltest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/recipes"
)

func put(t *testing.T, c *client.Client, value string) {
	t.Helper()
	if _, err := c.Put(t.Context(), "k", []byte(value)); err != nil {
		t.Fatal(err)
	}
}

// has checks the state of one node, without asking a leader.
func has(t *testing.T, c *client.Client, want string) {
	t.Helper()
	if got, err := c.Get(t.Context(), "k", client.Stale(0)); err != nil || string(got.Value) != want {
		t.Fatalf("got %q and the error %v, want %q", got.Value, err, want)
	}
}

type logWatch struct {
	text string
	seen atomic.Bool
}

func (w *logWatch) Write(line []byte) (int, error) {
	if strings.Contains(string(line), w.text) {
		w.seen.Store(true)
	}
	return len(line), nil
}

func TestOnlyStopHandsOver(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(*Cluster, int){"Stop": (*Cluster).Stop, "Crash": (*Cluster).Crash} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, transfer := NewCluster(t, 3), &logWatch{text: "transferred leadership"}
			for i, m := range c.members {
				m.config.Logger = slog.New(slog.NewTextHandler(transfer, nil))
				c.Restart(i)
			}
			// A busy machine can make a transfer fail, but never makes one happen.
			transfers := 0
			for range 3 {
				transfer.seen.Store(false)
				leader := c.Leader()
				own := c.ClientOf(leader)
				stop(c, leader)
				handedOver := transfer.seen.Load()
				if c.Leader() == leader {
					t.Fatalf("node %d still leads", leader)
				}
				if _, err := own.Get(t.Context(), "k"); err == nil || !strings.Contains(err.Error(), "has stopped") {
					t.Errorf("got %v, want an error that says that the node has stopped", err)
				}
				put(t, c.Client(), fmt.Sprint(leader))
				c.Restart(leader)
				has(t, c.ClientOf(leader), fmt.Sprint(leader))
				if handedOver {
					transfers++
				}
			}
			if (transfers > 0) != (name == "Stop") {
				t.Errorf("the leader has handed over %d times", transfers)
			}
		})
	}
}

func TestDisconnectedNodeIsAlone(t *testing.T) {
	t.Parallel()
	for name, offset := range map[string]int{"leader": 0, "follower": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := NewCluster(t, 3)
			i := (c.Leader() + offset) % 3
			put(t, c.ClientOf(i), "1") // it now has a connection to the leader
			put(t, c.Client(), "1")
			c.Reconnect(i)
			c.Disconnect(i)
			if c.Leader() == i {
				t.Fatal("the disconnected node leads")
			}
			if err := c.Client().AddUser(t.Context(), api.NewUser{Name: "shop"}); err != nil { // it cannot be sent twice
				t.Error(err)
			}
			put(t, c.Client(), "2")
			own, err := client.New(c.Addrs(), client.Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer own.Close()
			has(t, c.ClientOf(i), "1")
			isAlone := func() {
				t.Helper()
				if _, err := own.Status(t.Context(), c.Addrs()[i]); err == nil {
					t.Error("the node answers over the network")
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if _, err := c.ClientOf(i).Put(ctx, "other", nil); err == nil {
					t.Error("the node has accepted a write")
				}
			}
			isAlone()
			c.Crash(i)
			c.Restart(i)
			isAlone()
			c.Reconnect(i)
			has(t, c.ClientOf(i), "2")
			put(t, c.ClientOf(i), "3")
		})
	}
}

// The follower would forward the write, if it could still reach the leader's HTTP port.
func TestDisconnectedFollowerCannotForward(t *testing.T) {
	t.Parallel()
	c := NewCluster(t, 3)
	follower := (c.Leader() + 1) % 3
	put(t, c.ClientOf(follower), "1")
	c.Disconnect(follower)
	var writing sync.WaitGroup
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	own := c.ClientOf(follower)
	writing.Go(func() { _, _ = own.Put(t.Context(), "pending", nil) }) // Crash ends it
	if _, err := own.Put(ctx, "k", []byte("2")); err == nil {
		t.Error("the write has succeeded")
	}
	c.Crash(follower)
	writing.Wait()
	if _, err := c.Client().Get(t.Context(), "pending"); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("got %v, want no key", err)
	}
}

func TestClientOutlastsFaults(t *testing.T) {
	t.Parallel()
	c := NewCluster(t, 3)
	var writing sync.WaitGroup
	var written atomic.Int64
	var done atomic.Bool
	for range 4 {
		writing.Go(func() {
			for !done.Load() {
				if _, err := recipes.Update(t.Context(), c.Client(), "k", func(old []byte, _ bool) ([]byte, error) { return append(old, 'x'), nil }); err != nil {
					t.Error(err)
					return
				}
				written.Add(1)
			}
		})
	}
	stop := func() {
		done.Store(true)
		writing.Wait()
	}
	defer stop()
	for range 3 {
		leader := c.Leader()
		c.Crash(leader)
		c.Leader()
		c.Restart(leader)
		leader = c.Leader()
		c.Disconnect(leader)
		c.Leader()
		c.Reconnect(leader)
	}
	stop()
	if got, err := c.Client().Get(t.Context(), "k"); err != nil || int64(len(got.Value)) != written.Load() {
		t.Errorf("got %d updates and the error %v, want %d", len(got.Value), err, written.Load())
	}
}
