package service

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/inorder"
	"github.com/forkbikash/keyval/core/node"
)

// ledOrder is an order with its node, which starts with the leader n1 in term 1.
type ledOrder struct {
	writeOrder
	nowTerm   uint64
	nowLeader string
}

func newOrder() *ledOrder {
	o := &ledOrder{nowTerm: 1, nowLeader: "n1"}
	o.node = o
	return o
}

func (o *ledOrder) Term() uint64              { return o.nowTerm }
func (o *ledOrder) Leader() (node.Peer, bool) { return node.Peer{ID: o.nowLeader}, o.nowLeader != "" }

func (o *ledOrder) elect(term uint64, leader string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.nowTerm, o.nowLeader = term, leader
}

func (o *ledOrder) write(changes ...fsm.Range) *turn { return o.arrive(slices.Values(changes), 1) }

// queue returns delayed turns of one key, of the given numbers of writes. The first of their queue has ended.
func (o *ledOrder) queue(writes ...int) (turns []*turn) {
	first := o.write(keyA)
	defer first.end()
	first.delay()
	for _, n := range writes {
		turns = append(turns, o.arrive(slices.Values([]fsm.Range{keyA}), n))
	}
	return turns
}

var keyA = fsm.Single("x/a")

// try makes an attempt of t that sends nothing, and returns why it may not begin.
func try(t *turn, leader string) error {
	synctest.Wait() // for the turns that have ended
	ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
	defer cancel()
	return t.attempt(ctx, leader, 1, func(context.Context) error { return nil })
}

func mustWait(t *turn) bool { return errors.Is(try(t, ""), errDelayed) }

// send queues a write of a turn, and returns the function that ends its attempt.
func send(t *testing.T, turn *turn) (answer func(error)) {
	t.Helper()
	answers := make(chan error)
	go turn.attempt(t.Context(), "", 1, func(ctx context.Context) error { //nolint:errcheck // it is the answer
		if queued := inorder.FromContext(ctx); queued != nil {
			queued()
		}
		return <-answers
	})
	synctest.Wait()
	return func(err error) {
		answers <- err
		synctest.Wait()
	}
}

func TestWhichWritesWait(t *testing.T) {
	a, b, folder := keyA, fsm.Single("y"), fsm.Prefix("x/")
	for name, c := range map[string]struct {
		first, second []fsm.Range
		term          uint64
		leader        string
		failed, want  bool
	}{
		"no election":              {[]fsm.Range{a}, []fsm.Range{a}, 1, "n1", false, false},
		"a new term":               {[]fsm.Range{a}, []fsm.Range{a}, 2, "", false, true},
		"a leader before its term": {[]fsm.Range{a}, []fsm.Range{a}, 1, "n3", false, true},
		"a failed attempt":         {[]fsm.Range{a}, []fsm.Range{a}, 1, "n1", true, true},
		"another key":              {[]fsm.Range{a}, []fsm.Range{b}, 2, "n3", true, false},
		"one key in common":        {[]fsm.Range{b, a}, []fsm.Range{fsm.Single("z"), a}, 2, "n3", true, true},
		"a range, then its key":    {[]fsm.Range{folder}, []fsm.Range{a}, 2, "n3", true, true},
		"a key, then its range":    {[]fsm.Range{a}, []fsm.Range{folder}, 2, "n3", true, true},
		"a range, then all keys":   {[]fsm.Range{folder}, []fsm.Range{{}}, 2, "n3", true, true},
		"a range and another key":  {[]fsm.Range{folder}, []fsm.Range{b}, 2, "n3", true, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := newOrder()
				first := o.write(c.first...)
				if c.failed {
					first.delay()
				}
				second := o.write(c.second...)
				o.elect(c.term, c.leader)
				if got := mustWait(second); got != c.want {
					t.Errorf("the second write waits: %t, want %t", got, c.want)
				}
				if mustWait(first) {
					t.Error("the first write waits for the second")
				}
				first.end()
				if mustWait(second) {
					t.Error("the second write waits after the first has ended")
				}
				second.end()
				if synctest.Wait(); o.open.Len()+len(o.keys)+len(o.ranges) > 0 {
					t.Errorf("turns are left: %d, %v, %v", o.open.Len(), o.keys, o.ranges)
				}
			})
		})
	}
}

func TestFirstWriteOfTermIsNotDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOrder()
		o.write(keyA).end()
		o.elect(2, "n2")
		first, second := o.write(keyA), o.write(keyA)
		if mustWait(first) || mustWait(second) {
			t.Error("a write that arrived after the election waits")
		}
		_ = second.attempt(t.Context(), "n2", 1, func(ctx context.Context) error {
			if inorder.FromContext(ctx) != nil {
				t.Error("a write that follows none is ordered, and so neither batched nor shed")
			}
			return nil
		})
	})
}

func TestWriteThatGivesUpKeepsItsPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := newOrder().queue(1, 1, 1)
		turns[1].end()
		if !mustWait(turns[2]) {
			t.Error("the third write overtakes the first")
		}
		answer := send(t, turns[0])
		if mustWait(turns[2]) {
			t.Error("the third write waits, although the first is queued")
		}
		answer(nil)
		turns[0].end()
	})
}

func TestBatchIsQueuedWithItsLastWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := newOrder().queue(2, 1)
		defer send(t, turns[0])(nil)
		if !mustWait(turns[1]) {
			t.Error("a write overtakes half of a batch")
		}
		defer send(t, turns[0])(nil)
		if mustWait(turns[1]) {
			t.Error("a write waits for a batch that is queued")
		}
	})
}

// However slow the commits are, a queue keeps its order and ends after two.
func TestQueueOfBusyKey(t *testing.T) {
	const interval, election = 10 * time.Millisecond, time.Second
	for _, commit := range []time.Duration{time.Millisecond, 120 * time.Millisecond, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			o, began := newOrder(), time.Now()
			var writes sync.WaitGroup
			var sent []int // guarded by o.mu
			for i := range 500 {
				turn := o.write(keyA)
				if i == 0 {
					turn.delay()
				}
				writes.Go(func() {
					defer turn.end()
					due := max(time.Since(began), election+commit)
					time.Sleep(election - time.Since(began))
					err := turn.attempt(t.Context(), "n1", 1, func(ctx context.Context) error {
						o.mu.Lock()
						sent = append(sent, i)
						o.mu.Unlock()
						if queued := inorder.FromContext(ctx); queued != nil {
							queued()
						}
						time.Sleep(commit)
						return nil
					})
					if got := time.Since(began); err != nil || got > due+commit {
						t.Errorf("commits of %v: write %d ended at %v with %v, want success by %v", commit, i, got, err, due+commit)
					}
				})
				time.Sleep(interval)
				synctest.Wait()
			}
			if o.mu.Lock(); len(o.keys) > 0 {
				t.Errorf("commits of %v: the queue has not ended", commit)
			}
			o.mu.Unlock()
			if writes.Wait(); !slices.IsSorted(sent) {
				t.Errorf("commits of %v: the writes were sent in the order %v", commit, sent)
			}
		})
	}
}

// A pipelined write is sent again only once it is known that none behind it has had an effect.
func TestPipelinedWriteFindsNoLeader(t *testing.T) {
	for name, c := range map[string]struct{ second, want error }{
		"the next is served":       {nil, errOvertaken},
		"the next may be":          {node.ErrUnknownOutcome, errOvertaken},
		"the next finds no leader": {node.ErrNoLeader, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := newOrder()
				turns := o.queue(1, 1)
				first, second := send(t, turns[0]), send(t, turns[1])
				first(node.ErrNoLeader)
				if !mustWait(turns[0]) {
					t.Error("the first write is sent again while the second is in flight")
				}
				if !mustWait(o.write(keyA)) {
					t.Error("a new write overtakes the first")
				}
				second(c.second)
				if err := try(turns[0], ""); !errors.Is(err, c.want) || FoundNoLeader(err) {
					t.Errorf("the next attempt of the first write: got %v, want %v, which is final", err, c.want)
				}
			})
		})
	}
}

func TestPipelineEndsWithItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOrder()
		turns := o.queue(1, 1)
		answer := send(t, turns[0])
		o.elect(2, "n2")
		if !mustWait(turns[1]) {
			t.Error("a write overtakes one that was sent to the former leader")
		}
		answer(nil)
		turns[0].end()
		if err := try(turns[1], "n1"); !FoundNoLeader(err) {
			t.Errorf("an attempt at the former leader: got %v, want it routed again", err)
		}
	})
}

// Writes that follow a queue without waiting get their places at the next failure.
func TestElectionAtEndOfQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOrder()
		last := o.queue(1)[0]
		defer send(t, last)(nil)
		first, second := o.write(keyA), o.write(keyA)
		defer send(t, second)(nil)
		first.delay()
		if !mustWait(o.write(keyA)) {
			t.Error("a third write overtakes the first")
		}
	})
}

func TestChangesOf(t *testing.T) {
	mutation := func(m *commandpb.Mutation) []*commandpb.Operation {
		return []*commandpb.Operation{{Step: &commandpb.Operation_Mutation{Mutation: m}}}
	}
	nested := &commandpb.Txn{Success: mutation(command.Delete([]byte("e")))}
	got := slices.Collect(ChangesOf(
		command.Write(command.Put([]byte("a"), nil), command.DeleteRange([]byte("b"), []byte("c"))),
		command.KeepLease(1),
		&commandpb.Command{Op: &commandpb.Command_Txn{Txn: &commandpb.Txn{
			Success: mutation(command.Put([]byte("d"), nil)),
			Failure: []*commandpb.Operation{{Step: &commandpb.Operation_Txn{Txn: nested}}},
		}}},
		&commandpb.Command{Op: &commandpb.Command_Revert{Revert: &commandpb.Revert{From: []byte("f")}}},
	))
	want := []fsm.Range{fsm.Single("a"), {From: "b", To: "c"}, fsm.Single("d"), fsm.Single("e"), {From: "f"}}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
