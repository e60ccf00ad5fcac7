package node

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/await"
)

const (
	// An entry is closed at these limits. They bound what one sync carries and
	// how long the state is locked for one entry; beyond a few hundred commands a
	// larger entry saves nothing more. The first is Timing.EntryCommands' default.
	maxEntryCommands = 512
	maxEntryBytes    = 1 << 20

	// Commands in entries that wait for their turn, at about which others wait outside.
	maxCommandsWaiting = 8 * maxEntryCommands

	// Entries handed to Raft whose answers have not come yet.
	maxEntriesInFlight = 128

	// longestGather is how long proposals may wait for the entry before theirs. It
	// bounds what a distant quorum, whose answers take longer, adds to a write.
	longestGather = 2 * time.Millisecond
)

// entry is what becomes one entry of the log: commands that were proposed at about
// the same time. All who proposed them wait for the same answer.
type entry struct {
	data      []byte // as command.Append made it
	commands  int
	part      float64 // of a full entry
	begun     time.Time
	sent      time.Time
	index     uint64           // in the log, once it is applied
	committed time.Time        // the same
	future    raft.ApplyFuture // nil until Raft has taken it
	late      bool             // somebody waits for the future

	answered chan struct{} // closed when the answer is there:
	results  []fsm.Result  // of the commands
	err      error         // raft's, or why the replica failed
}

// batcher does group commit: proposals that come at about the same time share one log
// entry, and so one sync on every node. An entry is sent at once when no other is on its
// way, else when the previous one is answered, or after longestGather. So a burst costs
// few entries, and a lone write waits for nothing.
type batcher struct {
	apply   func(data []byte, timeout time.Duration) raft.ApplyFuture
	most    int            // commands of an entry
	version *atomic.Uint32 // of the entries
	under   *atomic.Int32  // entries that are on their way
	commits commits        // as the state machine sees them
	done    chan struct{}  // has room for one: an entry was answered, or the batcher closed
	ended   chan struct{}  // closed when every answer was given

	answered atomic.Pointer[time.Time] // when the last answer came
	paused   atomic.Int64              // how long no entry was on its way before the last one went

	mu       sync.Mutex
	closed   bool
	stopped  bool          // nothing more is sent
	held     bool          // nothing is sent for now
	waiting  []*entry      // the last one takes proposals
	some     chan struct{} // has room for one: an entry waits, or the batcher closed
	room     await.Signal  // an entry waits no more
	inFlight []*entry      // not answered yet
	look     *time.Timer   // for late answers; stopped while nothing is in flight
	looking  bool
	size     int     // of the entry that went last
	backlog  float64 // full entries' worth of proposals that were not answered
	pace     pace
}

