package node

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/node/internal/raftguard"
)

// Followers show a write as soon as it is acknowledged, even if no later entry carries the commit
// index.
func TestFollowersLearnOfALoneWrite(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes, leader := net.cluster(3), net.leader()
		for i := range 20 {
			time.Sleep(time.Second)
			value := fmt.Sprint(i)
			net.put(leader, "k", value)
			time.Sleep(2 * time.Millisecond)
			for _, n := range nodes {
				if got := n.Get([]byte("k")).Value.String(); got != value {
					t.Errorf("write %s: 2 ms later %s shows %q", value, n.ID(), got)
				}
			}
		}
	})
}

// Back-to-back writes carry the commit index themselves; only the last needs a broadcast.
func TestSequentialWritesCarryCommitIndex(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.cluster(3)
		leader := net.leader()
		time.Sleep(time.Second)
		const writes = 50
		for i := range writes {
			net.put(leader, "k", fmt.Sprint(i))
		}
		time.Sleep(2 * time.Millisecond)
		for _, n := range nodes {
			if got, want := n.Get([]byte("k")).Value.String(), fmt.Sprint(writes-1); got != want {
				t.Errorf("2 ms later %s shows %q, want %q", n.ID(), got, want)
			}
		}
	})
}

// Writes with short pauses are not a continuous load: followers show each of them without waiting
// for the next.
func TestFollowersLearnOfWritesWithShortPauses(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		// Without notices, a broadcast may overtake its entry, and is retried a millisecond later.
		net.wrap = func(l raft.LoopbackTransport) raft.Transport { return noticeLink{l, new(atomic.Int32)} }
		nodes, leader := net.cluster(3), net.leader()
		time.Sleep(time.Second)
		for i := range 20 {
			value := fmt.Sprint(i)
			net.put(leader, "k", value)
			time.Sleep(300 * time.Microsecond)
			for _, n := range nodes {
				if got := n.Get([]byte("k")).Value.String(); got != value {
					t.Errorf("write %s: 300 µs later %s shows %q", value, n.ID(), got)
				}
			}
		}
	})
}

// lateEntries is a transport that delays requests to n1 that have entries.
type lateEntries struct{ slowLink }

func (l lateEntries) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if id == "n1" && len(args.Entries) > 0 {
		time.Sleep(5 * time.Millisecond)
	}
	return l.slowLink.AppendEntries(id, target, args, resp)
}

// A follower that gets a commit index before it has the entry learns of the commit again soon after.
func TestCommitBroadcastIsRetried(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		net.wrap = func(l raft.LoopbackTransport) raft.Transport { return lateEntries{slowLink{l}} }
		late, leader := net.cluster(3)[1], net.leader()
		for i := range 20 {
			time.Sleep(time.Second)
			value := fmt.Sprint(i)
			net.put(leader, "k", value)
			time.Sleep(20 * time.Millisecond)
			if got := late.Get([]byte("k")).Value.String(); got != value {
				t.Errorf("write %s: 15 ms after it had the entry, %s shows %q", value, late.ID(), got)
			}
		}
	})
}

// noticeLink is a transport with notices. It counts the other requests without entries.
type noticeLink struct {
	raft.LoopbackTransport
	empty *atomic.Int32
}

func (l noticeLink) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if len(args.Entries) == 0 && !raftguard.IsHeartbeat(args) {
		l.empty.Add(1)
	}
	return l.LoopbackTransport.AppendEntries(id, target, args, resp)
}

func (l noticeLink) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	return &noticeLinkPipeline{link: l, id: id, target: target, answers: make(chan raft.AppendFuture, 16)}, nil
}

// noticeLinkPipeline delivers each request before it returns.
type noticeLinkPipeline struct {
	link    noticeLink
	id      raft.ServerID
	target  raft.ServerAddress
	answers chan raft.AppendFuture
}

type doneFuture struct {
	args *raft.AppendEntriesRequest
	resp *raft.AppendEntriesResponse
}

func (doneFuture) Error() error                            { return nil }
func (doneFuture) Start() time.Time                        { return time.Now() }
func (f doneFuture) Request() *raft.AppendEntriesRequest   { return f.args }
func (f doneFuture) Response() *raft.AppendEntriesResponse { return f.resp }

func (p *noticeLinkPipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if err := p.link.AppendEntries(p.id, p.target, args, resp); err != nil {
		return nil, err
	}
	time.Sleep(time.Millisecond) // so that all followers have an entry before it is committed
	p.answers <- doneFuture{args, resp}
	return doneFuture{args, resp}, nil
}

func (p *noticeLinkPipeline) Notify(args *raft.AppendEntriesRequest) bool {
	return p.link.LoopbackTransport.AppendEntries(p.id, p.target, args, new(raft.AppendEntriesResponse)) == nil
}

func (p *noticeLinkPipeline) Consumer() <-chan raft.AppendFuture { return p.answers }
func (*noticeLinkPipeline) Close() error                         { return nil }

// With notices, followers learn of commits without any other empty request.
func TestCommitsAreSentAsNotices(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		var empty atomic.Int32
		net.wrap = func(l raft.LoopbackTransport) raft.Transport { return noticeLink{l, &empty} }
		nodes, leader := net.cluster(3), net.leader()
		time.Sleep(time.Second)
		empty.Store(0)
		for i := range 10 {
			time.Sleep(time.Second)
			value := fmt.Sprint(i)
			net.put(leader, "k", value)
			time.Sleep(2 * time.Millisecond)
			for _, n := range nodes {
				if got := n.Get([]byte("k")).Value.String(); got != value {
					t.Errorf("write %s: 2 ms later %s shows %q", value, n.ID(), got)
				}
			}
		}
		if got := empty.Load(); got != 0 {
			t.Errorf("got %d requests without entries, want only notices", got)
		}
	})
}

// failingStore fails its writes of entries, after a delay, once failing is set.
type failingStore struct {
	Store
	failing *atomic.Bool
}

func (s failingStore) StoreLogs(logs []*raft.Log) error {
	if s.failing.Load() {
		time.Sleep(10 * time.Millisecond)
		return errors.New("input/output error")
	}
	return s.Store.StoreLogs(logs)
}

// An entry that the leader failed to store may be on only one disk, so no follower may apply it.
func TestLeaderWithFailedWriteAnnouncesNoCommit(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		net.wrap = func(l raft.LoopbackTransport) raft.Transport { return noticeLink{l, new(atomic.Int32)} }
		cfg, failing := net.config("n0"), new(atomic.Bool)
		cfg.Store, cfg.Bootstrap = failingStore{cfg.Store, failing}, true
		leader := net.start(cfg)
		follower := net.join(net.config("n1"))
		time.Sleep(time.Second)
		failing.Store(true)
		if _, err := leader.Propose(t.Context(), command.Write(command.Put([]byte("k"), []byte("v")))); !errors.Is(err, ErrUnknownOutcome) {
			t.Fatalf("got %v, want %v", err, ErrUnknownOutcome)
		}
		time.Sleep(20 * time.Millisecond)
		if follower.Get([]byte("k")).Found {
			t.Error("the follower has applied an entry that only it has stored")
		}
		_ = leader.Close() // it returns the store's error
		delete(net.nodes, leader.cfg.RaftAddr)
	})
}
