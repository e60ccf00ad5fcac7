package storage_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/storage"
	"github.com/forkbikash/keyval/storage/faulty"
	"github.com/forkbikash/keyval/storage/memstore"
	"github.com/forkbikash/keyval/storage/shadow"
	"github.com/forkbikash/keyval/storage/wrapped"
)

// wrappedBy opens with open and wraps what came of it.
func wrappedBy(open storage.Opener, wrap func(storage.Store) storage.Store) storage.Opener {
	return func(dir string, o storage.Options) (storage.Store, error) {
		s, err := open(dir, o)
		if err != nil {
			return nil, err
		}
		return wrap(s), nil
	}
}

// withoutFaults opens with open and wraps it in a faulty store that has none to make.
func withoutFaults(open storage.Opener) storage.Opener {
	return wrappedBy(open, func(s storage.Store) storage.Store { return faulty.Wrap(s, new(faulty.Script)) })
}

// inAll opens with open and all wrappers. The candidate is honest, and so must never be
// found to differ. Rules that have the primary fail end it, or write more than it may be
// behind.
func inAll(t *testing.T, open, candidate storage.Opener) storage.Opener {
	return func(dir string, o storage.Options) (storage.Store, error) {
		openCandidate := func() (storage.Store, error) {
			// Not t.TempDir: the kit's child processes end without cleaning up, and the kit
			// removes only its own directories.
			beside, err := os.MkdirTemp(filepath.Dir(dir), "candidate")
			if err != nil {
				return nil, err
			}
			return candidate(beside, storage.Options{})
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
		return s, nil
	}
}

// Wrappers preserve all of a store's guarantees. TestRulesOfWrappedStores has them around
// durable stores.
func TestRulesOfWrappers(t *testing.T) {
	t.Run("all", func(t *testing.T) { checkRules(t, inAll(t, memstore.Open, memstore.Open), true) })
	t.Run("faulty without faults", func(t *testing.T) { checkRules(t, withoutFaults(memstore.Open), true) })
}
