//go:build long

package storage_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/metrics"
	"github.com/hashicorp/raft-wal/verifier"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/logstoretest"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/walstore"
)

// converting is a guarded store that is converted back and guarded again after each
// append, so that most of the crash kit's faults hit a conversion.
type converting struct {
	logstore.Store
	open logstore.Opener
	dir  string
	mu   sync.RWMutex // held exclusively while Store is replaced
}

func (c *converting) IsMonotonic() bool {
	m, ok := c.Store.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

func (c *converting) hold() (release func()) {
	c.mu.RLock()
	return c.mu.RUnlock
}

func (c *converting) FirstIndex() (uint64, error) {
	defer c.hold()()
	return c.Store.FirstIndex()
}

func (c *converting) LastIndex() (uint64, error) {
	defer c.hold()()
	return c.Store.LastIndex()
}

func (c *converting) GetLog(index uint64, l *raft.Log) error {
	defer c.hold()()
	return c.Store.GetLog(index, l)
}

func (c *converting) DeleteRange(low, high uint64) error {
	defer c.hold()()
	return c.Store.DeleteRange(low, high)
}

func (c *converting) SetUint64(key []byte, n uint64) error {
	defer c.hold()()
	return c.Store.SetUint64(key, n)
}

// converted returns an opener of converting stores. After a crash, the store is first
// opened in the given mode.
func converted(open logstore.Opener, first guard.Mode) logstore.Opener {
	return func(dir string, o logstore.Options) (logstore.Store, error) {
		s, err := guard.Opener(open, guard.Options{Mode: first})(dir, o)
		if err != nil {
			return nil, err
		}
		if first == guard.Off {
			if err := s.Close(); err != nil {
				return nil, err
			}
			if s, err = guarded(open)(dir, o); err != nil {
				return nil, err
			}
		}
		return &converting{Store: s, open: open, dir: dir}, nil
	}
}

func (c *converting) StoreLog(l *raft.Log) error { return c.StoreLogs([]*raft.Log{l}) }

func (c *converting) StoreLogs(logs []*raft.Log) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.Store.StoreLogs(logs); err != nil {
		return err
	}
	return c.convert()
}

func (c *converting) convert() error {
	if err := c.Close(); err != nil {
		return err
	}
	var below logstore.Store
	off, err := guard.Opener(func(dir string, o logstore.Options) (s logstore.Store, err error) {
		below, err = c.open(dir, o)
		return below, err
	}, guard.Options{Mode: guard.Off})(c.dir, logstore.Options{})
	if err != nil {
		return err
	}
	if err := errors.Join(checkNoChecksums(below), off.Close()); err != nil {
		return err
	}
	on, err := guarded(c.open)(c.dir, logstore.Options{})
	if err == nil {
		c.Store = on
	}
	return err
}

func checkNoChecksums(s logstore.Store) error {
	first, errFirst := s.FirstIndex()
	last, errLast := s.LastIndex()
	if err := errors.Join(errFirst, errLast); err != nil || last == 0 {
		return err
	}
	for index := first; index <= last; index++ {
		var e raft.Log
		if err := s.GetLog(index, &e); err != nil && !errors.Is(err, raft.ErrLogNotFound) { // the log may have a gap
			return err
		}
		if bytes.HasSuffix(e.Extensions, []byte("kvgd")) {
			return fmt.Errorf("entry %d still has its checksum", index)
		}
	}
	return nil
}

// TestCrashInConversion simulates power loss, disk errors and a full disk while the guard
// is turned off.
func TestCrashInConversion(t *testing.T) {
	fewerCuts(t, "32")
	for i, tc := range durable[:2] { // one store that allows gaps, and one that does not
		if tc.name != "wal" && os.Getenv(matrixEnv) != "full" {
			continue
		}
		t.Run(tc.name, func(t *testing.T) {
			logstoretest.Crash(t, converted(tc.open, []guard.Mode{guard.Off, guard.On}[i]), logstoretest.AtomicVote)
		})
	}
}

// TestCrashAroundVerifier simulates power loss while the guard keeps its checksums in a
// file.
func TestCrashAroundVerifier(t *testing.T) {
	fewerCuts(t, "50")
	type verified struct {
		*verifier.LogStore
		raft.StableStore
	}
	open := wrappedBy(set(walstore.Open, "segment=64KiB"), func(s logstore.Store) logstore.Store {
		return verified{verifier.NewLogStore(s, nil, nil, &metrics.NoOpCollector{}), s}
	})
	logstoretest.Crash(t, guarded(open), logstoretest.AtomicVote, logstoretest.FailStop, logstoretest.SafeRestart)
}
