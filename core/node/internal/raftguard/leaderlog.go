package raftguard

import (
	"math"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/await"
	"github.com/forkbikash/keyval/core/internal/invariants"
	"github.com/forkbikash/keyval/core/internal/rule"
)

// leaderLog writes a leader's entries to its disk in parallel with the followers' writes (Raft
// thesis, section 10.2.1). hashicorp/raft sends entries only once they are stored (dispatchLogs in
// its raft.go), so leaderLog reports them as stored immediately. Raft may then consider an entry
// committed before it is on a majority of disks, and nothing else may act on that: the state
// machine waits until the entry is stored (stateMachine), and followers do not learn of the commit
// before then (sending). The only exception is in followerquorum.go.
//
// Other nodes cannot tell that the leader has an entry only in memory. It votes as if the entry
// were stored, which holds as long as it runs, and it flushes its queue before it follows another
// leader (received).
//
// This file can be deleted when dispatchLogs sends entries while it stores them.
type leaderLog struct {
	Store
	leads    func() bool // called on Raft's own goroutine
	fail     func(error)
	onAppend func([]*raft.Log)  // is given a leader's new entries; may be nil
	onStored func(index uint64) // called after each write; may be nil
	check    func([]*raft.Log)  // is given what is queued, if invariants are enabled; may be nil
	idle     chan struct{}      // unbuffered: wakes a goroutine that waits in work
	stopped  <-chan struct{}

	mu      sync.Mutex
	writing bool
	queue   []*raft.Log  // contiguous entries that are not stored yet
	err     error        // once set, nothing more is stored
	written await.Signal // also signals a change of replicated

	replicated uint64 // a majority has the entries up to this one, without this node
}

// StoreLog implements raft.LogStore.
func (l *leaderLog) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// StoreLogs queues a leader's commands and returns immediately. It stores other entries
// synchronously, because Raft acts on a configuration as soon as it is committed.
func (l *leaderLog) StoreLogs(logs []*raft.Log) error {
	leads := l.leads()
	if leads && l.onAppend != nil {
		l.onAppend(logs)
	}
	if !leads || slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type != raft.LogCommand }) {
		if err := l.flush(nil); err != nil {
			return err
		}
		return l.Store.StoreLogs(logs)
	}
	if invariants.Enabled && l.check != nil {
		l.check(logs)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return l.err
	}
	l.queue = append(l.queue, logs...)
	if !l.writing {
		l.writing = true
		select {
		case l.idle <- struct{}{}:
		default:
			go l.work()
		}
	}
	return nil
}

// checkQueued checks that Raft, while its state is Leader, stores only its own new entries, and has not
// counted them yet. It must leave that state before it stores another leader's (appendEntries in its
// raft.go), or it would acknowledge entries that are only queued.
func (r *Raft) checkQueued(logs []*raft.Log) {
	last, term := r.LastIndex(), r.CurrentTerm()
	_, leader := r.LeaderWithID()
	for i, l := range logs {
		own := l.Term == term && l.Index == last+1+uint64(i) && (leader == "" || leader == r.config.Raft.LocalID)
		if !own && r.State() == raft.Leader {
			invariants.Violated("entry %d of term %d is queued, but %q leads in term %d after entry %d", l.Index, l.Term, leader, term, last)
		}
	}
}

// work writes the queue, and then stays for later entries. A new goroutine would have to grow its
// stack for each write.
func (l *leaderLog) work() {
	for {
		l.write()
		select {
		case <-l.idle:
		case <-l.stopped:
			return
		}
	}
}

// write stores queued entries until the queue is empty.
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

// await waits until all entries up to index are stored. It returns the store's error, or
// raft.ErrRaftShutdown if stop is closed.
func (l *leaderLog) await(index uint64, stop <-chan struct{}) error {
	return l.awaitIndex(l.storedUpTo, index, stop)
}

// awaitDurable is like await, but a majority of followers can stand in for this node's disk.
func (l *leaderLog) awaitDurable(index uint64) error { return l.awaitIndex(l.durableUpTo, index, nil) }

// awaitReplicated waits until this node has also stored the entries for which followers stood in.
func (l *leaderLog) awaitReplicated() error {
	l.mu.Lock()
	index := l.replicated
	l.mu.Unlock()
	return l.await(index, nil)
}

func (l *leaderLog) awaitIndex(progress func() (uint64, error), index uint64, stop <-chan struct{}) error {
	for {
		written := l.written.Next()
		upTo, err := progress()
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

// storedUpTo returns the index up to which all entries are stored, or the maximum index if none is
// queued. An error means that no more will be stored.
func (l *leaderLog) storedUpTo() (uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) == 0 {
		return math.MaxUint64, nil
	}
	return l.queue[0].Index - 1, l.err
}

// durableUpTo is like storedUpTo, but includes the entries that are marked as replicated. Up to that
// index, an entry that Raft considers committed is on a majority of disks.
func (l *leaderLog) durableUpTo() (uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) == 0 {
		return math.MaxUint64, nil
	}
	return max(l.queue[0].Index-1, l.replicated), l.err
}

// lastQueued returns the newest entry that is not stored yet, or nil.
func (l *leaderLog) lastQueued() *raft.Log {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) == 0 {
		return nil
	}
	return l.queue[len(l.queue)-1]
}

// markReplicated records that a majority has stored entry without this node, if it is still queued.
func (l *leaderLog) markReplicated(entry *raft.Log) {
	l.mu.Lock()
	if slices.Contains(l.queue, entry) {
		l.replicated = max(l.replicated, entry.Index)
	}
	l.mu.Unlock()
	l.written.Send()
}

// hideCommit caps a request's commit index at what is durable. It writes to the request only if
// necessary, because hashicorp/raft reuses its heartbeat request, and an in-process transport may
// still hold it after the sender has given up.
func (l *leaderLog) hideCommit(request *raft.AppendEntriesRequest) {
	upTo, _ := l.durableUpTo() // after an error nothing new is stored
	if request.LeaderCommitIndex > upTo {
		request.LeaderCommitIndex = upTo
	}
}

// PrepareNotice readies a request to id that the caller sends past Transport, on a pipeline below it.
// Even an entry that the state machine was given may not be stored here, if its write has failed.
func (r *Raft) PrepareNotice(id raft.ServerID, request *raft.AppendEntriesRequest) {
	if !rule.Off(rule.HiddenCommit) {
		r.stored.hideCommit(request)
	}
	r.Stamp(id, request)
}

// VisibleCommit returns a leader's commit index, capped at what is durable. No node has applied
// a later entry, unless there is a later leader.
func (r *Raft) VisibleCommit() uint64 {
	commit := r.CommitIndex()
	upTo, _ := r.stored.durableUpTo() // after an error nothing new is stored
	return min(commit, upTo)
}

// flush waits until all currently queued entries are stored.
func (l *leaderLog) flush(stop <-chan struct{}) error {
	if last := l.lastQueued(); last != nil {
		return l.await(last.Index, stop)
	}
	return nil
}

// GetLog implements raft.LogStore. It also returns queued entries, so that they can be sent to
// followers.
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

// The methods below flush first, so they see the store as if each entry had been stored
// synchronously. They ignore a failed flush and leave the verdict to the store, as usual, because
// Raft panics on some errors.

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
