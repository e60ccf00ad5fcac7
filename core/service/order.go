package service

import (
	"container/list"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/await"
	"github.com/forkbikash/keyval/core/internal/inorder"
	"github.com/forkbikash/keyval/core/node"
)

// A client that gives up on a write may then send a newer value. Behind a proxy the node does not learn that,
// and still sends the first write to the next leader. It must not land after the second.
//
// So the writes that are open when the leader changes, or when an attempt finds none, count as delayed. Later
// writes to the same keys follow them, and count as delayed too if they have to wait. Writes to other keys do not
// wait, and outside an election a write only enters and leaves a list.
//
// The first write of such a queue goes alone, and finds the leader. The others are pipelined (see package inorder),
// so a queue of any length takes two commits.

var (
	errDelayed   = fmt.Errorf("%w: an earlier write to the same keys is still waiting for one", node.ErrNoLeader)
	errOvertaken = fmt.Errorf("%w: the write is not sent to the next one, because it could replace a later write", node.ErrNoLeader)
)

// writeOrder orders the open writes of a node's own clients.
type writeOrder struct {
	node interface {
		Term() uint64
		Leader() (node.Peer, bool)
	}

	mu       sync.Mutex
	term     uint64
	leader   string    // the last that was known
	open     list.List // of the turns that are not delayed, in the order of their arrival
	pipeline *pipeline // nil until it is needed

	keys   map[string]*turn      // the last delayed turn of each key
	ranges map[*turn][]fsm.Range // the delayed turns that change ranges
}

// A pipeline is a sequence of attempts that reach one leader in order. It takes no more once the leader changes,
// or one of them finds none. The order's lock guards it.
type pipeline struct {
	begun, ended int // attempts
	served       int // the number of the last attempt that may have had an effect
	idle         await.Signal
}

// A turn is the place of one write, or of a batch that arrived together. A nil *turn never waits.
type turn struct {
	order   *writeOrder
	changes iter.Seq[fsm.Range]
	writes  int
	moved   await.Signal // one of its writes was queued, or it has ended

	// These are guarded by order.mu.
	place   *list.Element // in order.open; nil if the turn is delayed
	behind  []*turn       // the delayed turns before it
	follows bool          // it is not the first of its queue
	ended   bool
	keys    []string
	done    chan struct{} // of a delayed turn; closed once it and those before it have ended

	sentIn   *pipeline
	queued   int // how many of its writes sentIn has
	failedIn *pipeline
	failedAt int // the number of its first attempt in failedIn that found no leader
}

// arrive returns the turn of some writes. The caller must end it.
func (o *writeOrder) arrive(changes iter.Seq[fsm.Range], writes int) *turn {
	t := &turn{order: o, changes: changes, writes: writes}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.checkLeader(); len(o.keys)+len(o.ranges) > 0 {
		t.follow()
	}
	if t.blocker() != nil {
		o.enqueue(t)
	} else {
		t.place = o.open.PushBack(t)
	}
	return t
}

// checkLeader delays the open writes if the leader has changed. A node whose disk hangs follows a new leader
// before it has saved the new term.
func (o *writeOrder) checkLeader() {
	leader, known := o.node.Leader()
	if !known {
		leader.ID = o.leader
	}
	if term := o.node.Term(); term != o.term || leader.ID != o.leader {
		o.term, o.leader, o.pipeline = term, leader.ID, nil
		o.delayAll()
	}
}

// delayAll marks all open writes as delayed.
func (o *writeOrder) delayAll() {
	for o.open.Len() > 0 {
		t := o.open.Remove(o.open.Front()).(*turn)
		t.place, t.sentIn = nil, nil // it was not sent in order with the turns that it follows from now on
		t.follow()
		o.enqueue(t)
	}
}

