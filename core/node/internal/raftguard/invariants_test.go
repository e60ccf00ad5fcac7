//go:build race || keyval_invariants

package raftguard

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// Each test here does what hashicorp/raft is assumed never to do.

func (l *lab) violates(want string, f func()) {
	l.Helper()
	defer func() {
		l.Helper()
		if got := fmt.Sprint(recover()); !strings.Contains(got, "invariant violated") || !strings.Contains(got, want) {
			l.Errorf("got the panic %q, want a violation with %q", got, want)
		}
	}()
	f()
}

// soleLeader returns the leader of a cluster of one, which can reach the peer "a".
func (l *lab) soleLeader() *Raft {
	l.voter("a")
	n := l.leader(l.start("node", setup{}, "node"))
	if err := n.Barrier(0).Error(); err != nil {
		l.Fatal(err)
	}
	return n.guarded
}

func TestCheckQueued(t *testing.T) {
	mended(t, func(l *lab) {
		r := l.soleLeader()
		l.violates("is queued", func() { _ = r.Log.StoreLogs(entries(r.CurrentTerm()+1, r.LastIndex()+1, "of another leader")) })
		l.violates("is queued", func() { _ = r.Log.StoreLogs(entries(r.CurrentTerm(), r.LastIndex(), "counted already")) })
	})
}

func TestCheckNoPlaceholders(t *testing.T) {
	mended(t, func(l *lab) {
		r := l.soleLeader()
		for _, request := range []*raft.AppendEntriesRequest{{PrevLogEntry: 1}, {Entries: []*raft.Log{{Index: 1, Type: noEntry}}}} {
			request.Term = r.CurrentTerm()
			l.violates("placeholders", func() { _ = r.Transport.AppendEntries("a", "a", request, new(raft.AppendEntriesResponse)) })
		}
	})
}

func TestCheckContinues(t *testing.T) {
	mended(t, func(l *lab) {
		r := l.soleLeader()
		transport, term := r.sized(r.Transport), r.CurrentTerm()
		p, err := transport.AppendEntriesPipeline("a", "a")
		if err != nil {
			l.Fatal(err)
		}
		defer p.Close() //nolint:errcheck // it has no result that matters
		large := strings.Repeat("x", firstRequestBytes)
		p.(*sizedPipeline).budget = firstRequestBytes
		request := new(raft.AppendEntriesRequest)
		for _, send := range []func(){
			func() { _ = transport.AppendEntries("a", "a", request, new(raft.AppendEntriesResponse)) },
			func() { _, _ = p.AppendEntries(request, new(raft.AppendEntriesResponse)) },
		} {
			*request = raft.AppendEntriesRequest{Term: term, Entries: entries(term, 1, large, "cut off")}
			send()
			synctest.Wait() // until the peer has read it
			*request = raft.AppendEntriesRequest{Term: term, PrevLogEntry: 2, PrevLogTerm: term, Entries: entries(term, 3, "next")}
			l.violates("ended at 1", send)
		}
	})
}

func TestCheckInterrupts(t *testing.T) {
	mended(t, func(l *lab) {
		r := l.start("node", setup{}, "node", "a").guarded
		r.cancel() // noticeSilence would make the same check
		r.work.Wait()
		r.ctx = l.Context()
		if err := r.reload(func(c *raft.ReloadableConfig) { c.HeartbeatTimeout, c.ElectionTimeout = time.Hour, time.Hour }); err != nil {
			l.Fatal(err)
		}
		l.peer("a").append(raft.AppendEntriesRequest{Term: 2})
		time.Sleep(3 * time.Second) // Raft's timer is now set to an hour
		l.violates("heartbeat timer", func() { r.checkInterrupts(func() {}) })
	})
}

func TestCheckVoteSaved(t *testing.T) {
	mended(t, func(l *lab) {
		r, a := l.start("node", setup{mayVote: func() bool { return false }}, "node", "a").guarded, l.peer("a")
		var resp raft.RequestVoteResponse
		request := &raft.RequestVoteRequest{RPCHeader: a.header(), Term: 2, LastLogIndex: 1, LastLogTerm: 1}
		if err := a.RequestVote("node", "node", request, &resp); err != nil || resp.Granted {
			l.Fatalf("got %+v and error %v, want a refusal", resp, err)
		}
		answer := make(chan raft.RPCResponse, 1)
		answer <- raft.RPCResponse{Response: &raft.RequestVoteResponse{Term: 2, Granted: true}}
		l.violates("could not save", func() { r.report(diverted{raft.RPC{RespChan: make(chan raft.RPCResponse, 1)}, answer}) })
		l.violates("could not save", func() { r.sending(&raft.AppendEntriesRequest{Term: 2}) })
	})
}
