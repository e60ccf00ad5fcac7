package raftguard

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// storedState is what a starting node has from earlier runs.
type storedState struct {
	logs        raft.LogStore
	metas       []*raft.SnapshotMeta // newest first
	first, last uint64               // of the log; 0 when it is empty
}

// repairStoredState checks that snaps and logs together hold every entry, and prepares them for
// hashicorp/raft. The returned store hides unreadable snapshots, which Raft would otherwise try
// again, and keeps the verified one open for Raft. The caller must release it.
//
// This file can be deleted when NewRaft returns an error where entries are missing.
func repairStoredState(snaps raft.SnapshotStore, logs raft.LogStore, log *slog.Logger) (*checkedSnapshots, error) {
	h, err := readStoredState(snaps, logs)
	if err != nil {
		return nil, err
	}
	checked := &checkedSnapshots{SnapshotStore: snaps, damaged: make(map[string]bool)}
	if err = h.checkSnapshots(log, checked); err != nil {
		err = damageError{err}
	} else {
		err = h.dropCovered(log, checked.damaged)
	}
	if err != nil {
		checked.release()
		return nil, err
	}
	return checked, nil
}

// ErrDamaged matches the error of a start that lacks entries.
var ErrDamaged = errors.New("the snapshots and the log lack entries")

type damageError struct{ error }

func (e damageError) Unwrap() error        { return e.error }
func (e damageError) Is(target error) bool { return target == ErrDamaged }

// restoreError is the error of a start whose snapshot the state machine refuses.
type restoreError struct{ cause error }

func (e restoreError) Error() string {
	return fmt.Sprintf("the newest snapshot cannot be restored: %s: %v", e.Remedy(), e.cause)
}

func (e restoreError) Unwrap() error { return e.cause }

// Remedy returns the advice in the error's text.
func (restoreError) Remedy() string { return "restore it, or run keyval rejoin DIR to join again" }

// checkedSnapshots is a snapshot store that hides its damaged snapshots. Opening a snapshot reads
// all of it, so Raft gets the one that was opened for the check.
type checkedSnapshots struct {
	raft.SnapshotStore
	damaged map[string]bool // by id
	opened  atomic.Pointer[openSnapshot]
}

// openSnapshot is a snapshot that is open at its beginning.
type openSnapshot struct {
	io.Reader
	io.Closer
	id   string
	meta *raft.SnapshotMeta
}

func (s *checkedSnapshots) List() ([]*raft.SnapshotMeta, error) {
	metas, err := s.SnapshotStore.List()
	return slices.DeleteFunc(metas, func(m *raft.SnapshotMeta) bool { return s.damaged[m.ID] }), err
}

func (s *checkedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if o := s.opened.Load(); o != nil && o.id == id && s.opened.CompareAndSwap(o, nil) {
		return o.meta, o, nil
	}
	return s.SnapshotStore.Open(id)
}

// check opens a snapshot, which verifies its checksum if the store keeps one, and leaves it open.
func (s *checkedSnapshots) check(id string) error {
	meta, rc, err := s.SnapshotStore.Open(id)
	if err != nil {
		return err
	}
	first := make([]byte, 1)
	if _, err := io.ReadFull(rc, first); err != nil {
		return errors.Join(fmt.Errorf("read: %w", err), rc.Close())
	}
	s.opened.Store(&openSnapshot{io.MultiReader(bytes.NewReader(first), rc), rc, id, meta})
	return nil
}

// release closes the checked snapshot, unless Raft has taken it.
func (s *checkedSnapshots) release() {
	if o := s.opened.Swap(nil); o != nil {
		_ = o.Close() // it was only read
	}
}

func readStoredState(snaps raft.SnapshotStore, logs raft.LogStore) (h storedState, err error) {
	h.logs = logs
	if h.metas, err = snaps.List(); err != nil {
		return h, fmt.Errorf("list snapshots: %w", err)
	}
	if h.first, err = logs.FirstIndex(); err != nil {
		return h, fmt.Errorf("read the log: %w", err)
	}
	if h.last, err = logs.LastIndex(); err != nil {
		return h, fmt.Errorf("read the log: %w", err)
	}
	return h, nil
}

// checkSnapshots refuses to start with an unreadable snapshot, unless the log reaches back to an
// older readable one or to its own beginning. On its own, hashicorp/raft silently falls back and
// loses the entries in between (restoreSnapshot in its api.go). It marks the snapshots that are newer
// than the one to start from as damaged.
func (s storedState) checkSnapshots(log *slog.Logger, checked *checkedSnapshots) error {
	var errs error
	lost := uint64(0) // newest index that only a damaged snapshot holds
	good := uint64(0)
	for _, m := range s.metas {
		err := checked.check(m.ID)
		if err == nil {
			good = m.Index
			break
		}
		log.Error("a snapshot cannot be read", "id", m.ID, "error", err)
		checked.damaged[m.ID] = true
		errs = errors.Join(errs, fmt.Errorf("snapshot %s: %w", m.ID, err))
		lost = max(lost, m.Index)
	}
	if errs != nil && !s.logHas(good+1, lost) {
		return fmt.Errorf("the newest snapshot is damaged and the log (%d to %d) does not reach back to an older one (up to %d): restore it, or run keyval rejoin DIR to join again: %w", s.first, s.last, good, errs)
	}
	if s.first > good+1 {
		return fmt.Errorf("entries %d to %d are missing: the log begins at %d and no snapshot reaches it: restore the snapshots, or run keyval rejoin DIR to join again", good+1, s.first-1, s.first)
	}
	return nil
}

// logHas reports whether the log has every entry from low to high. A store that allows gaps has one
// wherever a snapshot was installed.
func (s storedState) logHas(low, high uint64) bool {
	for i := low; i <= high; i++ {
		if err := s.logs.GetLog(i, new(raft.Log)); err != nil {
			return false
		}
	}
	return true
}
