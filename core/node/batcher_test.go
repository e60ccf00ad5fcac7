package node

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// fakeLog accepts entries one at a time, as raft does.
type fakeLog struct {
	mu      sync.Mutex
	state   *fsm.State
	entries [][]byte
	delay   time.Duration // until an entry is accepted
	round   time.Duration // until it is answered
	err     error
	applied func(uint64, []byte, []fsm.Result, error) // called first, if set
}

type fakeFuture struct {
	raft.IndexFuture
	at      time.Time
	results []fsm.Result
	err     error
}

func (f fakeFuture) Error() error {
	time.Sleep(time.Until(f.at))
	return f.err
}
func (f fakeFuture) Response() any { return f.results }
func (fakeFuture) Index() uint64   { return 0 }

func (l *fakeLog) apply(data []byte) raft.ApplyFuture {
	time.Sleep(l.delay)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, data)
	if l.err != nil {
		return fakeFuture{err: l.err}
	}
	commands, err := command.Decode(data)
	if err != nil {
		return fakeFuture{err: err}
	}
	results := l.state.Apply(uint64(len(l.entries)), 1, commands)
	if l.applied != nil {
		index := uint64(len(l.entries))
		time.AfterFunc(l.round, func() { l.applied(index, data, results, nil) })
	}
	return fakeFuture{at: time.Now().Add(l.round), results: results}
}

// oldest is the version of a cluster that began with the first release.
func oldest() *atomic.Uint32 {
	v := new(atomic.Uint32)
	v.Store(1)
	return v
}

// closeBatcher closes b, which must answer everything.
func closeBatcher(t *testing.T, b *batcher) {
	t.Helper()
	if !b.close(24 * time.Hour) {
		t.Error("the batcher left proposals unanswered")
	}
}

func put(key string, size int) *pb.Command {
	return command.Write(command.Put([]byte(key), make([]byte, size)))
}

func TestBatcherBatchesWaitingProposals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &fakeLog{state: fsm.New(), delay: time.Millisecond}
		b := newBatcher(log.apply, maxEntryCommands, oldest(), new(atomic.Int32))
		defer closeBatcher(t, b)
		const proposals = 1000
		revisions := make([]uint64, proposals)
		var wg sync.WaitGroup
		for i := range proposals {
			wg.Go(func() {
				r, err := b.propose(t.Context(), put(fmt.Sprint(i), 16))
				if err != nil || len(r) != 1 || r[0].Err != nil {
					t.Errorf("proposal %d: %v, %v", i, r, err)
					return
				}
				revisions[i] = r[0].Revision
			})
		}
		wg.Wait()
		seen := map[uint64]bool{}
		for _, r := range revisions {
			seen[r] = true
		}
		if len(seen) != proposals {
			t.Errorf("%d revisions for %d writes", len(seen), proposals)
		}
		// The first goes alone, then everything that queued up in the meantime.
		if got := len(log.entries); got > 10 {
			t.Errorf("%d entries for %d proposals that waited together", got, proposals)
		}
	})
}

func TestBatcherReportsEachProposalsEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &fakeLog{state: fsm.New(), round: 50 * time.Millisecond}
		b := newBatcher(log.apply, 1, oldest(), new(atomic.Int32))
		defer closeBatcher(t, b)
		start := time.Now()
		var wg sync.WaitGroup
		for range 100 {
			wg.Go(func() {
				if _, err := b.propose(t.Context(), put("k", 1)); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if got := len(log.entries); got != 100 {
			t.Errorf("%d entries for 100 proposals", got)
		}
		if took := time.Since(start); took != log.round {
			t.Errorf("it took %v, though no entry waits for the one before", took)
		}
	})
}

// Proposals arrive in sequence, ten per millisecond.
func TestBatcherGathersWhileEntryInFlight(t *testing.T) {
	const proposals, every = 1000, time.Millisecond / 10
	for _, test := range []struct {
		name         string
		round, entry time.Duration
	}{
		{"an answer at once", 0, every},
		{"an answer soon", time.Millisecond, time.Millisecond},
		{"a distant quorum", 50 * time.Millisecond, maxBatchDelay},
	} {
		synctest.Test(t, func(t *testing.T) {
			log := &fakeLog{state: fsm.New(), round: test.round}
			b := newBatcher(log.apply, maxEntryCommands, oldest(), new(atomic.Int32))
			log.applied = b.applied
			defer closeBatcher(t, b)
			var wg sync.WaitGroup
			for i := range proposals {
				wg.Go(func() {
					time.Sleep(time.Duration(i) * every)
					start := time.Now()
					_, err := b.propose(t.Context(), put("k", 1))
					if took := time.Since(start); err != nil || took > test.round+maxBatchDelay {
						t.Errorf("%s: a proposal took %v: %v", test.name, took, err)
					}
				})
			}
			wg.Wait()
			if got, want := len(log.entries), int(proposals*every/test.entry); got < want*9/10 || got > want*11/10+1 {
				t.Errorf("%s: %d entries, want about %d", test.name, got, want)
			}
		})
	}
}

