package guard

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// slowTerms is a store that is slow to save some terms.
type slowTerms struct {
	raft.StableStore
	takes map[uint64]time.Duration
}

func (s slowTerms) SetUint64(key []byte, value uint64) error {
	if string(key) == "CurrentTerm" {
		time.Sleep(s.takes[value])
	}
	return s.StableStore.SetUint64(key, value)
}

func slowly(takes map[uint64]time.Duration) func(raft.StableStore) raft.StableStore {
	return func(s raft.StableStore) raft.StableStore { return slowTerms{s, takes} }
}

// vote requests a vote in term, as the target of a leadership transfer does.
func (p peer) vote(term uint64) bool {
	p.Helper()
	request := &raft.RequestVoteRequest{RPCHeader: p.header(), Term: term, LastLogIndex: 100, LastLogTerm: term - 1, LeadershipTransfer: true}
	var resp raft.RequestVoteResponse
	if err := p.RequestVote("node", "node", request, &resp); err != nil {
		p.Fatal(err)
	}
	return resp.Granted
}

// A heartbeat brings a new term, and a vote request for a later term arrives meanwhile. The first
// term's leader could then commit entries that the second's does not have.
func TestHeartbeatOfSupersededTerm(t *testing.T) {
	fault(t, receiver, func(l *lab) bool {
		n := l.start(setup{stable: slowly(map[uint64]time.Duration{5: 200 * time.Millisecond})}, "a", "b")
		a, b := l.peer("a", nil), l.peer("b", nil)
		done := make(chan struct{})
		go func() {
			defer close(done)
			a.append(raft.AppendEntriesRequest{Term: 5})
		}()
		time.Sleep(10 * time.Millisecond)
		if !b.vote(6) {
			l.Fatal("the vote was refused")
		}
		<-done
		return n.CurrentTerm() != 6
	})
}

// slowWire delays the next heartbeat. hashicorp/raft calls its transport to decode addresses while it
// handles one.
type slowWire struct {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
	encode, decode *atomic.Pointer[func()]
}

func newSlowWire() slowWire {
	return slowWire{encode: new(atomic.Pointer[func()]), decode: new(atomic.Pointer[func()])}
}

func (s slowWire) wrap(t raft.Transport) raft.Transport {
	s.Transport, s.WithPreVote, s.WithClose = t, t.(raft.WithPreVote), t.(raft.WithClose)
	return s
}

func (s slowWire) EncodePeer(id raft.ServerID, addr raft.ServerAddress) []byte {
	if wait := s.encode.Swap(nil); wait != nil {
		(*wait)()
	}
	return s.Transport.EncodePeer(id, addr)
}

func (s slowWire) DecodePeer(b []byte) raft.ServerAddress {
	if wait := s.decode.Swap(nil); wait != nil {
		(*wait)()
	}
	return s.Transport.DecodePeer(b)
}

// An acknowledged heartbeat proves that its sender was still the leader when it was sent. So the node
// must not vote for another before it responds.
func TestVoteDuringHeartbeat(t *testing.T) {
	fault(t, receiver, func(l *lab) bool {
		wire := newSlowWire()
		l.start(setup{wire: wire.wrap}, "a", "b")
		a, b := l.peer("a", nil), l.peer("b", nil)
		a.append(raft.AppendEntriesRequest{Term: 5})
		wait := func() { time.Sleep(100 * time.Millisecond) }
		wire.decode.Store(&wait)
		acknowledged := make(chan time.Time, 1)
		go func() {
			a.append(raft.AppendEntriesRequest{Term: 5})
			acknowledged <- time.Now()
		}()
		time.Sleep(10 * time.Millisecond)
		if !b.vote(6) {
			l.Fatal("the vote was refused")
		}
		voted := time.Now()
		return voted.Before(<-acknowledged)
	})
}

// The node starts an election while it handles a heartbeat, and votes for itself. Only its StableStore
// reveals that.
func TestElectionDuringHeartbeat(t *testing.T) {
	fault(t, ways{"with StableStore": {guarded: true, stable: true}}, func(l *lab) bool {
		wire := newSlowWire()
		n := l.start(setup{
			wire:   wire.wrap,
			config: func(c *raft.Config) { c.PreVoteDisabled = true },
			stable: slowly(map[uint64]time.Duration{5: 300 * time.Millisecond, 6: 100 * time.Millisecond}),
		}, "a", "b")
		a := l.peer("a", nil)
		l.peer("b", nil)
		a.append(raft.AppendEntriesRequest{Term: 5})
		stands := make(chan struct{})
		wait := func() {
			for n.State() != raft.Candidate {
				time.Sleep(time.Millisecond)
			}
			time.Sleep(10 * time.Millisecond)
			close(stands)
		}
		wire.encode.Store(&wait)
		heartbeat := &raft.AppendEntriesRequest{RPCHeader: a.header(), Term: 5}
		_ = a.AppendEntries("node", "node", heartbeat, new(raft.AppendEntriesResponse)) // it times out
		<-stands
		time.Sleep(500 * time.Millisecond)
		voted, err := n.log.GetUint64([]byte("LastVoteTerm"))
		if err != nil || voted != 6 {
			l.Fatalf("it voted in term %d, %v", voted, err)
		}
		return n.CurrentTerm() < voted
	})
}
