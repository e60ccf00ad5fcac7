package wrapped_test

import (
	"errors"
	"io/fs"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/faulty"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/memstore"
	"github.com/forkbikash/keyval/storage/shadow"
	"github.com/forkbikash/keyval/storage/stall"
	"github.com/forkbikash/keyval/storage/wrapped"
)

func inMemory() (logstore.Store, error) { return memstore.New(), nil }

// A call that hangs passes each wrapper on its way up: the stall detector reports it, the
// guard treats it as a failed write, and nothing waits for the candidate.
func TestStoreThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var script faulty.Script
		var stalls, fails []error
		open := func(string, logstore.Options) (logstore.Store, error) {
			return faulty.Wrap(memstore.New(), &script), nil
		}
		s, monitors, err := wrapped.Open(open, t.TempDir(), logstore.Options{}, wrapped.Options{
			Guard:        guard.Options{OnFail: func(err error) { fails = append(fails, err) }},
			StallTimeout: time.Second,
			OnStall:      func(err error) { stalls = append(stalls, err) },
			Shadow:       &shadow.Options{Open: inMemory},
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.StoreLog(&raft.Log{Index: 1, Term: 1}); err != nil {
			t.Fatal(err)
		}
		awake := make(chan struct{})
		time.AfterFunc(time.Minute, func() { close(awake) })
		script.Inject(faulty.Fault{On: faulty.StoreLogs, Hang: awake})
		err = s.StoreLog(&raft.Log{Index: 2, Term: 1})
		if !errors.As(err, new(*stall.Error)) || monitors.Stall.Err() == nil {
			t.Errorf("the write that hung: got %v, and %v from the detector", err, monitors.Stall.Err())
		}
		if len(stalls) != 1 || len(fails) != 1 || !errors.As(fails[0], new(*stall.Error)) {
			t.Errorf("got %v from the detector and %v from the guard, want the call that hangs once from each", stalls, fails)
		}
		if r := monitors.Shadow.Report(); r.Off != "the primary hangs" || r.Writes == 0 || r.Differences > 0 {
			t.Errorf("the candidate: got %+v", r)
		}
		if err := s.Close(); err == nil {
			t.Error("a store that hung was closed")
		}
	})
}

// markDisk keeps no data. Its syncs take a minute once hangs is set.
type markDisk struct{ hangs atomic.Bool }

func (*markDisk) ReadFile(string) ([]byte, error)        { return nil, fs.ErrNotExist }
func (*markDisk) Create(string, []byte) error            { return nil }
func (*markDisk) SyncTree(string) error                  { return nil }
func (d *markDisk) OpenFile(string) (guard.File, error)  { return d, nil }
func (*markDisk) WriteAt(b []byte, _ int64) (int, error) { return len(b), nil }
func (*markDisk) Close() error                           { return nil }

func (d *markDisk) Sync() error {
	if d.hangs.Load() {
		time.Sleep(time.Minute)
	}
	return nil
}

// A disk may begin to hang while the guard syncs its own file. Writes then wait in the guard, and
// never reach the engine.
func TestMarkThatHangs(t *testing.T) {
	for _, mode := range []guard.Mode{guard.On, guard.Strict} {
		synctest.Test(t, func(t *testing.T) {
			var disk markDisk
			var stalls atomic.Int32
			open := func(string, logstore.Options) (logstore.Store, error) { return monotonic{memstore.New()}, nil }
			s, monitors, err := wrapped.Open(open, t.TempDir(), logstore.Options{}, wrapped.Options{
				Guard:        guard.Options{Mode: mode, Disk: &disk},
				StallTimeout: 8 * time.Second,
				OnStall:      func(error) { stalls.Add(1) },
			})
			if err != nil {
				t.Fatal(err)
			}
			disk.hangs.Store(true)
			go s.StoreLog(&raft.Log{Index: 1, Term: 1}) //nolint:errcheck // it may hang
			time.Sleep(6 * time.Second)
			if err := monitors.Stall.Err(); err == nil || !strings.Contains(err.Error(), guard.FileName) || stalls.Load() != 0 {
				t.Errorf("%s, before the timeout: got %v and %d stalls, want only an error that names the file", mode, err, stalls.Load())
			}
			time.Sleep(4 * time.Second)
			if got := stalls.Load(); got != 1 {
				t.Errorf("%s, after the timeout: got %d stalls, want 1", mode, got)
			}
			disk.hangs.Store(false)
			time.Sleep(time.Minute)
			if err := s.Close(); err == nil {
				t.Errorf("%s: a store that hung was closed", mode)
			}
		})
	}
}

type monotonic struct{ logstore.Store }

func (monotonic) IsMonotonic() bool { return true }

// Wrappers that were not requested are omitted, and Raft sees the store's optional interfaces.
func TestGuardAlone(t *testing.T) {
	open := func(string, logstore.Options) (logstore.Store, error) { return monotonic{memstore.New()}, nil }
	s, monitors, err := wrapped.Open(open, t.TempDir(), logstore.Options{}, wrapped.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if monitors != (wrapped.Monitors{}) {
		t.Errorf("got %+v, want no monitors", monitors)
	}
	if m, ok := s.(raft.MonotonicLogStore); !ok || !m.IsMonotonic() {
		t.Error("the wrapped store is not monotonic any more")
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// Each engine call is observed exactly once, whichever other wrappers are present.
func TestObserve(t *testing.T) {
	for name, o := range map[string]wrapped.Options{
		"alone":          {},
		"with a timeout": {StallTimeout: time.Minute},
		"with a shadow":  {StallTimeout: time.Minute, Shadow: &shadow.Options{Open: inMemory}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var appends []time.Duration
				o.Observe = func(c stall.Call, took time.Duration, _ error) {
					if c == stall.Append {
						appends = append(appends, took)
					}
				}
				var script faulty.Script
				open := func(string, logstore.Options) (logstore.Store, error) {
					return faulty.Wrap(memstore.New(), &script), nil
				}
				s, monitors, err := wrapped.Open(open, t.TempDir(), logstore.Options{}, o)
				if err != nil {
					t.Fatal(err)
				}
				script.Inject(faulty.Fault{On: faulty.StoreLogs, Delay: time.Second})
				if err := errors.Join(s.StoreLog(&raft.Log{Index: 1, Term: 1}), s.Close()); err != nil {
					t.Fatal(err)
				}
				if len(appends) != 1 || appends[0] != time.Second {
					t.Errorf("observed appends of %v, want one of 1s", appends)
				}
				if got, want := monitors.Stall != nil, o.StallTimeout > 0; got != want {
					t.Errorf("has a detector: got %v, want %v", got, want)
				}
			})
		})
	}
}
