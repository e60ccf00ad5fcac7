//go:build long

package kubernetes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/apis/example"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/etcd3/metrics"
	"k8s.io/component-base/metrics/legacyregistry"
)

// list reads all pods with the given page size; 0 means one page.
func (w *workload) list(ctx context.Context, s storage.Interface, page int64) (there map[string]*example.Pod, revision uint64, err error) {
	there = map[string]*example.Pod{}
	for opts := all(page); ; {
		list := new(example.PodList)
		if err := s.GetList(ctx, pods+"/", opts, list); err != nil {
			return nil, 0, err
		}
		if now := revisionOf(list); opts.Predicate.Continue != "" && now != revision {
			w.t.Errorf("a list began at %d and goes on at %d", revision, now)
		}
		revision = revisionOf(list)
		for i := range list.Items {
			pod := &list.Items[i]
			if there[path(pod)] != nil {
				w.t.Errorf("a list has %s twice", path(pod))
			}
			there[path(pod)] = pod
		}
		if opts.Predicate.Continue = list.Continue; list.Continue == "" {
			w.listed(there, revision)
			return there, revision, nil
		}
	}
}

// listAll retries list until it succeeds.
func (w *workload) listAll(s storage.Interface, page int64) (there map[string]*example.Pod, revision uint64) {
	w.again(func(ctx context.Context, _ bool) (err error) {
		there, revision, err = w.list(ctx, s, page)
		return err
	})
	return there, revision
}

// list reads all pods, and checks that the earlier ones are still present.
func list(w *workload, s storage.Interface, worker int, succeeded func()) {
	for i := worker; w.running(); i++ {
		if !w.again(func(ctx context.Context, _ bool) error {
			w.mu.Lock()
			seen, created := w.newest, maps.Clone(w.created)
			w.mu.Unlock()
			there, revision, err := w.list(ctx, s, int64(i%2)*50)
			if err != nil {
				return err
			}
			w.read("a list", revision, seen)
			maps.DeleteFunc(created, func(path string, _ bool) bool { return there[path] != nil })
			if len(created) > 0 {
				w.t.Errorf("a list at %d lacks %d pods: %v", revision, len(created), slices.Collect(maps.Keys(created)))
			}
			return nil
		}) {
			return
		}
		succeeded()
	}
}

// watchList reads all pods as the initial events of a watch, which is how a watch cache fills itself.
func watchList(w *workload, s storage.Interface, _ int, succeeded func()) {
	opts := all(0)
	opts.SendInitialEvents, opts.Predicate.AllowWatchBookmarks = new(true), true
	read := func(ctx context.Context, _ bool) error {
		watching, err := s.Watch(ctx, pods+"/", opts)
		if err != nil {
			return err
		}
		defer watching.Stop()
		there := map[string]*example.Pod{}
		for event := range watching.ResultChan() {
			pod, ok := event.Object.(*example.Pod)
			switch {
			case !ok:
				return apierrors.FromObject(event.Object)
			case event.Type == watch.Bookmark:
				w.listed(there, revisionOf(pod))
				return nil
			}
			there[path(pod)] = pod
		}
		return errors.New("the watch ended during its initial events")
	}
	for w.running() && w.again(read) {
		succeeded()
	}
}

// A snapshot is the result of a list: its own resourceVersion, and that of each pod by path.
type snapshot struct {
	revision uint64
	pods     map[string]uint64
}

// listed records the result of a list for judgeLists.
func (w *workload) listed(there map[string]*example.Pod, revision uint64) {
	s := snapshot{revision, make(map[string]uint64, len(there))}
	for path, pod := range there {
		s.pods[path] = revisionOf(pod)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lists = append(w.lists, s)
}

// judgeLists checks that each list has exactly the changes up to its resourceVersion. A client watches
// from there, so it never learns of an earlier change that the list lacks. The oldest list is the
// state before the first of the changes.
func (w *workload) judgeLists(changes []change) {
	w.t.Helper()
	slices.SortFunc(w.lists, func(a, b snapshot) int { return cmp.Compare(a.revision, b.revision) })
	state := maps.Clone(w.lists[0].pods)
	var wrong []string
	for _, list := range w.lists {
		for ; len(changes) > 0 && changes[0].revision <= list.revision; changes = changes[1:] {
			c := changes[0]
			if state[c.path] = c.revision; c.kind == watch.Deleted {
				delete(state, c.path)
			}
		}
		if err := compare(list.pods, state); err != nil {
			wrong = append(wrong, fmt.Sprintf("the list at %d: %v", list.revision, err))
		}
	}
	if len(wrong) > 0 {
		w.t.Errorf("want each list to show the state at its resourceVersion; %d of %d do not, first %s", len(wrong), len(w.lists), wrong[0])
	}
}

// compare returns an error that names the first few differences between got and want.
func compare[V comparable](got, want map[string]V) error {
	var differences []string
	for key, w := range want {
		if g, ok := got[key]; !ok {
			differences = append(differences, fmt.Sprintf("%s is missing, want %v", key, w))
		} else if g != w {
			differences = append(differences, fmt.Sprintf("%s is %v, want %v", key, g, w))
		}
	}
	for key, g := range got {
		if _, ok := want[key]; !ok {
			differences = append(differences, fmt.Sprintf("%s is %v, want none", key, g))
		}
	}
	if len(differences) == 0 {
		return nil
	}
	slices.Sort(differences)
	return fmt.Errorf("%d objects differ: %q", len(differences), differences[:min(len(differences), 5)])
}

// storeRequests returns how many requests the API servers of this process have sent to the store, by
// operation.
func storeRequests(t *testing.T) map[string]float64 {
	t.Helper()
	metrics.Register()
	families, err := legacyregistry.DefaultGatherer.Gather()
	if err != nil {
		t.Fatal(err)
	}
	requests := map[string]float64{}
	for _, family := range families {
		if family.GetName() != "etcd_requests_total" {
			continue
		}
		for _, metric := range family.GetMetric() {
			for _, label := range metric.GetLabel() {
				if label.GetName() == "operation" {
					requests[label.GetValue()] += metric.GetCounter().GetValue()
				}
			}
		}
	}
	return requests
}

// checkStreamed checks that all lists since the counts in before have used RangeStream. Kubernetes
// silently falls back to Range if the store answers Unimplemented.
func checkStreamed(t *testing.T, before map[string]float64) {
	t.Helper()
	now := storeRequests(t)
	streamed, ranged := now["listStream"]-before["listStream"], now["list"]-before["list"]
	if streamed == 0 || ranged > 0 {
		t.Errorf("want all lists to use RangeStream; %v did, and %v used Range", streamed, ranged)
	}
	t.Logf("%v lists used RangeStream", streamed)
}
