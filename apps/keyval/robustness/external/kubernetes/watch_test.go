//go:build long

package kubernetes

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/apis/example"
	"k8s.io/apiserver/pkg/storage"
)

// A stretch is a sequence that a client sees without a gap: all changes after a resourceVersion.
type stretch struct {
	after   uint64
	changes []change
}

// newest returns the resourceVersion from which a watch resumes.
func (s *stretch) newest() uint64 {
	if len(s.changes) == 0 {
		return s.after
	}
	return s.changes[len(s.changes)-1].revision
}

// last is the final pod created. Watchers stop when they see it.
var last = podNamed("created", "last")

// follow watches all pods, and resumes when a watch ends. The cache discards its history when it loses
// its own watch. The client then lists, and a new stretch begins.
func (w *workload) follow(s storage.Interface, after uint64, cached bool) []*stretch {
	all := []*stretch{{after: after}}
	w.again(func(context.Context, bool) error {
		for {
			now := all[len(all)-1]
			err := w.watch(s, now)
			switch {
			case err == nil:
				return nil
			case !apierrors.IsResourceExpired(err) && !apierrors.IsGone(err):
				return err
			case !cached:
				w.t.Errorf("history is gone after %d: %v", now.newest(), err)
				return nil
			}
			ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second)
			there, revision, err := w.list(ctx, s, 0)
			cancel()
			if err != nil {
				return err
			}
			w.read("a list after a watch", revision, now.newest())
			all = append(all, &stretch{after: revision})
			if there[path(last)] != nil {
				return nil
			}
		}
	})
	return all
}

// watch appends changes to a stretch, and returns nil when it has seen the last pod.
func (w *workload) watch(s storage.Interface, now *stretch) error {
	opts := all(0)
	opts.ResourceVersion = strconv.FormatUint(now.newest(), 10)
	watching, err := s.Watch(w.t.Context(), pods+"/", opts)
	if err != nil {
		return err
	}
	defer watching.Stop()
	for event := range watching.ResultChan() {
		pod, ok := event.Object.(*example.Pod)
		if !ok {
			return apierrors.FromObject(event.Object)
		}
		c := change{revisionOf(pod), event.Type, path(pod)}
		if c.revision <= now.newest() {
			w.t.Errorf("a watch tells %v after %d", c, now.newest())
		}
		now.changes = append(now.changes, c)
		if c.path == path(last) {
			return nil
		}
	}
	return fmt.Errorf("the watch ended after %d", now.newest())
}

// judge checks that all watchers saw the same changes in the same order, that these include all
// acknowledged ones, and that they lead from the initial state to the final one.
func (w *workload) judge(first, there map[string]*example.Pod, watched [][]*stretch) {
	w.t.Helper()
	all := watched[0][0].changes
	for i, who := range watched {
		for _, s := range who {
			want := slices.DeleteFunc(slices.Clone(all), func(c change) bool { return c.revision <= s.after || c.revision > s.newest() })
			if !slices.Equal(s.changes, want) {
				w.t.Errorf("watch %d saw %d changes from %d to %d, and another %d", i, len(s.changes), s.after, s.newest(), len(want))
			}
		}
	}
	known, state := map[change]bool{}, map[string]uint64{}
	for path, pod := range first {
		state[path] = revisionOf(pod)
	}
	for _, c := range all {
		known[c] = true
		if state[c.path] = c.revision; c.kind == watch.Deleted {
			delete(state, c.path)
		}
	}
	for _, c := range w.acknowledged {
		if !known[c] && c.revision > watched[0][0].after {
			w.t.Errorf("no watch saw %v, which was acknowledged", c)
		}
	}
	for path, pod := range there {
		if state[path] != revisionOf(pod) {
			w.t.Errorf("%s is at %d, and at %d by what was watched", path, revisionOf(pod), state[path])
		}
	}
	if len(state) != len(there) {
		w.t.Errorf("there are %d pods, and %d by what was watched", len(there), len(state))
	}
}