// With a distant quorum, an entry is nearly always in flight, and waiting for it gains nothing.
func TestSparseProposalsDoNotWaitForDistantQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &fakeLog{state: fsm.New(), round: 100 * time.Millisecond}
		b := newBatcher(log.apply, maxEntryCommands, oldest(), new(atomic.Int32))
		log.applied = b.applied
		defer closeBatcher(t, b)
		var wg sync.WaitGroup
		for i := range 20 {
			wg.Go(func() {
				time.Sleep(time.Duration(i) * 30 * time.Millisecond)
				start := time.Now()
				_, err := b.propose(t.Context(), put("k", 1))
				if took := time.Since(start); err != nil || took != log.round {
					t.Errorf("proposal %d took %v, want %v: %v", i, took, log.round, err)
				}
			})
		}
		wg.Wait()
	})
}

func TestBatcherBoundsAnEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &fakeLog{state: fsm.New(), delay: time.Millisecond}
		b := newBatcher(log.apply, maxEntryCommands, oldest(), new(atomic.Int32))
		defer closeBatcher(t, b)
		var wg sync.WaitGroup
		for i := range 64 {
			wg.Go(func() {
				if _, err := b.propose(t.Context(), put(fmt.Sprint(i), 100<<10)); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Go(func() { // larger than an entry should be, so it is sent alone
			if _, err := b.propose(t.Context(), put("large", 2*maxEntryBytes)); err != nil {
				t.Error(err)
			}
		})
		wg.Wait()
		for i, e := range log.entries {
			commands, err := command.Decode(e)
			if err != nil {
				t.Fatal(err)
			}
			if len(e) > maxEntryBytes+1 && len(commands) > 1 {
				t.Errorf("entry %d has %d commands in %d bytes", i, len(commands), len(e))
			}
		}
	})
}

// A proposer that saw the cluster's version rise may use new features, so it needs an entry of that
// version even if an older one is waiting.
func TestBatcherNeverWritesAnOlderVersionThanAllowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &fakeLog{state: fsm.New(), delay: time.Millisecond}
		version := oldest()
		b := newBatcher(log.apply, maxEntryCommands, version, new(atomic.Int32))
		defer closeBatcher(t, b)
		var wg sync.WaitGroup
		propose := func(key string) {
			wg.Go(func() {
				if _, err := b.propose(t.Context(), put(key, 1)); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		propose("sent")
		propose("waits")
		version.Store(2)
		propose("newer")
		wg.Wait()
		var got []string
		for _, e := range log.entries {
			commands, err := command.Decode(e)
			if err != nil {
				t.Fatal(err)
			}
			for _, c := range commands {
				got = append(got, fmt.Sprintf("%s %d", c.GetWrite().GetMutations()[0].GetKey(), command.VersionOf(e)))
			}
		}
		if want := []string{"sent 1", "waits 1", "newer 2"}; !slices.Equal(got, want) {
			t.Errorf("the entries are %q, want %q", got, want)
		}
	})
}

func TestBatcherPassesErrorsToEveryProposal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &fakeLog{delay: time.Millisecond, err: raft.ErrLeadershipLost}
		b := newBatcher(log.apply, maxEntryCommands, oldest(), new(atomic.Int32))
		defer closeBatcher(t, b)
		var wg sync.WaitGroup
		for range 10 {
			wg.Go(func() {
				if _, err := b.propose(t.Context(), put("k", 1)); !errors.Is(err, raft.ErrLeadershipLost) {
					t.Errorf("got %v, want %v", err, raft.ErrLeadershipLost)
				}
			})
		}
		wg.Wait()
	})
}

func TestBatcherAnswersAllOnClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &fakeLog{state: fsm.New(), delay: time.Second}
		b := newBatcher(log.apply, maxEntryCommands, oldest(), new(atomic.Int32))
		var wg sync.WaitGroup
		for range 2000 { // more than an entry holds
			wg.Go(func() {
				if _, err := b.propose(t.Context(), put("k", 1)); err != nil && !errors.Is(err, ErrClosed) {
					t.Errorf("got %v, want nil or %v", err, ErrClosed)
				}
			})
		}
		time.Sleep(1500 * time.Millisecond)
		closeBatcher(t, b)
		wg.Wait()
		if _, err := b.propose(t.Context(), put("k", 1)); !errors.Is(err, ErrClosed) {
			t.Errorf("after close: got %v, want %v", err, ErrClosed)
		}
	})
}

func TestBatcherReportsWhetherProposalWasSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &fakeLog{state: fsm.New(), delay: time.Hour} // a disk that hangs
		b := newBatcher(log.apply, maxEntryCommands, oldest(), new(atomic.Int32))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var mu sync.Mutex
		var wg sync.WaitGroup
		busy, unknown := 0, 0
		for range maxCommandsWaiting + 3*maxEntryCommands { // more than the queue holds
			wg.Go(func() {
				_, err := b.propose(ctx, put("k", 1))
				mu.Lock()
				defer mu.Unlock()
				switch {
				case errors.Is(err, ErrBusy):
					busy++
				case errors.Is(err, ErrUnknownOutcome):
					unknown++
				default:
					t.Errorf("got %v", err)
				}
			})
		}
		wg.Wait()
		if busy == 0 || unknown < maxEntryCommands {
			t.Errorf("%d busy and %d unknown", busy, unknown)
		}
		closeBatcher(t, b)
	})
}

// hungFuture is an entry that raft dropped when it shut down.
type hungFuture struct {
	fakeFuture
	end <-chan struct{}
}

func (f hungFuture) Error() error {
	<-f.end
	return raft.ErrRaftShutdown
}

func TestAbandonedBatcherAnswersAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := make(chan struct{})
		defer close(end) // the bubble waits for the leaked goroutine
		b := newBatcher(func([]byte) raft.ApplyFuture { return hungFuture{end: end} }, maxEntryCommands, oldest(), new(atomic.Int32))
		done := make(chan error, 1)
		go func() {
			_, err := b.propose(t.Context(), put("k", 1))
			done <- err
		}()
		synctest.Wait()
		if b.close(time.Second) {
			t.Error("an entry without an answer counts as answered")
		}
		b.abandon()
		b.abandon()
		if err := <-done; !errors.Is(err, ErrUnknownOutcome) {
			t.Errorf("got %v, want %v", err, ErrUnknownOutcome)
		}
	})
}

// BenchmarkBatcher shows what batching costs and saves without a disk.
func BenchmarkBatcher(b *testing.B) {
	log := &fakeLog{state: fsm.New()}
	batch := newBatcher(log.apply, maxEntryCommands, oldest(), new(atomic.Int32))
	log.applied = batch.applied
	defer batch.close(time.Minute)
	data := put("key", 128)
	b.ReportAllocs()
	b.RunParallel(func(p *testing.PB) {
		for p.Next() {
			if _, err := batch.propose(context.Background(), data); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.ReportMetric(float64(b.N)/float64(max(1, len(log.entries))), "commands/entry")
}

// Leaders fail with writes in flight. Each write gets its true outcome, and nothing leaks.
func TestAnswersAcrossLeaderFailures(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.cluster(3)
		ctx, cancel := context.WithCancel(t.Context())
		var writers sync.WaitGroup
		var mu sync.Mutex
		outcome := map[string]error{}
		for w := range 24 {
			writers.Go(func() {
				for i := 0; ctx.Err() == nil; i++ {
					key := fmt.Sprint(w, "-", i)
					within, done := context.WithTimeout(t.Context(), 5*time.Second)
					result, err := nodes[w%len(nodes)].Propose(within, command.Write(command.Put([]byte(key), []byte(key))))
					done()
					mu.Lock()
					outcome[key] = errors.Join(err, result.Err)
					mu.Unlock()
					time.Sleep(rand.N(50 * time.Millisecond))
				}
			})
		}
		for range 10 {
			time.Sleep(rand.N(2 * time.Second))
			leader := net.leader()
			if rand.IntN(2) == 0 {
				leader.HandOver()
				continue
			}
			net.isolate(leader)
			time.Sleep(rand.N(5 * time.Second))
			net.heal(leader)
		}
		cancel()
		writers.Wait()
		last := net.leader()
		net.put(last, "last", "1")
		for key, err := range outcome {
			found := last.Get([]byte(key)).Found
			var elsewhere *NotLeaderError
			switch {
			case err == nil:
				if !found {
					t.Errorf("%s was acknowledged and is lost", key)
				}
			case errors.As(err, &elsewhere), errors.Is(err, ErrNoLeader), errors.Is(err, ErrBusy):
				if found {
					t.Errorf("%s was written, and refused with %v", key, err)
				}
			case errors.Is(err, ErrUnknownOutcome):
			default:
				t.Errorf("%s: %v", key, err)
			}
		}
		for _, n := range nodes {
			net.await("the answers of "+n.ID(), func() bool {
				b := n.batcher
				b.mu.Lock()
				defer b.mu.Unlock()
				return len(b.inFlight) == 0 && len(b.waiting) == 0 && b.pending.Load() == 0 && !b.lateTimerSet && math.Abs(b.backlog) < 1e-6
			})
		}
	})
}
