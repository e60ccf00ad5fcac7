package node

import (
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/await"
	"github.com/forkbikash/keyval/core/internal/peers"
	"github.com/forkbikash/keyval/core/internal/raftguard"
)

// memberTransport wraps a node's transport. It redirects requests to members that have moved, stamps
// them with the time, and records who responds and when each acknowledged request was sent. It
// preserves the transport's optional interfaces.
type memberTransport struct {
	raft.Transport
	node *Node
}

type preVoteTransport struct {
	memberTransport
	votes raft.WithPreVote
}

func (n *Node) memberTransport(t raft.Transport) raft.Transport {
	m := memberTransport{t, n}
	if votes, ok := t.(raft.WithPreVote); ok {
		return preVoteTransport{m, votes}
	}
	return m
}

// AppendEntries records acknowledgements. Several heartbeats per heartbeat timeout also go through
// it, so the pipeline need not record any.
func (t memberTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if !raftguard.IsHeartbeat(args) || !t.node.silences.has(id) {
		return t.appendEntries(id, target, args, resp)
	}
	// After a failed heartbeat, Raft pauses for half a heartbeat timeout, for which a member that has
	// just restarted would wait. So a silent member is tried at the usual interval for a while.
	timeout := t.node.cfg.Timing.HeartbeatTimeout
	for began := time.Now(); ; {
		returned := t.node.silences.returned.Next()
		err := t.appendEntries(id, target, args, resp)
		if err == nil || time.Since(began) > 5*timeout || !await.SleepOrWake(t.node.ctx, timeout/10, returned) || !t.node.mayDelay(id, args.Term) {
			return err
		}
	}
}

func (t memberTransport) appendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	sent := time.Now()
	target = t.node.peers.AddressOf(id, target)
	t.node.raft.Stamp(id, args)
	t.node.catchUps.noteRequest(id, args)
	err := t.Transport.AppendEntries(id, target, args, resp)
	if err == nil && raftguard.IsHeartbeat(args) {
		t.node.raft.NoteReport(id, sent, resp.RPCHeader)
	}
	t.node.noteReachability(id, target, err)
	if err == nil && resp.Success {
		t.node.contacts.note(id, sent, args, resp.LastLog)
		t.node.noteAccepted(id, args, sent)
		t.node.proveLeadership(args.Term)
		t.node.reportStored(id, args)
	}
	if err != nil && !raftguard.IsHeartbeat(args) && awaitsReturn() {
		t.node.awaitReturn(id, args.Term)
	}
	return err
}

// awaitReturn delays the failure of a request to a silent member until that member answers a
// heartbeat, and to a member whose disk hangs until its write returns. hashicorp/raft doubles its
// pause after each failure, up to ten seconds (replicateTo in its replication.go), so a member that
// returns would wait that long for its entries.
func (n *Node) awaitReturn(id raft.ServerID, term uint64) {
	n.delayRetry(id, term, func() bool {
		disk, _ := n.raft.DiskOf(id)
		return n.silences.has(id) || disk.Pending >= overtakenAfter
	})
}

// delayRetry waits while wait returns true, and mayDelay does.
func (n *Node) delayRetry(id raft.ServerID, term uint64, wait func() bool) {
	for {
		returned := n.silences.returned.Next()
		if !wait() || !n.mayDelay(id, term) || !await.SleepOrWake(n.ctx, n.cfg.Timing.HeartbeatTimeout/20, returned) {
			return
		}
	}
}

// mayDelay reports whether a request to id may be held up. That must not delay a leadership transfer, or
// anything after the term or the membership has ended.
func (n *Node) mayDelay(id raft.ServerID, term uint64) bool {
	return n.raft.State() == raft.Leader && n.Term() == term && len(n.handingOver) == 0 &&
		slices.ContainsFunc(n.servers(), func(s raft.Server) bool { return s.ID == id })
}

// AppendEntriesPipeline implements raft.Transport.
func (t memberTransport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.Transport.AppendEntriesPipeline(id, t.node.peers.AddressOf(id, target))
	if err != nil {
		return nil, err
	}
	return t.node.pipelines.add(t.node.Term(), memberPipeline{t.node.observePipeline(id, t.node.notifiers.add(id, p)), t.node, id}), nil
}

// pipelines holds the open pipelines, with their terms. Raft closes one only after its last request is sent, which on
// a thin link can be minutes after leadership has ended.
type pipelines struct{ open sync.Map }

type openPipeline struct {
	raft.AppendPipeline
	close func() error
}

// Close implements raft.AppendPipeline.
func (p *openPipeline) Close() error { return p.close() }

func (all *pipelines) add(term uint64, inner raft.AppendPipeline) raft.AppendPipeline {
	p := &openPipeline{AppendPipeline: inner}
	p.close = sync.OnceValue(func() error {
		all.open.Delete(p)
		return inner.Close()
	})
	all.open.Store(p, term)
	return p
}

