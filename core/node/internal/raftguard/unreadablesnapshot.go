package raftguard

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/tick"
)

// A leader that cannot read its newest snapshot tries to send it again and again (sendLatestSnapshot in
// hashicorp/raft's replication.go). No member can then join or catch up until enough writes cause another
// snapshot. The state is in memory, so the node writes one at once.
//
// This file can be deleted when sendLatestSnapshot does so.

// A failed repair is repeated after minRepairPause, which doubles up to maxRepairPause.
const (
	minRepairPause = time.Second
	maxRepairPause = time.Minute
)

var errRepairing = errors.New("the newest snapshot cannot be read, and is being replaced")

// repairedSnapshots is a snapshot store that notices when a leader fails to read from it.
type repairedSnapshots struct {
	raft.SnapshotStore
	raft      *Raft
	suspect   chan struct{} // a read has failed
	repairing atomic.Bool
	failure   atomic.Pointer[error] // of the last attempt to repair
}

// List fails during a repair, because each attempt to open a damaged snapshot may read all of it.
func (s *repairedSnapshots) List() ([]*raft.SnapshotMeta, error) {
	switch {
	case !s.raft.started.Load():
		return s.SnapshotStore.List()
	case s.repairing.Load():
		return nil, errRepairing
	}
	all, err := s.listCurrent()
	return all, s.note(err)
}

// listCurrent fails if the newest snapshot is gone. The log may not reach back to an older one.
func (s *repairedSnapshots) listCurrent() ([]*raft.SnapshotMeta, error) {
	want, _ := strconv.ParseUint(s.raft.Stats()["last_snapshot_index"], 10, 64) // Raft has formatted it
	all, err := s.SnapshotStore.List()
	if err == nil && (len(all) == 0 || all[0].Index < want) {
		return nil, fmt.Errorf("the snapshot up to entry %d is missing", want)
	}
	return all, err
}

// Open implements raft.SnapshotStore.
func (s *repairedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, state, err := s.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, s.note(err)
	}
	return meta, watchedSnapshot{state, s}, nil
}

// watchedSnapshot reports read errors to its store.
type watchedSnapshot struct {
	io.ReadCloser
	store *repairedSnapshots
}

func (w watchedSnapshot) Read(p []byte) (int, error) {
	n, err := w.ReadCloser.Read(p)
	if errors.Is(err, io.EOF) {
		return n, err
	}
	return n, w.store.note(err)
}

// note returns err. On a leader, an error starts a repair.
func (s *repairedSnapshots) note(err error) error {
	if err != nil && s.raft.stored.leads() {
		select {
		case s.suspect <- struct{}{}:
		default:
		}
	}
	return err
}

// run repairs the store after each failed read, until Raft stops.
func (s *repairedSnapshots) run() {
	for {
		select {
		case <-s.suspect:
			s.repair()
		case <-s.raft.ctx.Done():
			return
		}
	}
}

// repair continues after the loss of leadership, because the node's next start needs the snapshot too.
func (s *repairedSnapshots) repair() {
	defer s.failure.Store(nil)
	defer s.repairing.Store(false)
	for pause := minRepairPause; ; pause = min(2*pause, maxRepairPause) {
		damage := s.verify()
		if damage == nil { // a newer snapshot has replaced it, or the error has passed
			return
		}
		s.repairing.Store(true)
		s.raft.config.Logger.Error("writing a new snapshot, because the newest cannot be read: check this node's disk", "error", damage)
		err := s.raft.Raft.Snapshot().Error()
		if err == nil {
			err = s.verify()
		}
		if err == nil {
			return
		}
		s.failure.Store(new(fmt.Errorf("its snapshot cannot be read (%w) or replaced (%w)", damage, err)))
		if !tick.Sleep(s.raft.ctx, pause) {
			return
		}
	}
}

// verify reads the whole newest snapshot.
func (s *repairedSnapshots) verify() error {
	all, err := s.listCurrent()
	if err != nil {
		return err
	}
	_, state, err := s.SnapshotStore.Open(all[0].ID)
	if err != nil {
		return err
	}
	defer state.Close() //nolint:errcheck // it is only read
	return s.raft.config.Verify(state)
}

// SnapshotError says why this node can neither read its newest snapshot nor replace it, or returns "".
func (r *Raft) SnapshotError() string {
	if err := r.snapshots.failure.Load(); err != nil {
		return (*err).Error()
	}
	return ""
}
