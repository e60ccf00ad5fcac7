package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// Consistency is what a read promises.
type Consistency int

const (
	// ReadStale shows a past state of the node that is asked, at once.
	ReadStale Consistency = iota
	// ReadLeader shows the leader's state, as long as its lease holds: no other can
	// have been elected, if the nodes' clocks run alike and their heartbeat timeouts
	// are the same. It costs no message.
	ReadLeader
	// ReadLinearizable shows every write that was acknowledged before the read
	// began, and all that an earlier linearizable read has shown. Any node serves
	// it, for a round trip between the leader and a quorum that waiting reads share.
	ReadLinearizable
	// ReadStrong is linearizable by taking a place in the log, as a write does.
	ReadStrong
)

var consistencyNames = [...]string{ReadStale: "stale", ReadLeader: "leader", ReadLinearizable: "linearizable", ReadStrong: "strong"}

func (c Consistency) String() string {
	if c < 0 || int(c) >= len(consistencyNames) {
		return fmt.Sprintf("Consistency(%d)", int(c))
	}
	return consistencyNames[c]
}

// ParseConsistency reads what [Consistency.String] writes.
func ParseConsistency(s string) (Consistency, error) {
	for c, name := range consistencyNames {
		if s == name {
			return Consistency(c), nil
		}
	}
	return 0, fmt.Errorf("consistency %q is unknown: stale, leader, linearizable and strong are known", s)
}

// ReadOptions say what a read must see. The zero value takes the state as it is.
type ReadOptions struct {
	Consistency Consistency

	// MaxStale bounds the age of what [ReadStale] shows; 0 for any age. Other levels
	// show nothing old.
	MaxStale time.Duration

	// MinRevision is waited for.
	MinRevision uint64

	// AskLeader returns what [Node.ReadIndex] returns at leader. A follower needs it
	// for [ReadLinearizable]; without it the error is a *[NotLeaderError].
	AskLeader func(ctx context.Context, leader Peer) (index uint64, err error)
}

// UnknownAge is the age of a state of which nobody has told how old it is.
const UnknownAge time.Duration = -1

// ReadBarrier returns once this node's state may be read as o asks; whatever is
// read from it afterwards keeps the promise. For [ReadStale] it returns how long
// ago the state was complete, or [UnknownAge], and 0 for the others.
//
// Only the leader serves [ReadLeader] and [ReadStrong]: elsewhere the error is a
// *[NotLeaderError] or [ErrNoLeader]. [ErrNotCaughtUp], [ErrTooStale] and
// [ErrRevisionNotReached] say that this node cannot serve the read now. When ctx
// ends first the error wraps its own.
func (n *Node) ReadBarrier(ctx context.Context, o ReadOptions) (age time.Duration, err error) {
	if o.MinRevision > 0 {
		if err := n.awaitRevision(ctx, o.MinRevision); err != nil {
			return 0, err
		}
	}
	switch o.Consistency {
	case ReadStale:
		return n.readStale(ctx, o.MaxStale)
	case ReadLeader:
		if n.leased() {
			return 0, nil
		}
		err = n.readLinearizable(ctx, nil)
	case ReadLinearizable:
		err = n.readLinearizable(ctx, o.AskLeader)
	case ReadStrong:
		_, err = n.Propose(ctx, command.Noop())
	default:
		err = fmt.Errorf("%v is unknown", o.Consistency)
	}
	return 0, err
}

func (n *Node) readStale(ctx context.Context, most time.Duration) (time.Duration, error) {
	if !n.CaughtUp() {
		return 0, ErrNotCaughtUp
	}
	age, known := n.age()
	if most > 0 && (!known || age > most) {
		// A leader can find out at once.
		if _, err := n.ReadIndex(ctx); err == nil {
			age, known = n.age()
		}
		switch {
		case !known:
			return 0, fmt.Errorf("%w: it has not heard from a leader yet", ErrTooStale)
		case age > most:
			return 0, fmt.Errorf("%w: it is %v old", ErrTooStale, age.Round(time.Millisecond))
		}
	}
	if err := n.checkLed(age, known); err != nil {
		return 0, err
	}
	if !known {
		return UnknownAge, nil
	}
	return age, nil
}

