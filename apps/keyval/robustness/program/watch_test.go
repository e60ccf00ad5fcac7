//go:build long

package program_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

// A watcher watches all keys, moving from node to node.
type watcher struct {
	last    string // id of the last event
	changes uint64
}

// follow reads events up to a revision. It moves to another node after a few events, or when its node
// ends the stream.
func (w *watcher) follow(ctx context.Context, nodes []*node, until uint64) error {
	for i := 0; w.changes < until; i++ {
		if err := w.read(ctx, nodes[i%len(nodes)], until); err != nil {
			return err
		}
	}
	return nil
}

// read reads one stream. It returns an error only for unexpected behavior.
func (w *watcher) read(ctx context.Context, n *node, until uint64) error {
	const fewChanges = 40
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTP+"/watch?prefix=&since=0", nil)
	if err != nil {
		return err
	}
	if w.last != "" {
		req.Header.Set("Last-Event-ID", w.last)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return ctx.Err() // the node is down
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	if resp.StatusCode == http.StatusServiceUnavailable {
		return nil
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s answered %s", n.ID, resp.Status)
	}
	var id, event string
	began := w.changes
	for lines := bufio.NewScanner(resp.Body); w.changes < min(until, began+fewChanges) && lines.Scan(); {
		switch field, value, _ := strings.Cut(lines.Text(), ": "); field {
		case "id":
			id = value
		case "event":
			event = value
		case "data":
			if event != api.EventPut {
				continue
			}
			// Each write changes one key, so there is one event per revision.
			if want := fmt.Sprint(w.changes + 1); id != want {
				return fmt.Errorf("%s sent event %s after %s", n.ID, id, w.last)
			}
			w.last = id
			w.changes++
		}
	}
	return ctx.Err()
}

// A watch resumes at another node when its own is killed, and across a leader change, without gaps or
// duplicates.
func TestWatchesSurviveLeaderKill(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 3)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	w := startWriting("w", c.nodes...)
	const early = 200
	watchers := make([]watcher, len(c.nodes))
	var watching sync.WaitGroup
	follow := func(until uint64) {
		for i := range watchers {
			nodes := slices.Concat(c.nodes[i:], c.nodes[:i])
			watching.Go(func() {
				if err := watchers[i].follow(ctx, nodes, until); err != nil {
					t.Errorf("watcher %d, at %d of %d: %v", i, watchers[i].changes, until, err)
				}
			})
		}
	}
	follow(early)
	w.awaitMore(t, early/4)
	leader := c.leader()
	leader.Kill()
	w.awaitMore(t, early)
	watching.Wait()
	leader.start()
	acked := w.stop()
	c.awaitSameState()
	revision := c.nodes[0].mustStatus().Revision
	follow(revision)
	watching.Wait()
	if int(revision) < len(acked) {
		t.Errorf("%d writes were acknowledged, and the revision is %d", len(acked), revision)
	}
}

// A node that shuts down does not wait for watchers, and notifies them.
func TestTerminatedNodeEndsWatches(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "")
	n := c.found()
	n.put("a", "1")
	resp, err := http.Get("http://" + n.HTTP + "/watch?prefix=a&since=0")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() && lines.Text() != "event: put" {
	}
	n.Signal(t, syscall.SIGTERM)
	var rest []string
	for lines.Scan() {
		rest = append(rest, lines.Text())
	}
	if text := strings.Join(rest, "\n"); !strings.Contains(text, "event: error\n") || !strings.Contains(text, "shutting_down") {
		t.Errorf("the stream ended with %q, %v", text, errors.Join(lines.Err()))
	}
	if code := n.Code(t); code != 0 {
		t.Errorf("it exited with %d:\n%s", code, n.Tail())
	}
}