// follow puts t behind the delayed turns that may change the same keys.
func (t *turn) follow() {
	t.behind = t.order.conflicts(t)
	t.follows = t.follows || len(t.behind) > 0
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

// enqueue makes later writes to the keys of t follow it.
func (o *writeOrder) enqueue(t *turn) {
	if o.keys == nil {
		o.keys, o.ranges = map[string]*turn{}, map[*turn][]fsm.Range{}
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

// blocker returns a turn that t could still overtake, or nil.
func (t *turn) blocker() *turn {
	t.skipEnded()
	for _, earlier := range t.behind {
		if earlier.sentIn == nil || earlier.sentIn != t.order.pipeline || earlier.queued < earlier.writes {
			return earlier
		}
	}
	return nil
}

// skipEnded replaces the turns before t that have ended with those that they followed.
func (t *turn) skipEnded() {
	if !slices.ContainsFunc(t.behind, func(earlier *turn) bool { return earlier.ended }) {
		return
	}
	seen, next := map[*turn]bool{}, t.behind
	for t.behind = nil; len(next) > 0; next = next[1:] {
		switch earlier := next[0]; {
		case seen[earlier]:
		case earlier.ended:
			next = append(next, earlier.behind...)
		default:
			t.behind = append(t.behind, earlier)
		}
		seen[next[0]] = true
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

// attempt calls send for some writes of t, once they cannot overtake an earlier one. Leader is where send
// forwards them, or empty.
func (t *turn) attempt(ctx context.Context, leader string, writes int, send func(context.Context) error) (err error) {
	if t == nil {
		return send(ctx)
	}
	p, number, err := t.begin(ctx, leader)
	if err != nil {
		return err
	}
	if p == nil {
		return send(ctx)
	}
	o, queued := t.order, false
	defer func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		switch {
		case !queued:
		case FoundNoLeader(err):
			t.fail(p, number)
		default:
			p.served = max(p.served, number)
		}
		if p.ended++; p.ended == p.begun {
			p.idle.Send()
		}
	}()
	return send(inorder.NewContext(ctx, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		if queued = true; t.sentIn == p {
			t.queued += writes
			t.moved.Send()
		}
	}))
}

// begin waits until an attempt may begin, and returns its number in the pipeline, unless it needs none.
func (t *turn) begin(ctx context.Context, leader string) (_ *pipeline, number int, err error) {
	o := t.order
	o.mu.Lock()
	defer o.mu.Unlock()
	for err == nil {
		o.checkLeader()
		switch earlier, failed := t.blocker(), t.failedIn; {
		case !t.follows:
			return nil, 0, nil
		case failed != nil && failed.served > t.failedAt:
			err = errOvertaken
		case failed != nil && failed.ended < failed.begun: // the attempts behind it may yet be served
			err = o.wait(ctx, &failed.idle)
		case earlier != nil:
			err = o.wait(ctx, &earlier.moved)
		case leader != "" && leader != o.leader: // it was replaced meanwhile
			err = errDelayed
		default:
			if o.pipeline == nil {
				o.pipeline = new(pipeline)
			}
			if t.sentIn != o.pipeline {
				t.sentIn, t.queued = o.pipeline, 0
			}
			o.pipeline.begun++
			return o.pipeline, o.pipeline.begun, nil
		}
	}
	return nil, 0, err
}

// wait releases the lock until s is sent.
func (o *writeOrder) wait(ctx context.Context, s *await.Signal) error {
	sent := s.Next()
	o.mu.Unlock()
	defer o.mu.Lock()
	select {
	case <-sent:
		return nil
	case <-ctx.Done():
		return errDelayed
	}
}

// fail records that an attempt of t was queued in p, and has found no leader.
func (t *turn) fail(p *pipeline, number int) {
	if t.failedIn != p || number < t.failedAt {
		t.failedIn, t.failedAt = p, number
	}
	if o := t.order; o.pipeline == p {
		o.pipeline = nil
		o.delayAll()
	}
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
	t.skipEnded()
	t.ended = true
	t.moved.Send()
	go t.release(t.behind)
}

// release forgets t. It may have ended before its own turn had come.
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
	t.behind = nil // or a chain would keep all its turns in memory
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
	t := s.order.arrive(ChangesOf(commands...), len(commands))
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
