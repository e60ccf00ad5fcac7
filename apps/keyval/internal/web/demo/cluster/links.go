package cluster

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/recording"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// links is the network of one set of nodes, from when they start together until they stop
// together.
type links struct {
	cluster *Cluster
	net     *memtransport.Network
	pace    pace
	left    atomic.Bool // the nodes have stopped, and their messages are no longer recorded
	late    atomic.Bool // vote requests are delayed

	mu     sync.Mutex
	cuts   []recording.Cut
	flying map[flight]bool // messages that were sent and did not arrive yet
}

type flight struct {
	call   uint64
	answer bool
}

func newLinks(c *Cluster, p pace) *links {
	l := &links{cluster: c, pace: p, flying: map[flight]bool{}}
	l.net = &memtransport.Network{Seed: uint64(c.record.Now() * 1000), Trace: l.trace}
	l.net.SetLink(memtransport.Any, memtransport.Any, p.link())
	return l
}

func (l *links) leave() { l.left.Store(true) }

// delayVotes delays a vote request for longer than any candidate waits before it asks again. A
// link has one latency for all messages, so it is slow from the moment a candidate may ask
// until it has asked.
func (l *links) delayVotes(e memtransport.Event) {
	before, _ := e.Response.(*raft.RequestPreVoteResponse)
	_, asks := e.Request.(*raft.RequestVoteRequest)
	switch {
	case before != nil && before.Granted && e.Fate == memtransport.Arrived:
		l.net.SetLink(e.To, e.From, memtransport.Link{Latency: l.pace.electionTimeout() * 5 / 2})
	case asks && !e.Answer && e.Fate == memtransport.Sent:
		l.net.SetLink(e.From, e.To, l.pace.link())
	}
}

// cut drops the messages in one direction, or delivers them again.
func (l *links) cut(from, to string, lost bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	there, back := recording.Cut{From: from, To: to}, recording.Cut{From: to, To: from}
	cuts := slices.DeleteFunc(slices.Clone(l.cuts), func(c recording.Cut) bool { return c == there })
	if lost {
		cuts = append(cuts, there)
		l.net.Cut(from, to)
	} else {
		l.net.Reconnect(from, to) // both ways
		if slices.Contains(cuts, back) {
			l.net.Cut(to, from)
		}
	}
	l.setCuts(cuts)
}

// setCuts stores and records the cuts. The caller holds mu.
func (l *links) setCuts(cuts []recording.Cut) {
	l.cuts = cuts
	l.cluster.record.Add(slices.Clone(cuts))
}

func (l *links) heal() {
	l.late.Store(false)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.net.Heal()
	l.setCuts(nil)
}

func (l *links) isCut(from, to string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Contains(l.cuts, recording.Cut{From: from, To: to})
}

var kinds = map[string]string{
	"Heartbeat": "heartbeat", "AppendEntries": "append", "RequestVote": "vote", "RequestPreVote": "prevote",
	"InstallSnapshot": "snapshot", "TimeoutNow": "transfer",
}

// trace receives the network's events for each message.
func (l *links) trace(e memtransport.Event) {
	kind := kinds[e.Kind()]
	unanswered := e.Answer && e.Response == nil // the receiver was down
	if kind == "" || unanswered || l.left.Load() {
		return
	}
	if l.late.Load() {
		l.delayVotes(e)
	}
	as := flight{e.Call, e.Answer}
	l.mu.Lock()
	flew := l.flying[as]
	sent := e.Fate == memtransport.Sent || e.Fate == memtransport.Held
	if sent {
		l.flying[as] = true
	} else {
		delete(l.flying, as)
	}
	l.mu.Unlock()
	switch lost := e.Fate == memtransport.Cut || e.Fate == memtransport.Dropped; {
	case lost && flew:
		l.cluster.record.Add(recording.Loss{Call: e.Call, Answer: e.Answer})
	case lost || sent:
		m := messageOf(e, kind)
		if m.Lost = lost; lost {
			m.Travels = milliseconds(l.pace.of(latency))
		}
		l.cluster.record.Add(m)
		if sent && m.Granted && kind != "prevote" {
			l.cluster.heardLeader(e.From)
		}
	}
	l.cluster.pollSoon()
}

func messageOf(e memtransport.Event, kind string) recording.Message {
	m := recording.Message{Call: e.Call, Answer: e.Answer, From: e.From, To: e.To, Kind: kind, Travels: milliseconds(e.Delay)}
	switch r := e.Request.(type) {
	case *raft.AppendEntriesRequest:
		m.Term = r.Term
		if n := len(r.Entries); n > 0 {
			m.First, m.Last = r.Entries[0].Index, r.Entries[n-1].Index
		}
	case *raft.RequestVoteRequest:
		m.Term = r.Term
	case *raft.RequestPreVoteRequest:
		if m.Term = r.Term; r.Term == 0 { // before an early election
			m.Kind = "poll"
		}
	case *raft.InstallSnapshotRequest:
		m.Term, m.Last = r.Term, r.LastLogIndex
	}
	switch r := e.Response.(type) {
	case *raft.AppendEntriesResponse:
		m.Granted = r != nil && r.Success
	case *raft.RequestVoteResponse:
		m.Granted = r != nil && r.Granted
	case *raft.RequestPreVoteResponse:
		m.Granted = r != nil && r.Granted
	case *raft.InstallSnapshotResponse:
		m.Granted = r != nil && r.Success
	}
	return m
}

// Cut drops the messages that from sends to to or, if lost is false, delivers them again.
func (c *Cluster) Cut(from, to string, lost bool) error {
	defer c.change()()
	for _, id := range []string{from, to} {
		if _, err := c.machine(id); err != nil {
			return err
		}
	}
	if from == to {
		return errors.New("a link needs two different nodes")
	}
	c.network().cut(from, to, lost)
	return nil
}

// CutOff partitions the given nodes from the others or, if lost is false, reconnects them.
func (c *Cluster) CutOff(ids []string, lost bool) error {
	defer c.change()()
	for _, id := range ids {
		if _, err := c.machine(id); err != nil {
			return err
		}
	}
	for _, m := range c.all() {
		if slices.Contains(ids, m.id) {
			continue
		}
		for _, id := range ids {
			c.network().cut(id, m.id, lost)
			c.network().cut(m.id, id, lost)
		}
	}
	return nil
}

// DelayVotes delays vote requests long enough for other nodes to become candidates too or, if
// late is false, restores their normal latency.
func (c *Cluster) DelayVotes(late bool) {
	l := c.network()
	l.late.Store(late)
	l.net.SetLink(memtransport.Any, memtransport.Any, l.pace.link())
}
