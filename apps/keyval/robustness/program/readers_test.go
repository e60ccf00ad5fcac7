package program_test

import (
	"net/http"
	"sync"
	"testing"
	"time"
)

func deleteKey(t *testing.T, n *node, key string) {
	t.Helper()
	await(t, "the deletion of "+key, func() error {
		a, err := n.do(http.MethodDelete, "/key/"+key, "")
		if err != nil {
			return err
		}
		return a.is(http.StatusOK, "")
	})
}

// reads is a group of clients that repeatedly read one key from several nodes.
type reads struct {
	quit     chan struct{}
	readers  sync.WaitGroup
	mu       sync.Mutex
	count    map[string]int // by node
	failures []string
}

func startReading(key, value string, nodes []*node) *reads {
	r := &reads{quit: make(chan struct{}), count: make(map[string]int)}
	for _, n := range nodes {
		r.readers.Go(func() {
			for {
				err := n.has(key, value)
				r.mu.Lock()
				r.count[n.ID]++
				if err != nil {
					r.failures = append(r.failures, err.Error())
				}
				r.mu.Unlock()
				select {
				case <-r.quit:
					return
				case <-time.After(pollInterval / 4): // leave CPU for the nodes on a small machine
				}
			}
		})
	}
	return r
}

// stop stops the readers, and fails the test if a read failed.
func (r *reads) stop(t *testing.T) {
	t.Helper()
	close(r.quit)
	r.readers.Wait()
	if len(r.failures) > 0 {
		t.Errorf("%d reads failed of %v, the first with %s", len(r.failures), r.count, r.failures[0])
	}
}
