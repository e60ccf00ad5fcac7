package workload

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/tick"
)

const (
	// endKey marks the end of the history for all watches, including the bank's.
	endKey    = "bank~end"
	bankWatch = "bank"
)

// watcher records all changes under a prefix, from the beginning.
type watcher struct {
	recorded check.Watch
	err      error
	seen     atomic.Uint64 // the revision that it has reached
	ended    sync.WaitGroup
}

func (s *session) watch(ctx context.Context, prefix string) *watcher {
	w := &watcher{recorded: check.Watch{Name: s.name, Prefix: prefix}}
	w.ended.Go(func() {
		defer s.client.Close()
		for e, err := range s.client.Watch(ctx, client.Prefix(prefix), client.AfterRevision(0)) {
			if err != nil {
				if ctx.Err() == nil {
					w.err = fmt.Errorf("%s ended after %d events: %w", s.name, len(w.recorded.Changes), err)
				}
				return
			}
			item := itemOf(e.KeyValue)
			item.Deleted = e.Type == api.EventDelete
			revision, _, _ := strings.Cut(e.ID, ".")
			at, _ := strconv.ParseUint(revision, 10, 64) // 0 is reported as out of order
			w.recorded.Changes = append(w.recorded.Changes, check.Change{Item: item, ID: e.ID, Revision: at, At: s.w.now()})
			w.seen.Store(e.ModRevision)
		}
	})
	return w
}

// observe occasionally records the checksum of each node.
func (s *session) observe(ctx context.Context) {
	if s.rand.IntN(5) > 0 {
		return
	}
	for _, endpoint := range s.w.opts.Endpoints {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		status, err := s.client.Status(ctx, endpoint)
		cancel()
		if err == nil && status.Checksum != "" {
			s.w.History.AddState(check.State{Node: status.Node.ID, Index: status.AppliedIndex, Checksum: status.Checksum})
		}
	}
}

// Settle completes the history: it writes one more key, then waits until every watch has
// delivered it and all nodes have the same state. Call it after Stop, once the faults have
// ended. An error describes what did not happen before ctx ended, and indicates a bug in
// the cluster.
func (w *Workload) Settle(ctx context.Context) error {
	defer func() {
		w.unwatch()
		for _, x := range w.watches {
			x.ended.Wait()
			w.History.AddWatch(x.recorded)
		}
	}()
	s, err := w.session("last", w.opts.Endpoints)
	if err != nil {
		return err
	}
	defer s.client.Close()
	for {
		o := s.begin()
		o.Writes = []check.Item{{Key: endKey, Value: s.value()}}
		done, err := s.client.Put(ctx, endKey, []byte(o.Writes[0].Value))
		o.Revision = done.Revision
		s.end(o, err)
		if err == nil {
			return w.awaitAll(ctx, s, done.Revision)
		}
		if !tick.Sleep(ctx, w.opts.Pause) {
			return fmt.Errorf("nothing can be written: %w", err)
		}
	}
}

func (w *Workload) awaitAll(ctx context.Context, s *session, last uint64) error {
	for _, x := range w.watches {
		for x.seen.Load() < last {
			if !tick.Sleep(ctx, w.opts.Pause) {
				w.unwatch()
				x.ended.Wait()
				return fmt.Errorf("%s reached revision %d, not %d: %w", x.recorded.Name, x.seen.Load(), last, cmp.Or(x.err, ctx.Err()))
			}
		}
	}
	for !s.list(ctx, "") {
		if !tick.Sleep(ctx, w.opts.Pause) {
			return fmt.Errorf("the keys cannot be listed: %w", ctx.Err())
		}
	}
	return s.awaitSameState(ctx)
}

func (s *session) awaitSameState(ctx context.Context) error {
	for {
		states, summed := make(map[string]int), true
		for _, endpoint := range s.w.opts.Endpoints {
			status, err := s.client.Status(ctx, endpoint)
			if err != nil {
				states[err.Error()]++
				continue
			}
			if summed = summed && status.Checksum != ""; summed {
				s.w.History.AddState(check.State{Node: status.Node.ID, Index: status.AppliedIndex, Checksum: status.Checksum})
			}
			states[fmt.Sprintf("%s at %d", status.Checksum, status.AppliedIndex)]++
		}
		if len(states) == 1 && summed {
			return nil
		}
		if !tick.Sleep(ctx, s.w.opts.Pause) {
			return fmt.Errorf("the nodes did not converge: %v", states)
		}
	}
}