// closePipelines is called when leadership has ended. It closes the pipelines that Raft has not
// closed a heartbeat timeout later, unless they serve a new term.
func (n *Node) closePipelines() {
	if !await.Sleep(n.ctx, n.cfg.Timing.HeartbeatTimeout) {
		return
	}
	n.pipelines.open.Range(func(p, term any) bool {
		if term != n.Term() || n.raft.State() != raft.Leader {
			_ = p.(*openPipeline).Close() // Raft reports the failed request
		}
		return true
	})
}

// memberPipeline tells a follower when each request was sent, and notes large requests.
type memberPipeline struct {
	raft.AppendPipeline
	node *Node
	id   raft.ServerID
}

// AppendEntries implements raft.AppendPipeline.
func (p memberPipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.node.raft.Stamp(p.id, args)
	p.node.catchUps.noteRequest(p.id, args)
	p.node.peers.Count(p.id, peers.Traffic{Sent: payloadBytes(args)})
	return p.AppendPipeline.AppendEntries(args, resp)
}

// SetHeartbeatHandler implements raft.Transport.
func (t memberTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	if handle != nil {
		report := t.node.raft.Reporting(handle)
		handle = func(rpc raft.RPC) {
			t.node.heard.note(rpc.Command)
			report(rpc)
		}
	}
	t.Transport.SetHeartbeatHandler(handle)
}

// InstallSnapshot implements raft.Transport. Calls that send the same snapshot to the same member
// share one transfer: when a member is replaced under its id, Raft's replication to the former one
// makes a last request beside the new one.
func (t memberTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	target = t.node.peers.AddressOf(id, target)
	key := fmt.Sprintf("%q %q %d %d", id, target, args.Term, args.LastLogIndex)
	answer, err, _ := t.node.catchUps.transfers.Do(key, func() (any, error) {
		var answer raft.InstallSnapshotResponse
		err := t.node.catchUps.sendSnapshot(id, args, neededSnapshot{data, t.node, args}, func(data io.Reader) (installed bool, err error) {
			err = t.Transport.InstallSnapshot(id, target, args, &answer, data)
			if err != nil {
				t.node.peers.Count(id, peers.Traffic{Failed: 1})
			} else {
				t.node.peers.Count(id, peers.Traffic{Sent: payloadBytes(args)})
			}
			return err == nil && answer.Success, err
		})
		return answer, err
	})
	*resp = answer.(raft.InstallSnapshotResponse)
	retry := t.node.catchUps.of(args.Term, id).retry
	t.node.delayRetry(id, args.Term, func() bool { return time.Now().Before(retry) })
	return err
}

// RequestVote implements raft.Transport.
func (t memberTransport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	sent := time.Now()
	target = t.node.peers.AddressOf(id, target)
	err := t.Transport.RequestVote(id, target, args, resp)
	if err == nil {
		t.node.raft.NoteReport(id, sent, resp.RPCHeader)
	}
	t.node.noteReachability(id, target, err)
	return err
}

// RequestPreVote implements raft.WithPreVote.
func (t preVoteTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	target = t.node.peers.AddressOf(id, target)
	return t.node.raft.AskPreVote(id, resp, func() error {
		err := t.votes.RequestPreVote(id, target, args, resp)
		t.node.noteReachability(id, target, err)
		return err
	})
}

// TimeoutNow gives up the leader lease: from now on another may be elected at any time.
func (t memberTransport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	t.node.handedOver.Store(t.node.Term())
	return t.Transport.TimeoutNow(id, t.node.peers.AddressOf(id, target), args, resp)
}

// Close implements raft.WithClose. A halted node keeps its transport, to refuse requests.
func (t memberTransport) Close() error {
	if t.node.halted.Load() != nil {
		return nil
	}
	return closeTransport(t.Transport)
}

// contact describes a peer's last acknowledged AppendEntries.
type contact struct {
	sent      time.Time // when the acknowledged request was sent
	lastIndex uint64    // the peer's last log index when it answered
	matched   bool      // its log was once compared with the leader's, and agreed
}

// contacts remembers the newest request that each peer acknowledged in the newest term;
// acknowledgements from earlier terms prove nothing about it. It records the time of sending,
// because an acknowledgement proves nothing about any later time.
type contacts struct {
	mu   sync.Mutex
	term uint64
	m    map[raft.ServerID]contact

	confirmed atomic.Pointer[quorumAck]
	changed   await.Signal // signals a change of confirmed
}

// quorumAck proves that a node was the leader: a quorum of voters, including the node, acknowledged
// requests of term that it sent no earlier than at. No later term had a leader at that time.
type quorumAck struct {
	term uint64
	at   time.Time
}

// note records that id acknowledged args. Only a replication request compares logs; a heartbeat
// does not.
func (c *contacts) note(id raft.ServerID, sent time.Time, args *raft.AppendEntriesRequest, lastIndex uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if args.Term < c.term {
		return
	}
	if args.Term > c.term || c.m == nil {
		c.term, c.m = args.Term, make(map[raft.ServerID]contact)
	}
	last := c.m[id]
	last.matched = last.matched || !raftguard.IsHeartbeat(args)
	if sent.After(last.sent) {
		last.sent, last.lastIndex = sent, lastIndex
	}
	c.m[id] = last
}

