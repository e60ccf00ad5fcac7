//go:build long

package kubernetes

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/apis/example"
	"k8s.io/apiserver/pkg/storage"
)

// workload is the work that an API server's clients repeat, whatever happens to the cluster.
type workload struct {
	t    *testing.T
	stop context.Context //nolint:containedctx // stops the workload between operations, not a call in flight

	mu           sync.Mutex
	acknowledged []change
	newest       uint64           // highest resourceVersion seen by any client
	created      map[string]bool  // paths of pods that are never deleted
	counted      map[string]int64 // additions to each counter
	lists        []snapshot
}

// A change is a watch event for a pod.
type change struct {
	revision uint64
	kind     watch.EventType
	path     string
}

// A part is one kind of work, which a client repeats until the end. It reports each success.
type part func(w *workload, s storage.Interface, worker int, succeeded func())

// pause separates a client's operations, so that lists stay short.
const pause = 5 * time.Millisecond

// running reports whether the workload should continue.
func (w *workload) running() bool {
	select {
	case <-w.stop.Done():
		return false
	case <-time.After(pause):
		return true
	}
}

// again retries a call until it succeeds. It tells the call whether an earlier attempt failed, which
// may still have taken effect.
func (w *workload) again(call func(ctx context.Context, repeated bool) error) bool {
	began := time.Now()
	for repeated := false; ; repeated = true {
		ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second)
		err := call(ctx, repeated)
		cancel()
		if err == nil {
			return true
		}
		if w.t.Context().Err() != nil || time.Since(began) > patience {
			w.t.Errorf("a call fails for %s; at last: %v", time.Since(began), err)
			return false
		}
		time.Sleep(pause)
	}
}

// seen returns the highest resourceVersion seen so far.
func (w *workload) seen() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.newest
}

// read records a response's resourceVersion, which must not be lower than any seen before the call.
func (w *workload) read(what string, revision, seen uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if revision < seen {
		w.t.Errorf("%s is at %d, and %d was seen before", what, revision, seen)
	}
	w.newest = max(w.newest, revision)
}

// changed records an acknowledged write.
func (w *workload) changed(kind watch.EventType, pod *example.Pod, seen uint64) {
	revision := revisionOf(pod)
	w.read(path(pod), revision, seen+1)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.acknowledged = append(w.acknowledged, change{revision, kind, path(pod)})
}

// create stores a new pod and returns it as stored, or nil once the workload has stopped.
func (w *workload) create(s storage.Interface, pod *example.Pod, seconds uint64) *example.Pod {
	out := new(example.Pod)
	if !w.again(func(ctx context.Context, repeated bool) error {
		seen := w.seen()
		err := s.Create(ctx, path(pod), pod, out, seconds)
		switch {
		case err == nil:
			w.changed(watch.Added, out, seen)
		case storage.IsExist(err) && repeated:
			return s.Get(ctx, path(pod), storage.GetOptions{}, out)
		case storage.IsExist(err):
			w.t.Errorf("%s was there before it was created", path(pod))
		}
		return err
	}) {
		return nil
	}
	return out
}

// create creates pods that are never deleted, some with a lease.
func create(w *workload, s storage.Interface, worker int, succeeded func()) {
	for i := 0; w.running(); i++ {
		pod := podNamed("created", fmt.Sprintf("%d-%d", worker, i))
		if w.create(s, pod, uint64(i%2)*3600) == nil {
			return
		}
		w.mu.Lock()
		w.created[path(pod)] = true
		w.mu.Unlock()
		succeeded()
	}
}

// remove creates and deletes pods.
func remove(w *workload, s storage.Interface, worker int, succeeded func()) {
	for i := 0; w.running(); i++ {
		pod := w.create(s, podNamed("removed", fmt.Sprintf("%d-%d", worker, i)), 0)
		if pod == nil {
			return
		}
		if !w.again(func(ctx context.Context, _ bool) error {
			err := s.Delete(ctx, path(pod), new(example.Pod), storage.NewUIDPreconditions("another"),
				storage.ValidateAllObjectFunc, nil, storage.DeleteOptions{})
			if storage.IsInvalidObj(err) {
				return nil
			}
			if err == nil || storage.IsNotFound(err) {
				w.t.Errorf("%s went for who wanted another: %v", path(pod), err)
			}
			return err
		}) || !w.again(func(ctx context.Context, repeated bool) error {
			seen, out := w.seen(), new(example.Pod)
			err := s.Delete(ctx, path(pod), out, &storage.Preconditions{UID: &pod.UID, ResourceVersion: &pod.ResourceVersion},
				storage.ValidateAllObjectFunc, nil, storage.DeleteOptions{})
			switch {
			case err == nil:
				w.changed(watch.Deleted, out, seen)
			case storage.IsNotFound(err) && repeated:
				return nil
			case storage.IsNotFound(err), storage.IsInvalidObj(err):
				w.t.Errorf("%s cannot be deleted: %v", path(pod), err)
			}
			return err
		}) {
			return
		}
		succeeded()
	}
}

// counters are pods with a number that clients increment concurrently.
var counters = []*example.Pod{podNamed("counters", "a"), podNamed("counters", "b")}

// count increments the counters. Each client also stores the number of its last increment in them, and
// so can tell whether an unanswered one took effect.
func count(w *workload, s storage.Interface, worker int, succeeded func()) {
	by := strconv.Itoa(worker)
	for i := 1; w.running(); i++ {
		counter, addition := path(counters[i%len(counters)]), strconv.Itoa(i)
		if !w.again(func(ctx context.Context, repeated bool) error {
			seen, there, out := w.seen(), false, new(example.Pod)
			err := s.GuaranteedUpdate(ctx, counter, out, false, nil, storage.SimpleUpdate(func(o runtime.Object) (runtime.Object, error) {
				pod := o.(*example.Pod)
				if there = pod.Annotations[by] == addition; there {
					if !repeated {
						w.t.Errorf("addition %s to %s was carried out, and said to be in conflict with another", addition, counter)
					}
					return pod, nil
				}
				metav1.SetMetaDataAnnotation(&pod.ObjectMeta, by, addition)
				metav1.SetMetaDataAnnotation(&pod.ObjectMeta, "sum", strconv.FormatInt(sumOf(pod)+1, 10))
				return pod, nil
			}), nil)
			if err == nil && !there {
				w.changed(watch.Modified, out, seen)
			}
			return err
		}) {
			return
		}
		w.mu.Lock()
		w.counted[counter]++
		w.mu.Unlock()
		succeeded()
	}
}

func sumOf(counter *example.Pod) int64 {
	sum, _ := strconv.ParseInt(counter.Annotations["sum"], 10, 64) // a missing annotation is 0
	return sum
}
