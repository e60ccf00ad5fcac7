package raftguard

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"

	"github.com/hashicorp/raft"
)

// history is what a starting node has from earlier runs.
type history struct {
	snaps       raft.SnapshotStore
	logs        raft.LogStore
	metas       []*raft.SnapshotMeta // newest first
	first, last uint64               // of the log; 0 when it is empty
}

// repairHistory checks that snaps and logs together hold every entry, and prepares them for
// hashicorp/raft. The returned store hides unreadable snapshots, which Raft would otherwise try
// again.
//
// This file can be deleted when NewRaft returns an error where entries are missing.
func repairHistory(snaps raft.SnapshotStore, logs raft.LogStore, log *slog.Logger) (raft.SnapshotStore, error) {
	h, err := readHistory(snaps, logs)
	if err != nil {
		return nil, err
	}
	damaged, err := h.checkSnapshots(log)
	if err != nil {
		return nil, err
	}
	if err := h.dropCovered(log, damaged); err != nil {
		return nil, err
	}
	if len(damaged) == 0 {
		return snaps, nil
	}
	return withoutDamaged{snaps, damaged}, nil
}

// withoutDamaged is a snapshot store that hides its damaged snapshots.
type withoutDamaged struct {
	raft.SnapshotStore
	damaged map[string]bool // by id
}

func (s withoutDamaged) List() ([]*raft.SnapshotMeta, error) {
	metas, err := s.SnapshotStore.List()
	return slices.DeleteFunc(metas, func(m *raft.SnapshotMeta) bool { return s.damaged[m.ID] }), err
}

func readHistory(snaps raft.SnapshotStore, logs raft.LogStore) (h history, err error) {
	h.snaps, h.logs = snaps, logs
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
// loses the entries in between (restoreSnapshot in its api.go). It returns the ids of the snapshots
// newer than the one to start from.
func (h history) checkSnapshots(log *slog.Logger) (map[string]bool, error) {
	damaged := make(map[string]bool)
	var errs error
	lost := uint64(0) // newest index that only a damaged snapshot holds
	good := uint64(0)
	for _, m := range h.metas {
		err := readable(h.snaps, m.ID)
		if err == nil {
			good = m.Index
			break
		}
		log.Error("a snapshot cannot be read", "id", m.ID, "error", err)
		damaged[m.ID] = true
		errs = errors.Join(errs, fmt.Errorf("snapshot %s: %w", m.ID, err))
		lost = max(lost, m.Index)
	}
	if errs != nil && !h.logHas(good+1, lost) {
		return nil, fmt.Errorf("the newest snapshot is damaged and the log (%d to %d) does not reach back to an older one (up to %d): restore it, or let this node join again with an empty data directory: %w", h.first, h.last, good, errs)
	}
	if h.first > good+1 {
		return nil, fmt.Errorf("entries %d to %d are missing: the log begins at %d and no snapshot reaches it: restore the snapshots, or let this node join again with an empty data directory", good+1, h.first-1, h.first)
	}
	return damaged, nil
}

// logHas reports whether the log has every entry from low to high. A store that allows gaps has one
// wherever a snapshot was installed.
func (h history) logHas(low, high uint64) bool {
	for i := low; i <= high; i++ {
		if err := h.logs.GetLog(i, new(raft.Log)); err != nil {
			return false
		}
	}
	return true
}

// readable opens a snapshot, which verifies its checksum if the store keeps one.
func readable(snaps raft.SnapshotStore, id string) error {
	_, rc, err := snaps.Open(id)
	if err != nil {
		return err
	}
	var b [1]byte
	if _, err := io.ReadFull(rc, b[:]); err != nil {
		return errors.Join(fmt.Errorf("read: %w", err), rc.Close())
	}
	return rc.Close()
}
