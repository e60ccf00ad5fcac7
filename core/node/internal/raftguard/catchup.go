package raftguard

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// hashicorp/raft uses a pipeline only once a follower has caught up (replicate in its replication.go).
// Until then the link is idle while the leader reads a request, the follower stores it, and the response
// travels. So after a request has succeeded, sizedTransport sends the next ones through a pipeline of
// its own, and tells Raft the last entries that were stored. It sends only committed entries, for which
// no write waits. This file can be deleted when replicateTo pipelines its requests.

const (
	// minStreamed is how many requests must remain for a pipeline to be worth its connection.
	minStreamed = 4
	// maxStreamTime is when Raft gets back control, which it needs to notice that the member is gone.
	maxStreamTime = 30 * time.Second
)

// stream sends the committed entries that follow those of first, which the follower has stored, in
// requests of the given size. It returns the entries of the last request that succeeded, or those of
// first. It reports no failure, because Raft's next request meets the same one.
func (t sizedTransport) stream(id raft.ServerID, target raft.ServerAddress, first raft.AppendEntriesRequest, size int) []*raft.Log {
	stored := first.Entries
	if lastOf(stored).Index+uint64(minStreamed*len(stored)) > first.LeaderCommitIndex {
		return stored
	}
	p, err := t.Transport.AppendEntriesPipeline(id, target)
	if err != nil {
		return stored
	}
	sent, done := make(chan struct{}, 128), make(chan struct{}) // more than any window
	var sending sync.WaitGroup
	defer func() {
		close(done)
		_ = p.Close() // it has no result that matters
		sending.Wait()
	}()
	sending.Go(func() {
		defer close(sent)
		began := time.Now()
		for next := t.raft.following(first, first.Entries, size); next != nil && time.Since(began) < maxStreamTime; {
			entries := next.Entries
			if _, err := p.AppendEntries(next, new(raft.AppendEntriesResponse)); err != nil {
				return
			}
			select {
			case sent <- struct{}{}:
			case <-done:
				return
			}
			next = t.raft.following(first, entries, size)
		}
	})
	for range sent {
		f := t.raft.nextResponse(p, first.Term)
		if f == nil || f.Error() != nil || !f.Response().Success {
			break
		}
		stored = f.Request().Entries
	}
	return stored
}

func lastOf(entries []*raft.Log) *raft.Log { return entries[len(entries)-1] }

// following returns a request like first for the entries after previous, or nil if there are none that
// first knows to be committed. Like extend, it stops at a change of members.
func (r *Raft) following(first raft.AppendEntriesRequest, previous []*raft.Log, budget int) *raft.AppendEntriesRequest {
	next, last := first, lastOf(previous)
	next.PrevLogEntry, next.PrevLogTerm, next.Entries = last.Index, last.Term, nil
	for budget > 0 && len(next.Entries) < maxRequestEntries && last.Index < first.LeaderCommitIndex && last.Type != raft.LogConfiguration {
		l := new(raft.Log)
		if r.Log.GetLog(last.Index+1, l) != nil { // Raft reports that when it gets there
			break
		}
		if budget -= sizeOf(l); budget >= 0 || len(next.Entries) == 0 {
			next.Entries, last = append(next.Entries, l), l
		}
	}
	if len(next.Entries) == 0 {
		return nil
	}
	return &next
}

// nextResponse returns nil once this node no longer leads in term: a pipeline that is closed then may
// deliver nothing more.
func (r *Raft) nextResponse(p raft.AppendPipeline, term uint64) raft.AppendFuture {
	for r.State() == raft.Leader && r.CurrentTerm() == term {
		select {
		case f := <-p.Consumer():
			return f
		case <-time.After(r.config.Raft.HeartbeatTimeout):
		case <-r.ctx.Done():
			return nil
		}
	}
	return nil
}
