package raftguard

import (
	"math"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/await"
)

// leaderLog writes a leader's entries to its disk while followers write them to theirs
// (Raft thesis, section 10.2.1). hashicorp/raft sends entries once they are stored
// (dispatchLogs in its raft.go), so they count as stored at once here. Raft may then
// take one for committed that is not on a majority of the disks yet, and nobody else
// may: the state machine waits until it is stored (stateMachine), and followers are told
// no sooner that it is committed (sending).
//
// That a leader has an entry in memory alone shows to nobody either. It votes as if the
// entry was stored, which holds while it lives; and before it follows another, what is
// on its way is written (received).
//
// This file may go when dispatchLogs sends entries while it stores them.
type leaderLog struct {
	Store
	leads    func() bool // asked by Raft's own goroutine
	fail     func(error)
	onStored func(index uint64) // of what is stored; nil for nobody

	mu      sync.Mutex
	writing bool
	queue   []*raft.Log // not stored yet, without a gap
	err     error       // after which nothing is stored any more
	written await.Signal
}

// StoreLog implements raft.LogStore.
func (l *leaderLog) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// StoreLogs returns at once when a leader's commands are to be stored. Other entries are
// stored when it returns: Raft goes by a configuration as soon as it is committed.
func (l *leaderLog) StoreLogs(logs []*raft.Log) error {
	if !l.leads() || slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type != raft.LogCommand }) {
		if err := l.flush(nil); err != nil {
			return err
		}
		return l.Store.StoreLogs(logs)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return l.err
	}
	l.queue = append(l.queue, logs...)
	if !l.writing {
		l.writing = true
		go l.write()
	}
	return nil
}

// write stores what is queued, until nothing is.
func (l *leaderLog) write() {
	for {
		l.mu.Lock()
		logs := slices.Clip(l.queue)
		l.writing = len(logs) > 0
		l.mu.Unlock()
		if len(logs) == 0 {
			return
		}
		err := l.Store.StoreLogs(logs)
		l.mu.Lock()
		if l.err = err; err == nil {
			l.queue = slices.Clone(l.queue[len(logs):])
			if l.onStored != nil {
				l.onStored(logs[len(logs)-1].Index)
			}
		}
		l.mu.Unlock()
		l.written.Send()
		if err != nil {
			l.fail(err)
			return
		}
	}
}

// await returns once all entries up to index are stored. The error is the store's, or
// says that stop was closed.
func (l *leaderLog) await(index uint64, stop <-chan struct{}) error {
	for {
		written := l.written.Next()
		upTo, err := l.storedUpTo()
		if index <= upTo {
			return nil
		}
		if err != nil {
			return err
		}
		select {
		case <-written:
		case <-stop:
			return raft.ErrRaftShutdown
		}
	}
}

// storedUpTo is the index up to which all entries are stored, or the highest there can
// be when none is on its way. The error is why no more will be.
func (l *leaderLog) storedUpTo() (uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) == 0 {
		return math.MaxUint64, nil
	}
	return l.queue[0].Index - 1, l.err
}

// hideCommit tells a follower of no commit that is not stored here. hashicorp/raft sends
// the same heartbeat again and again, and a transport within the process may still have it
// when the sender has given up, so what is right already is left alone.
func (l *leaderLog) hideCommit(request *raft.AppendEntriesRequest) {
	upTo, _ := l.storedUpTo() // after an error nothing new is stored
	if request.LeaderCommitIndex > upTo {
		request.LeaderCommitIndex = upTo
	}
}

// flush returns once all entries are stored that are on their way now.
func (l *leaderLog) flush(stop <-chan struct{}) error {
	l.mu.Lock()
	last := uint64(0)
	if n := len(l.queue); n > 0 {
		last = l.queue[n-1].Index
	}
	l.mu.Unlock()
	return l.await(last, stop)
}

// GetLog implements raft.LogStore. Followers are sent entries that are not stored here.
func (l *leaderLog) GetLog(index uint64, log *raft.Log) error {
	l.mu.Lock()
	if n := len(l.queue); n > 0 && l.queue[0].Index <= index && index <= l.queue[n-1].Index {
		*log = *l.queue[index-l.queue[0].Index]
		l.mu.Unlock()
		return nil
	}
	l.mu.Unlock()
	return l.Store.GetLog(index, log)
}

// IsMonotonic implements raft.MonotonicLogStore.
func (l *leaderLog) IsMonotonic() bool {
	store, ok := l.Store.(raft.MonotonicLogStore)
	return ok && store.IsMonotonic()
}

// What follows finds the store as if each entry had been stored in its turn. If one
// could not be, that is the store's to judge, as it always is: Raft panics over some
// errors.

// FirstIndex implements raft.LogStore.
func (l *leaderLog) FirstIndex() (uint64, error) {
	_ = l.flush(nil)
	return l.Store.FirstIndex()
}

// LastIndex implements raft.LogStore.
func (l *leaderLog) LastIndex() (uint64, error) {
	_ = l.flush(nil)
	return l.Store.LastIndex()
}

// DeleteRange implements raft.LogStore.
func (l *leaderLog) DeleteRange(first, last uint64) error {
	_ = l.flush(nil)
	return l.Store.DeleteRange(first, last)
}

// Set implements raft.StableStore.
func (l *leaderLog) Set(key, value []byte) error {
	_ = l.flush(nil)
	return l.Store.Set(key, value)
}

// SetUint64 implements raft.StableStore.
func (l *leaderLog) SetUint64(key []byte, value uint64) error {
	_ = l.flush(nil)
	return l.Store.SetUint64(key, value)
}