// newBatcher writes entries of the version that it finds there, and counts in under
// those whose answers it waits for.
func newBatcher(apply func([]byte, time.Duration) raft.ApplyFuture, most int, version *atomic.Uint32, under *atomic.Int32) *batcher {
	b := &batcher{
		apply:   apply,
		most:    most,
		version: version,
		under:   under,
		done:    make(chan struct{}, 1),
		ended:   make(chan struct{}),
		some:    make(chan struct{}, 1),
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.look, b.looking = time.AfterFunc(lateAnswer, b.awaitLate), true
	go b.send()
	return b
}

// propose returns the results of commands that go into one entry, or raft's error.
// ErrBusy and ErrClosed mean that they were certainly not proposed; a context that
// ends later leaves the outcome unknown. The commands are the caller's again when it
// returns.
func (b *batcher) propose(ctx context.Context, commands ...*pb.Command) ([]fsm.Result, error) {
	began := b.commits.beginProposal()
	e, first, err := b.add(ctx, commands)
	if err != nil {
		return nil, err
	}
	select {
	case <-e.answered:
		b.tellProposal(ctx, began, e, nil)
		if e.err != nil {
			return nil, e.err
		}
		return e.results[first : first+len(commands)], nil
	case <-ctx.Done():
		err := fmt.Errorf("%w: %w before it was applied", ErrUnknownOutcome, ctx.Err())
		b.tellProposal(ctx, began, e, err)
		return nil, err
	}
}

// add puts commands into the entry that waits last, and says how many others that
// had. It is the backpressure on writes: while too many entries wait, it blocks until one
// is sent, or returns ErrBusy when ctx ends.
func (b *batcher) add(ctx context.Context, commands []*pb.Command) (e *entry, first int, err error) {
	size := 0
	for _, c := range commands {
		size += command.Size(c)
	}
	part := b.part(len(commands), size)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.backlog += part
	defer func() {
		if err != nil {
			b.backlog -= part
		}
	}()
	for e = b.open(size); e == nil; e = b.open(size) {
		if b.closed {
			return nil, 0, ErrClosed
		}
		room := b.room.Next()
		b.mu.Unlock()
		select {
		case <-room:
			b.mu.Lock()
		case <-ctx.Done():
			b.mu.Lock()
			return nil, 0, ErrBusy
		}
	}
	data := e.data
	for _, c := range commands {
		if data, err = command.Append(data, c); err != nil {
			return nil, 0, fmt.Errorf("encode command: %w", err)
		}
	}
	first = e.commands
	e.data, e.commands, e.part = data, first+len(commands), e.part+part
	return e, first, nil
}

// open is the entry that takes so many bytes more, nil if there is none. Who found
// that the cluster uses a version gets an entry of it, or a newer one.
func (b *batcher) open(size int) *entry {
	n, version := len(b.waiting), byte(b.version.Load())
	if n > 0 {
		if e := b.waiting[n-1]; e.data[0] == version && e.commands < b.most && len(e.data)+size <= maxEntryBytes {
			return e
		}
	}
	if b.closed || n > maxCommandsWaiting/b.most {
		return nil
	}
	// It will be about as large as the one before.
	e := &entry{data: make([]byte, 1, max(1+size, b.size*5/4)), begun: time.Now(), answered: make(chan struct{})}
	e.data[0] = version
	if b.waiting = append(b.waiting, e); n == 0 {
		b.some <- struct{}{}
	}
	return e
}

// close takes no more proposals, refuses those that wait, and says whether all
// others are answered within timeout. It can be called again.
func (b *batcher) close(timeout time.Duration) bool {
	b.mu.Lock()
	if !b.closed {
		b.closed = true
		for _, e := range b.waiting {
			e.err = ErrClosed
			close(e.answered)
		}
		if len(b.waiting) == 0 {
			b.some <- struct{}{}
		}
		b.waiting = nil
		b.room.Send()
		b.tellSender()
	}
	b.mu.Unlock()
	b.awaitLate()
	t := time.NewTimer(timeout)
	defer t.Stop()
	select {
	case <-b.ended:
		return true
	case <-t.C:
		return false
	}
}

func (b *batcher) send() {
	defer b.stop()
	turn := time.NewTimer(longestGather)
	defer turn.Stop()
	for range b.some {
		b.awaitTurn(turn)
		runtime.Gosched() // who is about to propose does so first
		e := b.take()
		if e == nil {
			return
		}
		b.notePause()
		b.under.Add(1)
		future := b.apply(e.data, 0)
		b.mu.Lock()
		e.future = future
		b.mu.Unlock()
	}
}

func (b *batcher) stop() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stopped = true
	b.endIfOver()
}

// endIfOver is called with mu held.
func (b *batcher) endIfOver() {
	if b.stopped && len(b.inFlight) == 0 {
		b.look.Stop()
		close(b.ended)
	}
}

func (b *batcher) notePause() {
	pause := time.Duration(0)
	if last := b.answered.Load(); b.under.Load() == 0 && last != nil {
		pause = time.Since(*last)
	}
	b.paused.Store(int64(pause))
}

// pause is how long no entry was on its way before the last one went.
func (b *batcher) pause() time.Duration { return time.Duration(b.paused.Load()) }

// awaitTurn returns when no entry is on its way, or longestGather later. Where no two
// commands share an entry, waiting would gather nothing.
func (b *batcher) awaitTurn(longest *time.Timer) {
	if b.most == 1 || b.under.Load() == 0 {
		return
	}
	longest.Reset(longestGather)
	for b.under.Load() > 0 {
		select {
		case <-b.done:
		case <-longest.C:
			return
		}
	}
}

