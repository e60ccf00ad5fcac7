package raftguard

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/hashicorp/raft"
)

// dropCovered removes from the log the entries that the starting snapshot has replaced. A node that
// is killed after installing a snapshot but before truncating its log restarts with both, because
// hashicorp/raft truncates only in installSnapshot in its raft.go. Raft would append to a log that
// ends before the snapshot, which a contiguous store rejects forever and other stores keep as a
// gap. A log with a different entry at the snapshot's index holds entries that were never
// committed, which a leader would send to others.
//
// This file can be deleted when NewRaft does so.
func (s storedState) dropCovered(log *slog.Logger, damaged map[string]bool) error {
	start := slices.IndexFunc(s.metas, func(m *raft.SnapshotMeta) bool { return !damaged[m.ID] })
	if start < 0 || s.last == 0 || s.first > s.metas[start].Index {
		return nil
	}
	snapshot := s.metas[start]
	var last raft.Log
	switch err := s.logs.GetLog(snapshot.Index, &last); {
	case errors.Is(err, raft.ErrLogNotFound):
	case err != nil || last.Term == snapshot.Term:
		return nil // a damaged entry is reported when it is read
	}
	log.Info("dropping the log that a snapshot has replaced", "first", s.first, "last", s.last, "snapshot", snapshot.Index)
	if err := s.logs.DeleteRange(s.first, min(s.last, snapshot.Index)); err != nil {
		return fmt.Errorf("drop the log that a snapshot has replaced: %w", err)
	}
	return nil
}