func (n *Node) readLinearizable(ctx context.Context, ask func(context.Context, Peer) (uint64, error)) error {
	index, err := n.ReadIndex(ctx)
	var elsewhere *NotLeaderError
	if errors.As(err, &elsewhere) && ask != nil {
		index, err = n.asked.join(ctx, func(ctx context.Context) (uint64, error) {
			leader, ok := n.Leader()
			if !ok {
				return 0, ErrNoLeader
			}
			return ask(ctx, leader)
		})
	}
	if err != nil {
		return err
	}
	return n.awaitState(ctx, func(s *fsm.State) bool {
		applied, _ := s.Index()
		return applied >= index
	})
}

// ReadIndex returns a read index (Raft thesis, section 6.4): an index that was committed
// when it was called, or later, once a quorum of voters has confirmed since then that this
// node leads. A state that has applied it shows every write that was acknowledged before
// the call. Elsewhere than at the leader the error is a *[NotLeaderError] or [ErrNoLeader].
func (n *Node) ReadIndex(ctx context.Context) (uint64, error) {
	if n.raft.State() != raft.Leader {
		return 0, n.notLeader(ctx)
	}
	return n.confirmed.join(ctx, n.confirm)
}

// ReadIndexFor is [Node.ReadIndex] for a follower that was in term after its read had
// begun. Where the two are a quorum they need nobody else: neither of them has voted in a
// later term, so none has had a leader.
func (n *Node) ReadIndexFor(ctx context.Context, follower string, term uint64) (uint64, error) {
	if _, err := n.awaitOwnCommand(ctx); err != nil {
		return 0, err
	}
	applied, _ := n.state().Index()
	index, servers := n.visible(n.raft.CommitIndex(), applied), n.servers()
	voter := slices.ContainsFunc(servers, func(s raft.Server) bool {
		return string(s.ID) == follower && s.Suffrage == raft.Voter && s.ID != n.raftID()
	})
	if voter && othersNeeded(n.raftID(), servers) == 1 && n.raft.State() == raft.Leader && n.Term() == term {
		return index, nil
	}
	return n.ReadIndex(ctx)
}

// confirm is a round of ReadIndex. hashicorp/raft's VerifyLeader serves only to
// have heartbeats sent: it counts the answers to requests that left before it was
// called, which may be old after a pause of the process, and those of nonvoters
// (heartbeat in its replication.go).
func (n *Node) confirm(ctx context.Context) (uint64, error) {
	term, err := n.awaitOwnCommand(ctx)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	applied, _ := n.state().Index()
	index := n.visible(n.raft.CommitIndex(), applied)
	if n.leadsAlone() {
		return index, nil
	}
	n.raft.VerifyLeader()
	for {
		news := n.contacts.news.Next()
		if f := n.contacts.led(); f.term == term && f.at.After(began) {
			return index, nil
		}
		if n.raft.State() != raft.Leader || n.Term() != term {
			return 0, n.notLeader(ctx)
		}
		if err := n.look(ctx, news); err != nil {
			return 0, err
		}
	}
}

// awaitOwnCommand waits until a command of the term that this node leads is
// applied here, and with it all that earlier leaders had committed (Raft thesis,
// section 6.4). It returns the term.
func (n *Node) awaitOwnCommand(ctx context.Context) (uint64, error) {
	for {
		news := n.replica.news.Next()
		term := n.Term()
		if n.raft.State() != raft.Leader {
			return 0, n.notLeader(ctx)
		}
		if hasOwnCommand(n.state(), term) {
			return term, nil
		}
		if err := n.look(ctx, news); err != nil {
			return 0, err
		}
	}
}