// hold has proposals wait until release, and returns once those before them are answered, or after
// longest.
func (b *batcher) hold(longest time.Duration) (release func()) {
	const look = time.Millisecond
	b.mu.Lock()
	defer b.mu.Unlock()
	b.held = true
	for began := time.Now(); len(b.inFlight) > 0 && time.Since(began) < longest; {
		b.mu.Unlock()
		time.Sleep(look)
		b.mu.Lock()
	}
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.held = false
		b.tellSender()
	}
}

// take returns the entry that waited for longest, nil if the batcher is closed. While as
// many are in flight as may be, or they are held, it waits.
func (b *batcher) take() *entry {
	b.mu.Lock()
	defer b.mu.Unlock()
	for !b.closed && (b.held || len(b.inFlight) >= maxEntriesInFlight) {
		b.mu.Unlock()
		<-b.done
		b.mu.Lock()
	}
	if b.closed {
		return nil
	}
	e := b.waiting[0]
	b.waiting[0], b.waiting = nil, b.waiting[1:]
	e.sent = time.Now()
	b.inFlight = append(b.inFlight, e)
	b.size = len(e.data)
	if !b.looking {
		b.looking = true
		b.look.Reset(lateAnswer)
	}
	if len(b.waiting) > 0 {
		b.some <- struct{}{}
	}
	b.room.Send()
	return e
}

// lateAnswer is when somebody waits for what Raft says of an entry. Most are applied
// before.
const lateAnswer = 20 * time.Millisecond

// applied hands out the results of an entry that this node has applied, if it was
// proposed here. Raft would answer its future next, and two more goroutines would have to
// be woken on the way to who waits.
func (b *batcher) applied(index uint64, data []byte, results []fsm.Result, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.inFlight { // it is the first one
		if &e.data[0] == &data[0] {
			e.index, e.committed = index, b.commits.at
			b.answer(e, results, notApplied(err))
			b.tellCommit(e)
			return
		}
	}
}

// notApplied is the error of proposals in an entry that the state machine failed on.
func notApplied(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
}

// awaitLate has somebody wait for what Raft says of each entry that is not applied soon: it
// may have refused it, or lead no more.
func (b *batcher) awaitLate() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.inFlight {
		if e.future != nil && !e.late && (b.closed || time.Since(e.sent) >= lateAnswer) {
			e.late = true
			go b.await(e, e.future)
		}
	}
	if b.looking = len(b.inFlight) > 0; b.looking {
		b.look.Reset(lateAnswer)
	}
}

func (b *batcher) await(e *entry, future raft.ApplyFuture) {
	err := future.Error()
	var results []fsm.Result
	if err == nil {
		switch answer := future.Response().(type) {
		case []fsm.Result:
			results = answer
		case error:
			err = notApplied(answer)
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.answer(e, results, err)
}

// answer wakes those who wait for e, unless it was answered or abandoned. It is called
// with mu held.
func (b *batcher) answer(e *entry, results []fsm.Result, err error) {
	i := slices.Index(b.inFlight, e)
	if i < 0 {
		return
	}
	b.inFlight = slices.Delete(b.inFlight, i, i+1)
	e.results, e.err = results, err
	close(e.answered)
	now := time.Now()
	b.answered.Store(&now)
	b.under.Add(-1)
	b.backlog -= e.part
	b.pace.answered(e.part, now.Sub(e.begun), now)
	if b.backlog < 1 {
		b.pace.forget()
	}
	b.tellSender()
	b.endIfOver()
}

func (b *batcher) tellSender() {
	select {
	case b.done <- struct{}{}:
	default: // it has not seen the one before yet
	}
}

// abandon tells those who still wait for an answer that none will come.
// hashicorp/raft drops entries that are queued for the state machine when it
// shuts down (runFSM in its fsm.go), and whoever waits for one waits for ever:
// the goroutine that does is left behind.
func (b *batcher) abandon() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.inFlight {
		e.err = fmt.Errorf("%w: the node stopped before it was applied", ErrUnknownOutcome)
		close(e.answered)
	}
	b.inFlight = nil
	b.looking = false
	b.look.Stop()
}
