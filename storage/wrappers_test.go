package storage_test

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/faulty"
	"github.com/forkbikash/keyval/storage/internal/optional"
	"github.com/forkbikash/keyval/storage/memstore"
	"github.com/forkbikash/keyval/storage/shadow"
	"github.com/forkbikash/keyval/storage/wrapped"
)

// wrappedBy opens a store with open, and wraps it.
func wrappedBy(open logstore.Opener, wrap func(logstore.Store) logstore.Store) logstore.Opener {
	return func(dir string, o logstore.Options) (logstore.Store, error) {
		s, err := open(dir, o)
		if err != nil {
			return nil, err
		}
		return wrap(s), nil
	}
}

// withoutFaults opens a store with open, and wraps it in a faulty store with no faults.
func withoutFaults(open logstore.Opener) logstore.Opener {
	return wrappedBy(open, func(s logstore.Store) logstore.Store { return faulty.Wrap(s, new(faulty.Script)) })
}

// inAll opens a store with open and all wrappers. The candidate is correct, so it must never differ. It
// may be disabled by rules that make the primary fail, or that write more than its queue holds.
func inAll(t *testing.T, open, candidate logstore.Opener) logstore.Opener {
	return func(dir string, o logstore.Options) (logstore.Store, error) {
		// A shadow does not wait long for its candidate, but the kit removes the files after Close.
		var candidateOpen sync.WaitGroup
		openCandidate := func() (logstore.Store, error) {
			// Not t.TempDir: the kit's child processes end without cleaning up, and the kit
			// removes only its own directories.
			beside, err := os.MkdirTemp(filepath.Dir(dir), "candidate")
			if err != nil {
				return nil, err
			}
			candidateOpen.Add(1)
			s, err := candidate(beside, logstore.Options{})
			if err != nil {
				candidateOpen.Done()
				return nil, err
			}
			return afterClose(s, candidateOpen.Done), nil
		}
		s, m, err := wrapped.Open(open, dir, o, wrapped.Options{
			StallTimeout: time.Hour,
			Shadow:       &shadow.Options{Open: openCandidate},
		})
		if err != nil {
			return nil, err
		}
		t.Cleanup(func() {
			r := m.Shadow.Report()
			fair := r.Off == "" || strings.HasPrefix(r.Off, "the primary") || strings.HasPrefix(r.Off, "it fell behind")
			if r.Differences != 0 || !fair {
				t.Errorf("an honest candidate: got %+v", r)
			}
		})
		return afterClose(s, candidateOpen.Wait), nil
	}
}

// afterClose returns a store like s that calls f when it has been closed.
func afterClose(s logstore.Store, f func()) logstore.Store {
	return optional.Forward(closeHook{s, f}, s)
}

type closeHook struct {
	logstore.Store
	after func()
}

func (h closeHook) Close() error {
	defer h.after()
	return h.Store.Close()
}

// Wrappers preserve all of a store's guarantees. TestRulesOfWrappedStores checks them around durable
// stores.
func TestRulesOfWrappers(t *testing.T) {
	t.Run("all", func(t *testing.T) { checkRules(t, inAll(t, memstore.Open, memstore.Open), true) })
	t.Run("faulty without faults", func(t *testing.T) { checkRules(t, withoutFaults(memstore.Open), true) })
}