// look waits for news, and not for long: leadership ends without any.
func (n *Node) look(ctx context.Context, news <-chan struct{}) error {
	t := time.NewTimer(n.cfg.Timing.HeartbeatTimeout / 10)
	defer t.Stop()
	select {
	case <-news:
	case <-t.C:
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// leased says whether this node has a leader lease, and so leads for sure: a quorum
// followed it so lately that none of them can have helped to elect another.
func (n *Node) leased() bool {
	term, f := n.Term(), n.contacts.led()
	return f.term == term && n.raft.State() == raft.Leader && time.Since(f.at) < n.cfg.Timing.lease() &&
		n.handedOver.Load() != term
}

func (n *Node) leadsAlone() bool {
	return n.raft.State() == raft.Leader && othersNeeded(n.raftID(), n.servers()) == 0
}

// proveLeadership is told that a request of term was acknowledged. What a leader
// shows before it has applied a command of its own may lack what others committed.
func (n *Node) proveLeadership(term uint64) {
	if hasOwnCommand(n.state(), term) {
		n.contacts.prove(term, n.raftID(), n.servers())
	}
}

func (n *Node) awaitRevision(ctx context.Context, revision uint64) error {
	err := n.awaitState(ctx, func(s *fsm.State) bool { return s.Revision() >= revision })
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w: it is at %d, not yet at %d", ErrRevisionNotReached, n.state().Revision(), revision)
	}
	return err
}

// awaitState waits until ready holds of the state.
func (n *Node) awaitState(ctx context.Context, ready func(*fsm.State) bool) error {
	for !ready(n.state()) {
		news := n.replica.news.Next()
		if ready(n.state()) {
			break
		}
		select {
		case <-news:
		case <-ctx.Done():
			return ctx.Err()
		case <-n.ctx.Done():
			return ErrClosed
		}
	}
	return nil
}

// rounds shares one answer among all who ask for something that must be newer
// than their question: who asks while a round is under way waits for the next.
type rounds struct {
	mu    sync.Mutex
	next  *round        // gathers those who ask now; nil while nobody does
	begin chan struct{} // holds a value when next is there
	ended <-chan struct{}
}

type round struct {
	ask   askIndex // of who came first
	done  chan struct{}
	index uint64
	err   error
}

// askIndex finds the index that a linearizable read must see.
type askIndex func(context.Context) (uint64, error)

// newRounds returns rounds that are held until ctx ends. Its run must be called.
func newRounds(ctx context.Context) *rounds {
	return &rounds{begin: make(chan struct{}, 1), ended: ctx.Done()}
}

// join returns what ask answers, in a round that begins after the call.
func (r *rounds) join(ctx context.Context, ask askIndex) (uint64, error) {
	r.mu.Lock()
	mine := r.next
	if mine == nil {
		mine = &round{ask: ask, done: make(chan struct{})}
		r.next = mine
		r.begin <- struct{}{}
	}
	r.mu.Unlock()
	select {
	case <-mine.done:
		return mine.index, mine.err
	case <-r.ended:
		return 0, ErrClosed
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// run holds the rounds, one after the other, until ctx ends.
func (r *rounds) run(ctx context.Context) {
	for {
		select {
		case <-r.begin:
		case <-ctx.Done():
			return
		}
		r.mu.Lock()
		current := r.next
		r.next = nil
		r.mu.Unlock()
		current.index, current.err = current.ask(ctx)
		close(current.done)
	}
}

// report is a commit index that a leader told this node, and when it came.
type report struct {
	at     time.Time
	term   uint64
	commit uint64
}

// reports tells how fresh a follower's state is: as fresh as the newest report
// whose commit index it shows. While one is waited for, only the newest of those
// behind it is kept. All but asOf belongs to noteCommit.
type reports struct {
	awaited, newest report
	last            time.Time // when one came
	doubted         time.Time // until when they do not count
	asOf            atomic.Pointer[time.Time]
}

// noteCommit takes in what a leader told. Heartbeats tell nothing. What a new
// leader says counts once a command of its own is applied here: before, it does
// not know itself what was committed. After a silence nothing counts for a while:
// when it was this process that stood still, or the leader's, what comes first may
// have been sent long ago.
func (n *Node) noteCommit(told report) {
	if told.commit == 0 {
		return
	}
	r, patience := &n.reports, n.cfg.Timing.HeartbeatTimeout
	if told.at.Sub(r.last) > patience {
		r.doubted = told.at.Add(patience)
	}
	r.last = told.at
	if told.at.Before(r.doubted) {
		return
	}
	r.newest = told
	for range 2 {
		if r.awaited.commit != 0 {
			switch current := n.Term(); {
			case r.awaited.term < current: // from a leader that is none any more
			case r.awaited.term > current || !n.shows(r.awaited):
				return
			default:
				at := r.awaited.at
				r.asOf.Store(&at)
			}
		}
		r.awaited, r.newest = r.newest, report{}
	}
}

// shows says whether the state has all that r's leader had committed.
func (n *Node) shows(r report) bool {
	applied, term := n.state().Index()
	return term == r.term && applied >= n.visible(r.commit, applied)
}

// visible is the highest index up to index whose entry the state machine is
// given, if it is above applied: Raft's own no-ops and barriers never get there,
// and waiting for one would not end.
func (n *Node) visible(index, applied uint64) uint64 {
	for ; index > applied; index-- {
		var l raft.Log
		if err := n.raft.Log.GetLog(index, &l); err != nil || l.Type != raft.LogNoop && l.Type != raft.LogBarrier {
			break
		}
	}
	return index
}

// age is how long ago this node's state was complete, as far as is known: it had
// all that was acknowledged until then. It is false when nothing is known.
func (n *Node) age() (age time.Duration, known bool) {
	asOf := n.contacts.led().at
	if told := n.reports.asOf.Load(); told != nil {
		asOf = later(asOf, *told)
	}
	age = time.Since(asOf)
	if age > n.cfg.Timing.lease() && n.leadsAlone() {
		return 0, true
	}
	return age, !asOf.IsZero()
}

// GetAt reads key as it was at a revision that this node's history has. The
// error is [fsm.ErrFutureRevision] or a *[fsm.CompactedError].
func (n *Node) GetAt(key []byte, revision uint64) (Read, error) {
	kv, found, err := n.state().GetAt(key, revision)
	return n.read(kv, revision, found), err
}

// List reads a page of keys from this node's state, as [fsm.State.List] does.
func (n *Node) List(q fsm.Query) (fsm.Page, error) { return n.state().List(q) }

// KeepRevision lets List read at a revision until it is released, as [fsm.State.Keep]
// does. It does not outlive a snapshot that this node is sent.
func (n *Node) KeepRevision(revision uint64) (uint64, error) { return n.state().Keep(revision) }

// ReleaseRevision undoes KeepRevision.
func (n *Node) ReleaseRevision(revision uint64) { n.state().Release(revision) }

// Count counts keys in this node's state, as [fsm.State.Count] does.
func (n *Node) Count(r fsm.Range, revision uint64) (keys, at uint64, err error) {
	return n.state().Count(r, revision)
}

// Newest finds the newest keys in this node's state, as [fsm.State.Newest] does.
func (n *Node) Newest(q fsm.Query, before uint64) (fsm.Page, error) {
	return n.state().Newest(q, before)
}

// Snapshot pins this node's state as it is. It must be released.
func (n *Node) Snapshot() *fsm.Snapshot { return n.state().Snapshot() }

// Oldest is the oldest revision that this node's history has.
func (n *Node) Oldest() uint64 { return n.state().Oldest() }

// Compacted tells the same, and of compactions that forgot nothing, as [fsm.State.Compacted] does.
func (n *Node) Compacted() (oldest uint64, lossless uint32) { return n.state().Compacted() }

// Look carries out a transaction that only reads in this node's state, as [fsm.State.Look] does.
func (n *Node) Look(c *pb.Command) fsm.Result { return n.state().Look(c) }

// News returns a channel that is closed when this node's state changes next.
// Whoever waits takes it first, then looks whether there is anything to wait for.
func (n *Node) News() <-chan struct{} { return n.replica.news.Next() }

// Revision is that of the newest change that this node has applied.
func (n *Node) Revision() uint64 { return n.state().Revision() }

// Events returns changes that this node has applied, as [fsm.State.Events] does.
// Positions are the same on all nodes.
func (n *Node) Events(r fsm.Range, after fsm.Position, limit int) ([]fsm.Event, fsm.Position, error) {
	return n.state().Events(r, after, limit)
}

// Scan begins to tell which keys change, as [fsm.State.Scan] does. It stands still
// when this node is sent a snapshot: then [Node.Revision] is ahead of it, and a new
// one has to take its place.
func (n *Node) Scan(after uint64) (scan *fsm.Scan, from uint64) { return n.state().Scan(after) }
