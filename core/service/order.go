package service

import (
	"cmp"
	"container/list"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// A client that gives up on a write may then send a newer value. Behind a proxy the node does not learn that,
// and still sends the first write to the next leader. It must not land after the second.
//
// So when the leader changes or an attempt finds none, all open writes count as delayed. A write is not sent until
// the delayed writes that arrived before it and may change the same keys have ended. Its own client may give up
// meanwhile, so it counts as delayed too. Writes to other keys do not wait, and outside an election a write only
// enters and leaves a list.
//
// Each place in such a queue costs a commit, so that of a busy key would never end. A long or slow queue therefore
// hurries: it sends the writes that arrived at almost the same time together, and ends once it has caught up.

const (
	// A queue hurries if it exceeds maxPlaces, or still exists maxDrain after its first write has ended.
	maxPlaces = 128
	maxDrain  = time.Second
	// Writes that arrive within concurrentWithin are concurrent. No client gives up that soon.
	concurrentWithin = 50 * time.Millisecond
	// If commits take longer than that, a queue catches up only because the interval grows, to the time since
	// the election divided by catchUpDivisor.
	catchUpDivisor = 16
)

var errDelayed = fmt.Errorf("%w: an earlier write to the same keys is still waiting for one", node.ErrNoLeader)

// writeOrder orders the open writes of a node's own clients. Its zero value is ready for use.
type writeOrder struct {
	mu     sync.Mutex
	term   uint64    // of the last attempt
	leader string    // to which a write was last forwarded
	open   list.List // of the turns that are not delayed, in the order of their arrival
	failed time.Time // when the open turns were last delayed

	keys   map[string]*turn      // the last delayed turn of each key
	ranges map[*turn][]fsm.Range // the delayed turns that change ranges
}

// A turn is the place of one write, or of a batch that arrived together. A nil *turn never waits.
type turn struct {
	order   *writeOrder
	changes iter.Seq[fsm.Range]

	// These are guarded by order.mu.
	arrived time.Time     // or when the first of the turns that are concurrent with it did
	place   *list.Element // in order.open; nil if the turn is delayed
	behind  []*turn       // the delayed turns before it
	after   []*turn       // the last turns before it that are not concurrent with it
	queue   *queue        // nil unless it is delayed, or behind a delayed turn
	length  int           // of the queue before it
	keys    []string
	done    chan struct{} // of a delayed turn; closed once it and those before it have ended
}

// A queue is shared by the turns that follow each other.
type queue struct {
	hurried chan struct{} // closed once concurrent turns no longer wait for each other
	hurry   func()        // closes it
}

func newQueue() *queue {
	hurried := make(chan struct{})
	return &queue{hurried, sync.OnceFunc(func() { close(hurried) })}
}

// arrive returns the turn of a write. The caller must end it.
func (o *writeOrder) arrive(changes iter.Seq[fsm.Range]) *turn {
	t := &turn{order: o, changes: changes, arrived: time.Now()}
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.keys)+len(o.ranges) > 0 {
		t.follow(o.conflicts(t))
	}
	if slices.ContainsFunc(t.behind, func(earlier *turn) bool { return !earlier.hasCaughtUp() }) {
		o.enqueue(t)
	} else {
		t.place = o.open.PushBack(t)
	}
	return t
}

