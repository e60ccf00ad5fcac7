package node

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node/internal/peers"
)

func TestOnCommitIsCalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &fakeLog{state: fsm.New(), round: time.Millisecond}
		b := newBatcher(log.apply, maxEntryCommands, oldest(), new(atomic.Int32))
		var told []Commit
		b.commits.observe = func(c Commit) { told = append(told, c) }
		log.applied = func(index uint64, data []byte, results []fsm.Result, err error) {
			b.noteQuorum()
			time.Sleep(3 * time.Microsecond) // for this node's own disk
			b.noteCommitted()
			time.Sleep(time.Microsecond) // applying takes time
			b.applied(index, data, results, err)
		}
		defer closeBatcher(t, b)
		if _, err := b.propose(t.Context(), put("a", 1), command.Noop(), put("b", 1)); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		want := Commit{Commands: 3, Writes: 2, Replicated: time.Millisecond + 3*time.Microsecond, Applied: time.Microsecond, Followers: time.Millisecond, Disk: 3 * time.Microsecond}
		if len(told) != 1 || told[0] != want {
			t.Errorf("it told of %+v, want %+v", told, want)
		}
	})
}

// Proposals that share an entry have the entry's times, and their own start time.
func TestOnProposalIsCalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &fakeLog{state: fsm.New(), round: time.Millisecond}
		b := newBatcher(log.apply, maxEntryCommands, oldest(), new(atomic.Int32))
		type key struct{}
		told := make(chan Proposal, 3)
		b.commits.proposed = func(ctx context.Context, p Proposal) {
			if ctx.Value(key{}) != nil {
				told <- p
			}
		}
		log.applied = func(index uint64, data []byte, results []fsm.Result, err error) {
			b.noteCommitted()
			time.Sleep(time.Microsecond)
			b.applied(index, data, results, err)
		}
		defer closeBatcher(t, b)
		began, followed := time.Now(), context.WithValue(t.Context(), key{}, true)
		first := put("a", 100)
		if _, err := b.propose(followed, first); err != nil {
			t.Fatal(err)
		}
		want := Proposal{
			Began: began, Sent: began, Committed: began.Add(time.Millisecond), Ended: began.Add(time.Millisecond + time.Microsecond),
			Index: 1, Commands: 1, Bytes: 1 + command.Size(first),
		}
		if got := <-told; got != want {
			t.Errorf("it told of\n%+v, want\n%+v", got, want)
		}

		// An abandoned proposal was still sent.
		short, cancel := context.WithTimeout(followed, 100*time.Microsecond)
		defer cancel()
		_, err := b.propose(short, put("b", 1))
		got := <-told
		if !errors.Is(err, ErrUnknownOutcome) || got.Err != err || got.Sent.IsZero() || !got.Committed.IsZero() { //nolint:errorlint // the identical error
			t.Errorf("for %v it told of %+v", err, got)
		}
		time.Sleep(time.Second) // until it is applied
	})
}

// A leader reports each disk that has an entry, including its own.
func TestOnStoredIsCalled(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		var mu sync.Mutex
		stored := map[string]uint64{}
		var last Proposal
		cfg := net.config("n0")
		cfg.Bootstrap = true
		cfg.OnStored = func(member string, index uint64) {
			mu.Lock()
			defer mu.Unlock()
			stored[member] = max(stored[member], index)
		}
		cfg.OnProposal = func(_ context.Context, p Proposal) {
			mu.Lock()
			defer mu.Unlock()
			last = p
		}
		leader := net.start(cfg)
		net.join(net.config("n1"))
		net.join(net.config("n2"))
		for range 3 { // the first requests to a follower are sent singly, the rest through a pipeline
			net.put(leader, "a", "1")
			mu.Lock()
			written := last
			mu.Unlock()
			if written.Index == 0 || written.Err != nil || written.Bytes <= command.Size(command.Noop()) {
				t.Fatalf("the write was told as %+v", written)
			}
			net.await("all disks to have it", func() bool {
				mu.Lock()
				defer mu.Unlock()
				return stored["n0"] >= written.Index && stored["n1"] >= written.Index && stored["n2"] >= written.Index
			})
		}
	})
}

// closedPipeline closes its response channel on Close, as third-party transports may.
type closedPipeline struct {
	raft.AppendPipeline
	answers chan raft.AppendFuture
}

func (p closedPipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

func (p closedPipeline) Close() error {
	close(p.answers)
	return nil
}

func TestPipelinesThatCloseTheirAnswers(t *testing.T) {
	n := &Node{cfg: Config{OnStored: func(string, uint64) {}}, peers: peers.New(time.Second)}
	synctest.Test(t, func(t *testing.T) { // which waits for all goroutines
		for range 100 {
			if err := n.newPipeline("n1", 1, closedPipeline{answers: make(chan raft.AppendFuture)}).Close(); err != nil {
				t.Error(err)
			}
		}
	})
}
