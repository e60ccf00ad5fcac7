package service

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// mustWait reports whether an attempt of t, in a term and to a leader, has to wait.
func mustWait(t *turn, term uint64, leader string) bool {
	synctest.Wait() // for the turns that have ended
	ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
	defer cancel()
	return t.await(ctx, term, leader) != nil
}

// settledOrder returns an order whose writes go to n1 in term 1, and a function that begins one.
func settledOrder() (*writeOrder, func(...fsm.Range) *turn) {
	o := &writeOrder{term: 1, leader: "n1"}
	return o, func(changes ...fsm.Range) *turn { return o.arrive(slices.Values(changes)) }
}

func TestWhichWritesWait(t *testing.T) {
	a, b, folder := fsm.Single("x/a"), fsm.Single("y"), fsm.Prefix("x/")
	for name, c := range map[string]struct {
		first, second []fsm.Range
		term          uint64
		leader        string
		failed, want  bool
	}{
		"no election":              {[]fsm.Range{a}, []fsm.Range{a}, 1, "n1", false, false},
		"no election, on leader":   {[]fsm.Range{a}, []fsm.Range{a}, 1, "", false, false},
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
				o, arrive := settledOrder()
				first := arrive(c.first...)
				if c.failed {
					first.delay()
				}
				second := arrive(c.second...)
				if got := mustWait(second, c.term, c.leader); got != c.want {
					t.Errorf("the second write waits: %t, want %t", got, c.want)
				}
				if mustWait(first, c.term, c.leader) {
					t.Error("the first write waits for the second")
				}
				first.end()
				if mustWait(second, c.term, c.leader) {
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

func TestWriteThatGivesUpKeepsItsPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, arrive := settledOrder()
		key := fsm.Single("a")
		first, second, third := arrive(key), arrive(key), arrive(key)
		first.delay()
		second.end()
		if !mustWait(third, 1, "n1") {
			t.Error("the third write overtakes the first")
		}
		first.end()
		third.end()
	})
}

// Behind a busy key's queue, later writes wait so long that their clients may give up too. They keep their order,
// and the queue ends although commits are slower than the writes arrive.
func TestQueueOfBusyKey(t *testing.T) {
	const (
		interval = 10 * time.Millisecond
		election = time.Second
		timeout  = 500 * time.Millisecond // of a client
	)
	for _, commit := range []time.Duration{time.Millisecond, 20 * time.Millisecond, 100 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			o, arrive := settledOrder()
			began := time.Now()
			sent := make([]time.Duration, 2000)
			var writes sync.WaitGroup
			for i := range sent {
				turn := arrive(fsm.Single("a"))
				writes.Go(func() {
					defer turn.end()
					time.Sleep(election - time.Since(began))
					if err := turn.await(t.Context(), 2, "n2"); err != nil {
						t.Error(err)
					}
					sent[i] = time.Since(began)
					time.Sleep(commit)
				})
				time.Sleep(interval)
			}
			if o.mu.Lock(); len(o.keys) > 0 {
				t.Errorf("commits of %v: the queue has not ended", commit)
			}
			o.mu.Unlock()
			writes.Wait()
			for i, next := range sent[timeout/interval:] {
				if next < sent[i]+commit {
					t.Fatalf("commits of %v: write %d is sent at %v, and its client's next at %v", commit, i, sent[i], next)
				}
			}
			if last := len(sent) - 1; sent[last] != time.Duration(last)*interval {
				t.Errorf("commits of %v: the last write has waited until %v", commit, sent[last])
			}
		})
	}
}

// Writes that wait for the end of a queue without joining it get their places at the next election.
func TestElectionAtEndOfQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, arrive := settledOrder()
		key := fsm.Single("a")
		last := arrive(key)
		last.delay()
		last.queue.hurry()
		time.Sleep(concurrentWithin)
		first := arrive(key)
		time.Sleep(concurrentWithin)
		second := arrive(key)
		sent := make(chan struct{})
		go func() {
			defer close(sent)
			_ = second.await(t.Context(), 1, "n1")
		}()
		synctest.Wait()
		last.delay()
		last.end()
		if synctest.Wait(); isClosed(sent) {
			t.Error("the second write overtakes the first")
		}
		first.end()
		<-sent
		second.end()
	})
}

// An election may delay hundreds of writes to one key, and a commit may be slow. They must not need one each.
func TestQueueSendsConcurrentWritesTogether(t *testing.T) {
	for name, c := range map[string]struct {
		writes          int
		election, drain time.Duration
		want            bool
	}{
		"short":         {maxPlaces - 1, 0, maxDrain / 2, false},
		"long election": {10, 2 * maxDrain, 0, false},
		"long":          {500, 0, 0, true},
		"slow":          {10, 0, maxDrain, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, arrive := settledOrder()
				var turns []*turn
				for range c.writes {
					turns = append(turns, arrive(fsm.Single("a")))
				}
				time.Sleep(concurrentWithin)
				later := arrive(fsm.Single("a"))
				other, nextOther := arrive(fsm.Single("b")), arrive(fsm.Single("b"))
				later.delay()
				time.Sleep(c.election)
				turns[0].end()
				time.Sleep(c.drain)

				if got := !mustWait(turns[len(turns)-1], 1, "n1"); got != c.want {
					t.Errorf("the writes that arrived together are sent together: %t, want %t", got, c.want)
				}
				if !mustWait(nextOther, 1, "n1") {
					t.Error("the queue of another key has lost its order")
				}
				for i, turn := range slices.Backward(turns[1:]) {
					if !mustWait(later, 1, "n1") {
						t.Errorf("a later write overtakes write %d", i+1)
					}
					turn.end()
				}
				if mustWait(later, 1, "n1") {
					t.Error("the later write waits after all others have ended")
				}
				for _, turn := range []*turn{later, other, nextOther} {
					turn.end()
				}
			})
		})
	}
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
