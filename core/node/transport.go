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
	"github.com/forkbikash/keyval/core/internal/raftguard"
)

// memberTransport is a node's transport, with what the node knows of the members: it finds
// those that have moved, and notes who answers and when each request left that was
// acknowledged. It has the optional interfaces that the transport has.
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

// AppendEntries notes acknowledgements. Heartbeats go through it too, several in
// each heartbeat timeout, so the pipeline need not note any.
func (t memberTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	sent := time.Now()
	target = t.node.at(id, target)
	err := t.Transport.AppendEntries(id, target, args, resp)
	t.node.heard(id, target, err)
	t.node.requests.noteAnswer(id, err)
	if err == nil && resp.Success {
		t.node.contacts.note(id, sent, args, resp.LastLog)
		if raftguard.IsHeartbeat(args) {
			t.node.requests.noteHeartbeat(id, sent)
		}
		t.node.proveLeadership(args.Term)
		t.node.tellStored(id, args)
	}
	return err
}

// AppendEntriesPipeline implements raft.Transport.
func (t memberTransport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.Transport.AppendEntriesPipeline(id, t.node.at(id, target))
	if err != nil {
		return nil, err
	}
	return t.node.tellStoredOf(id, p), nil
}

// InstallSnapshot implements raft.Transport.
func (t memberTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	err := t.Transport.InstallSnapshot(id, t.node.at(id, target), args, resp, data)
	t.node.requests.noteAnswer(id, err)
	return err
}

// RequestVote implements raft.Transport.
func (t memberTransport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	target = t.node.at(id, target)
	err := t.Transport.RequestVote(id, target, args, resp)
	t.node.heard(id, target, err)
	t.node.requests.noteAnswer(id, err)
	return err
}

// RequestPreVote implements raft.WithPreVote.
func (t preVoteTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	target = t.node.at(id, target)
	return t.node.raft.AskPreVote(id, resp, func() error {
		err := t.votes.RequestPreVote(id, target, args, resp)
		t.node.heard(id, target, err)
		t.node.requests.noteAnswer(id, err)
		return err
	})
}

// TimeoutNow gives up the leader lease: from now on another may be elected at any time.
func (t memberTransport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	t.node.handedOver.Store(t.node.Term())
	return t.Transport.TimeoutNow(id, t.node.at(id, target), args, resp)
}

// Close implements raft.WithClose.
func (t memberTransport) Close() error {
	if c, ok := t.Transport.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}

// contact is what the last acknowledged AppendEntries tells of a peer.
type contact struct {
	sent      time.Time // when the request that was acknowledged left
	lastIndex uint64    // the peer's last log index when it answered
	matched   bool      // its log was once compared with the leader's, and agreed
}

// contacts remembers, for each peer, the newest request that it acknowledged in
// the newest term: those of an earlier term say nothing of this one. The time is
// that of sending: an acknowledgement proves nothing later than that.
type contacts struct {
	mu   sync.Mutex
	term uint64
	m    map[raft.ServerID]contact

	followed atomic.Pointer[following]
	news     await.Signal // when followed has changed
}

// following is the proof that a node led: a quorum of voters, itself among them,
// acknowledged requests of term that it sent no earlier than at. So at that time
// no later term had a leader.
type following struct {
	term uint64
	at   time.Time
}

// note remembers that id acknowledged args. A heartbeat compares no logs: only a
// request that replicates does.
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

// prove looks whether what was noted proves that self led in term more lately
// than is known.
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
	if known := c.led(); term < known.term || !at.After(known.at) {
		return
	}
	c.followed.Store(&following{term, at})
	c.news.Send()
}

// led is when a quorum last followed this node, as far as is known.
func (c *contacts) led() following {
	if f := c.followed.Load(); f != nil {
		return *f
	}
	return following{}
}

// othersNeeded is how many voters beside self make a quorum with it.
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

// forget drops what is known of a peer: another is about to have its id.
func (c *contacts) forget(id raft.ServerID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.m, id)
}

// requests tells how those of Raft fare that this node sends, by the member that they are for.
type requests struct {
	mu sync.Mutex
	m  map[raft.ServerID]fared
}

type fared struct {
	failed    uint64        // since the node started
	roundTrip time.Duration // of the last heartbeat, for which nobody waits for a disk
}

func (r *requests) note(id raft.ServerID, change func(*fared)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.m == nil {
		r.m = make(map[raft.ServerID]fared)
	}
	f := r.m[id]
	change(&f)
	r.m[id] = f
}