// hasCaughtUp reports whether the queue of a delayed turn hurries, and has reached that turn.
func (t *turn) hasCaughtUp() bool {
	return isClosed(t.queue.hurried) && !slices.ContainsFunc(t.after, func(earlier *turn) bool { return !isClosed(earlier.done) })
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// conflicts returns the delayed turns that t must follow. They in turn follow any others.
func (o *writeOrder) conflicts(t *turn) []*turn {
	found := map[*turn]bool{}
	for r := range t.changes {
		if !r.IsSingle() {
			for key, last := range o.keys {
				if r.Contains(key) {
					found[last] = true
				}
			}
		} else if last := o.keys[r.From]; last != nil {
			found[last] = true
		}
		for other, ranges := range o.ranges {
			if slices.ContainsFunc(ranges, func(s fsm.Range) bool { return r.Contains(s.From) || s.Contains(r.From) }) {
				found[other] = true
			}
		}
	}
	return slices.Collect(maps.Keys(found))
}

// follow puts t behind delayed turns.
func (t *turn) follow(behind []*turn) {
	after, arrived := map[*turn]bool{}, t.arrived
	within := max(concurrentWithin, arrived.Sub(t.order.failed)/catchUpDivisor)
	t.length, t.queue = 0, nil
	for _, earlier := range behind {
		if earlier.length >= t.length {
			t.length, t.queue = earlier.length+1, earlier.queue
		}
		if arrived.Sub(earlier.arrived) >= within {
			after[earlier] = true
			continue
		}
		for _, before := range earlier.after {
			after[before] = true
		}
		if earlier.arrived.Before(t.arrived) {
			t.arrived = earlier.arrived
		}
	}
	t.behind, t.after = behind, slices.Collect(maps.Keys(after))
	if t.length >= maxPlaces {
		t.queue.hurry()
	}
}

// enqueue makes later writes to the keys of t follow it.
func (o *writeOrder) enqueue(t *turn) {
	if o.keys == nil {
		o.keys, o.ranges = map[string]*turn{}, map[*turn][]fsm.Range{}
	}
	if t.queue == nil {
		t.queue = newQueue()
	}
	t.done = make(chan struct{})
	for r := range t.changes {
		if r.IsSingle() {
			o.keys[r.From], t.keys = t, append(t.keys, r.From)
		} else {
			o.ranges[t] = append(o.ranges[t], r)
		}
	}
}

// delayAll marks all open writes as delayed.
func (o *writeOrder) delayAll() {
	o.failed = time.Now()
	for o.open.Len() > 0 {
		t := o.open.Remove(o.open.Front()).(*turn)
		t.place = nil
		t.follow(o.conflicts(t))
		o.enqueue(t)
	}
}

// delay records that an attempt of t has found no leader.
func (t *turn) delay() {
	if t == nil {
		return
	}
	t.order.mu.Lock()
	defer t.order.mu.Unlock()
	t.order.delayAll()
}

// await waits until an attempt of t may begin. Leader is empty if this node makes it itself. A node whose
// disk hangs follows a new leader before it has saved the new term.
func (t *turn) await(ctx context.Context, term uint64, leader string) error {
	if t == nil {
		return nil
	}
	o := t.order
	o.mu.Lock()
	defer o.mu.Unlock()
	if leader = cmp.Or(leader, o.leader); term > o.term || leader != o.leader {
		o.term, o.leader = max(term, o.term), leader
		o.delayAll()
	}
	for len(t.behind) > 0 {
		place, behind, after, q := t.place, t.behind, t.after, t.queue
		o.mu.Unlock()
		err := cmp.Or(awaitTurns(ctx, after, nil), awaitTurns(ctx, behind, q.hurried))
		o.mu.Lock()
		if err != nil || t.place == place { // otherwise it was delayed meanwhile, and may follow other turns now
			return err
		}
	}
	return nil
}

// awaitTurns waits until the turns have ended, or skip is closed.
func awaitTurns(ctx context.Context, turns []*turn, skip <-chan struct{}) error {
	for _, t := range turns {
		select {
		case <-t.done:
		case <-skip:
		case <-ctx.Done():
			return errDelayed
		}
	}
	return nil
}

// end must be called once t makes no further attempt.
func (t *turn) end() {
	o := t.order
	o.mu.Lock()
	defer o.mu.Unlock()
	if t.place != nil {
		o.open.Remove(t.place)
		return
	}
	if len(t.behind) == 0 {
		time.AfterFunc(maxDrain, t.queue.hurry)
	}
	go t.release(t.behind)
}

// release lets later writes follow t. It may have ended before its own turn had come.
func (t *turn) release(behind []*turn) {
	for _, earlier := range behind {
		<-earlier.done
	}
	o := t.order
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, key := range t.keys {
		if o.keys[key] == t {
			delete(o.keys, key)
		}
	}
	delete(o.ranges, t)
	t.behind, t.after = nil, nil // or a chain would keep all its turns in memory
	close(t.done)
}

type turnKey struct{}

func turnIn(ctx context.Context) *turn {
	t, _ := ctx.Value(turnKey{}).(*turn)
	return t
}

// OrderBatch gives a client's writes that have arrived together one place among the node's writes. Pass the
// context to [Service.ProposeAll] and, if that has had no effect, to [Caller.Serve] for each write. Then call end.
func (s *Service) OrderBatch(ctx context.Context, commands []*commandpb.Command) (_ context.Context, end func()) {
	t := s.order.arrive(ChangesOf(commands...))
	return context.WithValue(ctx, turnKey{}, t), t.end
}

// ChangesOf returns the keys that commands may change, for [Caller.Serve].
func ChangesOf(commands ...*commandpb.Command) iter.Seq[fsm.Range] {
	return func(yield func(fsm.Range) bool) {
		for _, c := range commands {
			if r := c.GetRevert(); r != nil && !yield(fsm.Range{From: string(r.GetFrom()), To: string(r.GetTo())}) {
				return
			}
			for _, m := range c.GetWrite().GetMutations() {
				if !yield(changeOf(m)) {
					return
				}
			}
			if !eachChange(c.GetTxn(), yield) {
				return
			}
		}
	}
}

func eachChange(t *commandpb.Txn, yield func(fsm.Range) bool) bool {
	for _, branch := range [...][]*commandpb.Operation{t.GetSuccess(), t.GetFailure()} {
		for _, o := range branch {
			if m := o.GetMutation(); m != nil && !yield(changeOf(m)) || o.GetTxn() != nil && !eachChange(o.GetTxn(), yield) {
				return false
			}
		}
	}
	return true
}

func changeOf(m *commandpb.Mutation) fsm.Range {
	if r := m.GetDeleteRange(); r != nil {
		return fsm.Range{From: string(m.GetKey()), To: string(r.GetTo())}
	}
	return fsm.Single(string(m.GetKey()))
}