// prove updates confirmed if the recorded acknowledgements give more recent proof that self leads
// in term.
func (c *contacts) prove(term uint64, self raft.ServerID, servers []raft.Server) {
	c.mu.Lock()
	defer c.mu.Unlock()
	needed, sent := othersNeeded(self, servers), []time.Time(nil)
	for _, s := range servers {
		if last, ok := c.m[s.ID]; ok && s.Suffrage == raft.Voter && s.ID != self {
			sent = append(sent, last.sent)
		}
	}
	if c.term != term || needed == 0 || len(sent) < needed {
		return
	}
	slices.SortFunc(sent, func(a, b time.Time) int { return b.Compare(a) })
	at := sent[needed-1]
	if known := c.lastQuorum(); term < known.term || !at.After(known.at) {
		return
	}
	c.confirmed.Store(&quorumAck{term, at})
	c.changed.Send()
}

// lastQuorum returns the latest proof that a quorum followed this node.
func (c *contacts) lastQuorum() quorumAck {
	if f := c.confirmed.Load(); f != nil {
		return *f
	}
	return quorumAck{}
}

// othersNeeded returns how many other voters self needs for a quorum.
func othersNeeded(self raft.ServerID, servers []raft.Server) int {
	voters, own := 0, 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if s.ID == self {
			own = 1
		}
	}
	return voters/2 + 1 - own
}

func (c *contacts) last(id raft.ServerID) contact {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.m[id]
}

// forget drops the contact of a peer whose id another node is about to take.
func (c *contacts) forget(id raft.ServerID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.m, id)
}

// silenceReminder is how often a member that stays silent is logged again.
const silenceReminder = 10 * time.Minute

// silences tracks the members that do not respond to this node. hashicorp/raft logs every attempt;
// the node logs one line when a member stops responding and one when it is back.
type silences struct {
	returned await.Signal // signals that a silent member has responded, or has sent a probe

	mu sync.Mutex
	m  map[raft.ServerID]silence
}

type silence struct {
	since  time.Time
	logged time.Time // zero until the silence is logged
}

func (s *silences) has(id raft.ServerID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, silent := s.m[id]
	return silent
}

// noteReachability records that id responded, or why it did not.
func (n *Node) noteReachability(id raft.ServerID, target raft.ServerAddress, err error) {
	if err != nil {
		n.peers.Count(id, peers.Traffic{Failed: 1})
	}
	if n.ctx.Err() != nil {
		return
	}
	n.witnessAnswer(id, err)
	s, now := &n.silences, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	last, silent := s.m[id]
	if err == nil && !silent {
		return
	}
	log := n.log.With("member", string(id), "raft_addr", string(target))
	if err == nil {
		s.returned.Send()
		if delete(s.m, id); !last.logged.IsZero() {
			log.Info("a member is responding again", "after", now.Sub(last.since).Round(time.Second))
		}
		return
	}
	if !silent {
		last.since = now
	}
	switch {
	case last.logged.IsZero() && now.Sub(last.since) >= n.cfg.Timing.HeartbeatTimeout:
		log.Warn("a member does not answer", "error", err)
		last.logged = now
	case !last.logged.IsZero() && now.Sub(last.logged) >= silenceReminder:
		log.Warn("a member still does not answer", "after", now.Sub(last.since).Round(time.Second), "error", err)
		last.logged = now
	}
	if s.m == nil {
		s.m = make(map[raft.ServerID]silence)
	}
	s.m[id] = last
}

// probeVoters tells the leader that this node has started, so that it need not wait for its next attempt.
func (n *Node) probeVoters() {
	for _, s := range n.servers() {
		if s.Suffrage == raft.Voter && s.ID != n.raftID() {
			n.wg.Go(func() { _ = n.Reach(string(s.ID)) }) // the leader keeps trying in any case
		}
	}
}

// noteReceived is called for each request from another node.
func (n *Node) noteReceived(request any) {
	if from, ok := request.(raft.WithRPCHeader); ok && payloadBytes(request) > 0 {
		n.peers.Count(raft.ServerID(from.GetRPCHeader().ID), peers.Traffic{Received: payloadBytes(request)})
	}
	n.heard.note(request)
	if r, ok := request.(*raft.AppendEntriesRequest); ok && r.Term == 0 && n.silences.has(raft.ServerID(r.ID)) {
		n.silences.returned.Send()
	}
}

// Reach probes another member at its known Raft address. The probe has no term, so Raft ignores it.
// It takes as long as the transport allows.
func (n *Node) Reach(id string) error {
	for _, s := range n.servers() {
		if string(s.ID) != id {
			continue
		}
		header := n.raft.Header()
		return n.cfg.Transport.AppendEntries(s.ID, n.peers.AddressOf(s.ID, s.Address), &raft.AppendEntriesRequest{
			RPCHeader: header, Leader: header.Addr, //nolint:staticcheck // deprecated, and still sent
		}, new(raft.AppendEntriesResponse))
	}
	return fmt.Errorf("no member has the id %s", id)
}
