package program_test

import (
	"errors"
	"fmt"
	"net/url"
	"sync"
	"testing"
	"time"
)

// writes is a group of writers. Each writes a sequence of new keys through one node, and records which
// were acknowledged. The others may or may not have been applied.
type writes struct {
	quit    chan struct{}
	writers sync.WaitGroup
	mu      sync.Mutex
	acked   map[string]string
}

// writePause is the pause after each write. Without it, the writers would starve the nodes of CPU.
const writePause = 5 * time.Millisecond

// startWriting starts several writers at each node. Their keys begin with prefix.
func startWriting(prefix string, nodes ...*node) *writes {
	const writersPerNode = 3
	w := &writes{quit: make(chan struct{}), acked: make(map[string]string)}
	for _, n := range nodes {
		for i := range writersPerNode {
			w.writers.Go(func() { w.write(n, fmt.Sprintf("%s-%s-%d", prefix, n.ID, i)) })
		}
	}
	return w
}

func (w *writes) write(n *node, prefix string) {
	for i := 0; ; i++ {
		key, value, pause := fmt.Sprintf("%s-%d", prefix, i), fmt.Sprint(time.Now().UnixNano()), writePause
		if n.tryPut(key, value) == nil {
			w.mu.Lock()
			w.acked[key] = value
			w.mu.Unlock()
		} else {
			pause = pollInterval // the node may be down
		}
		select {
		case <-w.quit:
			return
		case <-time.After(pause):
		}
	}
}

func (w *writes) len() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.acked)
}

// awaitMore waits until n more writes are acknowledged.
func (w *writes) awaitMore(t *testing.T, n int) {
	t.Helper()
	before := w.len()
	await(t, "acknowledged writes", func() error {
		if got := w.len() - before; got < n {
			return fmt.Errorf("%d of %d", got, n)
		}
		return nil
	})
}

// stop stops the writers, and returns the acknowledged writes.
func (w *writes) stop() map[string]string {
	close(w.quit)
	w.writers.Wait()
	return w.acked
}

// awaitKeys waits until each of the nodes has all the keys.
func (c *cluster) awaitKeys(keys map[string]string, nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		await(c.t, "the acknowledged keys at "+n.ID, func() error {
			got, err := n.keys()
			if err != nil {
				return err
			}
			var errs []error
			for k, v := range keys {
				if has, ok := got[k]; !ok || has != v {
					errs = append(errs, fmt.Errorf("%s is %q (there: %t), want %q", k, has, ok, v))
				}
			}
			if len(errs) > 0 {
				return fmt.Errorf("%d of %d are missing, such as: %w", len(errs), len(keys), errs[0])
			}
			return nil
		})
	}
}

// awaitSameState waits until all running nodes have the same applied index and the same state.
func (c *cluster) awaitSameState() {
	c.t.Helper()
	await(c.t, "the nodes to have the same state", func() error {
		states := make(map[string][]string)
		err := c.eachRunning(func(n *node) error {
			s, err := n.status()
			state := fmt.Sprintf("revision %d, %d keys, checksum %s", s.Revision, s.Keys, s.Checksum)
			states[state] = append(states[state], n.ID)
			return err
		})
		if err == nil && len(states) != 1 {
			err = fmt.Errorf("they differ: %v", states)
		}
		return err
	})
}

// sameEverywhere waits until key is present on all running nodes or on none.
func (c *cluster) sameEverywhere(key string) {
	c.t.Helper()
	await(c.t, key+" to be on all nodes or none", func() error {
		statuses := make(map[int]bool)
		err := c.eachRunning(func(n *node) error {
			a, err := n.do("GET", "/key/"+url.PathEscape(key), "")
			statuses[a.status] = true
			return err
		})
		if err == nil && len(statuses) != 1 {
			err = errors.New("it is on some")
		}
		return err
	})
}