func (r *requests) of(id raft.ServerID) fared {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.m[id]
}

// noteAnswer is called when a request to id is over.
func (r *requests) noteAnswer(id raft.ServerID, err error) {
	if err != nil {
		r.note(id, func(f *fared) { f.failed++ })
	}
}

// noteHeartbeat is called when id has answered one that was sent at that time.
func (r *requests) noteHeartbeat(id raft.ServerID, sent time.Time) {
	took := time.Since(sent)
	r.note(id, func(f *fared) { f.roundTrip = took })
}

// silenceReminder is how often a member is spoken of that goes on to be silent.
const silenceReminder = 10 * time.Minute

// silences are the members that do not answer this node. hashicorp/raft logs each
// attempt; here one line says that a member is gone, and one that it is back.
type silences struct {
	mu sync.Mutex
	m  map[raft.ServerID]silence
}

type silence struct {
	since time.Time
	told  time.Time // zero until somebody was
}

func (s *silences) has(id raft.ServerID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, silent := s.m[id]
	return silent
}

// heard notes that id answered, or why it did not.
func (n *Node) heard(id raft.ServerID, target raft.ServerAddress, err error) {
	if n.ctx.Err() != nil {
		return
	}
	s, now := &n.silences, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	last, silent := s.m[id]
	log := n.log.With("member", string(id), "raft_addr", string(target))
	if err == nil {
		if delete(s.m, id); !last.told.IsZero() {
			log.Info("a member answers again", "after", now.Sub(last.since).Round(time.Second))
		}
		return
	}
	if !silent {
		last.since = now
	}
	switch {
	case last.told.IsZero() && now.Sub(last.since) >= n.cfg.Timing.HeartbeatTimeout:
		log.Warn("a member does not answer", "error", err)
		last.told = now
	case !last.told.IsZero() && now.Sub(last.told) >= silenceReminder:
		log.Warn("a member still does not answer", "after", now.Sub(last.since).Round(time.Second), "error", err)
		last.told = now
	}
	if s.m == nil {
		s.m = make(map[raft.ServerID]silence)
	}
	s.m[id] = last
}

// moved are members that are elsewhere than the cluster has recorded. Where all of them
// have new addresses at once, nobody could be elected to record these. A connection is
// for one node by its id, so that a wrong address reaches nobody.
type moved struct {
	mu sync.Mutex
	to map[raft.ServerID]relocation
}

type relocation struct{ from, to raft.ServerAddress }

// Locate tells the node where a member is now, as that says itself. It counts while the
// member does not answer where it was, since it could be a copy, and until the cluster
// records another address for it.
func (n *Node) Locate(id, raftAddr string) {
	for _, s := range n.servers() {
		if string(s.ID) != id || s.ID == n.raftID() || string(s.Address) == raftAddr || !n.silences.has(s.ID) {
			continue
		}
		m := relocation{s.Address, raft.ServerAddress(raftAddr)}
		n.moved.mu.Lock()
		known := n.moved.to[s.ID] == m
		if n.moved.to == nil {
			n.moved.to = make(map[raft.ServerID]relocation)
		}
		n.moved.to[s.ID] = m
		n.moved.mu.Unlock()
		if !known {
			n.log.Info("a member has another address", "member", id, "was", s.Address, "raft_addr", raftAddr)
		}
	}
}

// at is where a member is that Raft looks for at target.
func (n *Node) at(id raft.ServerID, target raft.ServerAddress) raft.ServerAddress {
	n.moved.mu.Lock()
	defer n.moved.mu.Unlock()
	if m := n.moved.to[id]; m.from == target && m.to != "" {
		return m.to
	}
	return target
}

// Reach asks another member, at the Raft address that this node knows it by, whether it is there.
// The question is of no term, so nothing but the answer comes of it. It takes as long as the
// transport allows.
func (n *Node) Reach(id string) error {
	for _, s := range n.servers() {
		if string(s.ID) != id {
			continue
		}
		header := n.raft.Header()
		return n.cfg.Transport.AppendEntries(s.ID, n.at(s.ID, s.Address), &raft.AppendEntriesRequest{
			RPCHeader: header, Leader: header.Addr, //nolint:staticcheck // deprecated, and still sent
		}, new(raft.AppendEntriesResponse))
	}
	return fmt.Errorf("no member has the id %s", id)
}
