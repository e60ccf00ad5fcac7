package keyvaltest

import (
	"errors"
	"fmt"
	"testing"

	"github.com/forkbikash/keyval/client"
)

func TestParallelNodesAreSeparate(t *testing.T) {
	t.Parallel()
	for i := range 20 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			c := New(t)
			if _, err := c.Get(t.Context(), "k"); !errors.Is(err, client.ErrNotFound) {
				t.Errorf("got %v, want no key", err)
			}
			if _, err := c.Put(t.Context(), "k", nil); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestClusterKeepsItsDataWhileAllAreStopped(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		c := NewCluster(t, n)
		if _, err := c.Client().Put(t.Context(), "k", []byte("v")); err != nil {
			t.Fatal(err)
		}
		for i := range n {
			c.Stop(i)
		}
		for i, addr := range c.Addrs() {
			if _, err := c.Client().Status(t.Context(), addr); err == nil {
				t.Errorf("node %d answers after Stop", i)
			}
			c.Restart(i)
		}
		if got, err := c.Client().Get(t.Context(), "k"); err != nil || string(got.Value) != "v" {
			t.Errorf("%d nodes: got %q and the error %v, want v", n, got.Value, err)
		}
	}
}

func BenchmarkFirstWrite(b *testing.B) {
	for b.Loop() {
		if _, err := New(b).Put(b.Context(), "k", nil); err != nil {
			b.Fatal(err)
		}
	}
}
