package raftguard

import (
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/invariants"
	"github.com/forkbikash/keyval/core/internal/rule"
)

// hashicorp/raft puts a fixed number of entries into a request, whatever their size (setNewLogs in
// its replication.go), and has one request in flight to a follower that is catching up. With large
// entries, a request may never cross a thin link in time, and Raft then sends the same one again.
// With small ones, a distant follower gets too few in each round trip.
//
// So Raft reads only a few entries, and sizedTransport shortens or extends the request. Raft
// continues after the last entry that the request has when the call returns (updateLastAppended and
// pipelineSend). This file can be deleted when setNewLogs counts bytes.

// ReadEntries is the value for [raft.Config.MaxAppendEntries].
const ReadEntries = 8

// The limits of a request. It may exceed the size in bytes if it has only one entry.
const (
	maxRequestEntries = 4096
	minRequestBytes   = 64 << 10
	firstRequestBytes = 1 << 20
	maxRequestBytes   = 16 << 20
)

// sizedTransport is the transport that hashicorp/raft uses. It must be above transport/guard, which
// checks the final entries of a request.
type sizedTransport struct {
	raft.Transport
	raft *Raft
}

// sized wraps t, which implements raft.WithClose, and keeps its optional interface for pre-votes.
func (r *Raft) sized(t raft.Transport) raft.Transport {
	s := sizedTransport{t, r}
	if votes, ok := t.(raft.WithPreVote); ok {
		return struct {
			sizedTransport
			raft.WithPreVote
		}{s, patientVotes{votes, r}}
	}
	return s
}

// Close implements raft.WithClose.
func (t sizedTransport) Close() error { return t.Transport.(raft.WithClose).Close() }

// AppendEntries implements raft.Transport. Requests grow until they take seconds, so that the link
// is seldom idle, and shrink after a failure, so that one gets through in the end.
func (t sizedTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if len(args.Entries) == 0 {
		return t.Transport.AppendEntries(id, target, args, resp)
	}
	if invariants.Enabled {
		if before, ok := t.raft.sent.LoadAndDelete(id); ok && before.(sentRequest).request == args {
			checkContinues(args, before.(sentRequest).last)
		}
	}
	known, _ := t.raft.budgets.LoadOrStore(id, firstRequestBytes)
	budget := known.(int)
	size, began := t.raft.fit(args, budget), time.Now()
	unchanged := *args // the transports below add to it
	err := t.Transport.AppendEntries(id, target, args, resp)
	switch took := time.Since(began); {
	case err != nil:
		budget = min(budget, size) / 2
	case !resp.Success: // the follower has stored nothing
	case took < time.Second/2:
		budget = max(budget, 4*size)
	case took < 4*time.Second: // twice that is within the usual timeout
		budget = max(budget, 2*size)
	}
	t.raft.budgets.CompareAndSwap(id, known, min(max(budget, minRequestBytes), maxRequestBytes)) // unless it was forgotten
	if err == nil && resp.Success && !rule.Off(rule.RequestSize) {
		args.Entries = t.stream(id, target, unchanged, min(budget, firstRequestBytes))
	}
	if invariants.Enabled && err == nil && resp.Success {
		t.raft.sent.Store(id, sentRequest{args, lastOf(args.Entries).Index})
	}
	return err
}

// sentRequest is a request that has succeeded. Raft reuses it for as long as it has more to send
// (replicateTo in its replication.go).
type sentRequest struct {
	request *raft.AppendEntriesRequest
	last    uint64 // index of its last entry
}

// checkContinues checks that Raft has noticed where the previous request was made to end. Otherwise it
// would count entries as replicated that were never sent.
func checkContinues(request *raft.AppendEntriesRequest, sent uint64) {
	if request.PrevLogEntry != sent {
		invariants.Violated("Raft continues after entry %d, but its previous request ended at %d", request.PrevLogEntry, sent)
	}
}

// InstallSnapshot implements raft.Transport.
func (t sizedTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if invariants.Enabled {
		t.raft.sent.Delete(id) // Raft continues after the snapshot instead
	}
	return t.Transport.InstallSnapshot(id, target, t.raft.tagSnapshot(args), resp, data)
}

// AppendEntriesPipeline implements raft.Transport.
func (t sizedTransport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.Transport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	return &sizedPipeline{AppendPipeline: p, raft: t.raft, budget: maxRequestBytes}, nil
}

type sizedPipeline struct {
	raft.AppendPipeline
	raft   *Raft
	budget int    // bytes for the next request
	sent   uint64 // index of the last entry sent, if invariants are enabled
}

// AppendEntries implements raft.AppendPipeline. It allows the maximum, because Raft sends the rest
// only with the next new entry, or after CommitTimeout. After a failure, Raft leaves the pipeline.
//
// On a thin link the maximum takes minutes, in which the follower stores nothing and shows no
// progress. So after a slow request, the next one is sized to take a few seconds.
func (p *sizedPipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	const seconds = 5
	if invariants.Enabled && p.sent > 0 {
		checkContinues(args, p.sent)
	}
	size, began := p.raft.fit(args, p.budget), time.Now()
	f, err := p.AppendPipeline.AppendEntries(args, resp)
	if invariants.Enabled && len(args.Entries) > 0 {
		p.sent = lastOf(args.Entries).Index
	}
	p.budget = maxRequestBytes
	if took := time.Since(began); took > time.Second/10 {
		p.budget = min(max(int(float64(size)/took.Seconds())*seconds, firstRequestBytes), maxRequestBytes)
	}
	return f, err
}

// fit makes request carry as many entries as fit into budget, but at least one, and returns their size.
func (r *Raft) fit(request *raft.AppendEntriesRequest, budget int) (size int) {
	more := len(request.Entries) == r.config.Raft.MaxAppendEntries && r.started.Load() && !rule.Off(rule.RequestSize)
	for n := 0; n < len(request.Entries) || more && size < budget && r.extend(request); n++ {
		l := request.Entries[n]
		grown := size + sizeOf(l)
		if grown > budget && n > 0 {
			clear(request.Entries[n:])
			request.Entries = request.Entries[:n]
			break
		}
		size = grown
	}
	return size
}

// sizeOf returns the most that an entry takes on the wire.
func sizeOf(l *raft.Log) int { return 100 + len(l.Data) + len(l.Extensions) }

// extend adds the next entry to request, and reports whether there was one. It stops at a change of
// members, which is the last entry that a removed member gets.
func (r *Raft) extend(request *raft.AppendEntriesRequest) bool {
	n := len(request.Entries)
	last := request.Entries[n-1]
	if n >= maxRequestEntries || last.Index >= r.LastIndex() || last.Type == raft.LogConfiguration {
		return false
	}
	next := new(raft.Log)
	if r.Log.GetLog(last.Index+1, next) != nil { // Raft reports that when it gets there
		return false
	}
	request.Entries = append(request.Entries, next)
	return true
}
