package node

import (
	"context"
	"errors"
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
	"github.com/forkbikash/keyval/core/internal/inflight"
	"github.com/forkbikash/keyval/core/internal/inorder"
)

const (
	// An entry is closed when it reaches one of these limits. They bound the size of one sync and
	// how long one entry locks the state; beyond a few hundred commands, a larger entry gains
	// nothing. maxEntryCommands is the default of Timing.EntryCommands.
	maxEntryCommands = 512
	maxEntryBytes    = 1 << 20

	// timeBytes is the room that an entry needs for its time.
	timeBytes = 8

	// Proposers block once about this many commands are queued.
	maxCommandsWaiting = 8 * maxEntryCommands

	// The maximum number of entries handed to Raft and not yet answered.
	maxEntriesInFlight = 128
)

// entry is a batch of commands, proposed at about the same time, that becomes one log entry. All
// its proposers wait for the same answer.
type entry struct {
	data      []byte // built by command.Append
	commands  int
	writes    int     // see Commit
	fraction  float64 // of a full entry
	begun     time.Time
	sent      time.Time
	index     uint64           // log index; set when it is applied
	committed time.Time        // set when it is applied
	future    raft.ApplyFuture // nil until Raft has accepted it
	express   bool             // it is sent before the ordinary entries; see fairness
	late      bool             // a goroutine is waiting for the future
	attempt   inflight.Entry   // tells the outcome if this node is deposed

	answered chan struct{} // closed once results and err are set
	results  []fsm.Result  // one per command
	err      error         // from Raft, or why the replica failed
}

// batcher implements group commit: proposals that arrive at about the same time share one log
// entry, and therefore one sync on every node. An entry is sent immediately if none is in flight,
// and otherwise when the previous one is answered or far enough ahead; see spacing. A burst thus
// takes few entries, and a lone write does not wait.
type batcher struct {
	apply       func(data []byte) raft.ApplyFuture
	correction  func() time.Duration // of the clock that dates entries; may be nil
	maxCommands int                  // per entry
	version     *atomic.Uint32       // version of new entries
	pending     *atomic.Int32        // number of entries in flight
	commits     commits              // commit times, as the state machine sees them
	done        chan struct{}        // capacity 1: an entry was answered, or the batcher closed
	ended       chan struct{}        // closed when all entries are answered after close

	answered atomic.Pointer[time.Time] // when the last answer arrived
	paused   atomic.Int64              // idle time before the last entry was sent

	mu           sync.Mutex
	closed       bool
	stopped      bool          // the sender has exited
	suspended    bool          // sending is suspended
	waiting      []*entry      // the last one accepts proposals
	entriesReady chan struct{} // capacity 1: an entry is waiting, or the batcher closed
	spaceFreed   await.Signal  // an entry has left waiting
	inFlight     []*entry      // not answered yet
	lateTimer    *time.Timer   // runs awaitLate; stopped while nothing is in flight
	lateTimerSet bool
	spare        []byte  // an empty buffer for the next entry
	backlog      float64 // unanswered proposals, measured in full entries
	pace         pace
	spacing      spacing
	fairness     fairness
}

// newBatcher returns a batcher that writes entries of the current value of version, and counts the
// entries in flight in pending.
func newBatcher(apply func([]byte) raft.ApplyFuture, maxCommands int, version *atomic.Uint32, pending *atomic.Int32) *batcher {
	b := &batcher{
		apply:        apply,
		maxCommands:  maxCommands,
		version:      version,
		pending:      pending,
		spacing:      spacing{cost: maxEntryCost},
		done:         make(chan struct{}, 1),
		ended:        make(chan struct{}),
		entriesReady: make(chan struct{}, 1),
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lateTimer, b.lateTimerSet = time.AfterFunc(lateAfter, b.awaitLate), true
	go b.send()
	return b
}

// propose adds commands to one entry and returns their results, or Raft's error. ErrBusy and
// ErrClosed mean that they were definitely not proposed; if ctx ends later, the outcome is unknown.
// The caller may reuse the commands once propose returns.
func (b *batcher) propose(ctx context.Context, commands ...*pb.Command) ([]fsm.Result, error) {
	began := b.commits.beginProposal()
	size := 0
	for _, c := range commands {
		size += command.Size(c)
	}
	queued := inorder.FromContext(ctx)
	e, first, claim, err := b.add(ctx, commands, size, queued != nil)
	defer b.release(claim)
	if err != nil {
		return nil, err
	}
	if queued != nil {
		queued()
	}
	select {
	case <-e.answered:
		results, err := e.outcome(ctx)
		b.reportProposal(ctx, began, e, err)
		if err != nil {
			return nil, err
		}
		return results[first : first+len(commands)], nil
	case <-ctx.Done():
		err := fmt.Errorf("%w: %w before it was applied", ErrUnknownOutcome, ctx.Err())
		b.reportProposal(ctx, began, e, err)
		return nil, err
	}
}

// outcome returns the results of an answered entry. If Raft has lost leadership, it waits for the next
// leader to commit or discard the entry. A discarded entry is like one that Raft has rejected.
func (e *entry) outcome(ctx context.Context) ([]fsm.Result, error) {
	if errors.Is(e.err, raft.ErrLeadershipLost) {
		switch results, outcome := e.attempt.Await(ctx); outcome {
		case inflight.Applied:
			return results, nil
		case inflight.Lost:
			return nil, raft.ErrNotLeader
		}
	}
	return e.results, e.err
}

// add appends commands to the last waiting entry, and returns the entry and the position of the
// first command in it. It applies backpressure to writes: while too many entries are waiting, it
// blocks until one is sent, or returns ErrBusy when ctx ends. Ordered commands overtake no others.
func (b *batcher) add(ctx context.Context, commands []*pb.Command, size int, ordered bool) (e *entry, first int, claim claim, err error) {
	part := b.fraction(len(commands), size)
	b.mu.Lock()
	defer b.mu.Unlock()
	claim, express := b.claim(commands, part)
	express = express && !ordered
	b.backlog += part
	defer func() {
		if err != nil {
			b.backlog -= part
		}
	}()
	for e = b.openEntry(size, express); e == nil; e = b.openEntry(size, express) {
		if b.closed {
			return nil, 0, claim, ErrClosed
		}
		freed := b.spaceFreed.Next()
		b.mu.Unlock()
		select {
		case <-freed:
			b.mu.Lock()
		case <-ctx.Done():
			b.mu.Lock()
			return nil, 0, claim, ErrBusy
		}
	}
	data := e.data
	for _, c := range commands {
		if data, err = command.Append(data, c); err != nil {
			return nil, 0, claim, fmt.Errorf("encode command: %w", err)
		}
	}
	if end := b.laneEnd(express); end == 0 || b.waiting[end-1] != e {
		if b.waiting = slices.Insert(b.waiting, end, e); len(b.waiting) == 1 {
			b.entriesReady <- struct{}{}
		} else if express {
			b.wakeSender()
		}
	}
	for _, c := range commands {
		if sheddable(c) {
			e.writes++
		}
	}
	first = e.commands
	e.data, e.commands, e.fraction = data, first+len(commands), e.fraction+part
	return e, first, claim, nil
}

// openEntry returns the last waiting entry of a lane if it has space for size more bytes, or else a new
// one that the caller must queue, or nil if too many are waiting. A caller that has seen the cluster use
// a version gets an entry of that version or a newer one.
func (b *batcher) openEntry(size int, express bool) *entry {
	n, version, window := b.laneEnd(express), byte(b.version.Load()), b.window()
	if n > 0 {
		e := b.waiting[n-1]
		fits := e.commands < b.maxCommands && len(e.data)+size <= maxEntryBytes && (express || e.fraction < window/2)
		if fits && e.express == express && e.data[0] == version {
			return e
		}
	}
	if b.closed || n > int(float64(maxCommandsWaiting/b.maxCommands)/min(1, window/2)) {
		return nil
	}
	data := append(slices.Grow(b.spare, 1+size+timeBytes), version)
	b.spare = nil
	return &entry{data: data, begun: time.Now(), express: express, answered: make(chan struct{})}
}

// close stops accepting proposals, rejects the waiting ones, and reports whether those in flight
// were answered within timeout. It can be called more than once.
func (b *batcher) close(timeout time.Duration) bool {
	b.mu.Lock()
	if !b.closed {
		b.closed = true
		for _, e := range b.waiting {
			e.err = ErrClosed
			close(e.answered)
		}
		if len(b.waiting) == 0 {
			b.entriesReady <- struct{}{}
		}
		b.waiting = nil
		b.spaceFreed.Send()
		b.wakeSender()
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
	turn := time.NewTimer(maxBatchDelay)
	defer turn.Stop()
	for range b.entriesReady {
		b.awaitTurn(turn)
		runtime.Gosched() // let runnable proposers join this entry
		e := b.take()
		if e == nil {
			return
		}
		b.notePause()
		b.pending.Add(1)
		future := b.apply(e.data)
		b.mu.Lock()
		e.future = future
		b.mu.Unlock()
	}
}

func (b *batcher) stop() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stopped = true
	b.finishIfIdle()
}

// finishIfIdle is called with mu held.
func (b *batcher) finishIfIdle() {
	if b.stopped && len(b.inFlight) == 0 {
		b.lateTimer.Stop()
		close(b.ended)
	}
}

func (b *batcher) notePause() {
	pause := time.Duration(0)
	if last := b.answered.Load(); b.pending.Load() == 0 && last != nil {
		pause = time.Since(*last)
	}
	b.paused.Store(int64(pause))
}

// pause returns how long the batcher was idle before it sent the last entry.
func (b *batcher) pause() time.Duration { return time.Duration(b.paused.Load()) }

// stalledFor returns how long entries have been in flight without any answer.
func (b *batcher) stalledFor() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.inFlight) == 0 {
		return 0
	}
	since := b.inFlight[0].sent
	if last := b.answered.Load(); last != nil {
		since = later(since, *last)
	}
	return time.Since(since)
}

// awaitTurn waits until no entry is in flight, for at most maxBatchDelay. It does not wait if
// entries hold only one command each.
func (b *batcher) awaitTurn(longest *time.Timer) {
	if b.maxCommands == 1 || b.pending.Load() == 0 {
		return
	}
	delay := b.batchDelay()
	if delay <= 0 {
		return
	}
	longest.Reset(delay)
	for b.pending.Load() > 0 {
		select {
		case <-b.done:
		case <-longest.C:
			return
		}
	}
}

// batchDelay returns how long the next entry may wait. If the quorum is distant or answers are late,
// the next answer will hardly arrive in that time. The delay then only spaces the entries, and counts
// from the previous one.
func (b *batcher) batchDelay() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	gap := b.spacing.gap()
	if n := len(b.inFlight); n > 0 && (gap < maxBatchDelay || time.Since(b.inFlight[0].sent) >= lateAfter) {
		return gap - time.Since(b.inFlight[n-1].sent)
	}
	return gap
}

// idle reports whether no entry is in flight.
func (b *batcher) idle() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.inFlight) == 0
}

// suspend stops sending until release is called.
func (b *batcher) suspend() (release func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.suspended = true
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.suspended = false
		b.wakeSender()
	}
}

// take returns the oldest waiting entry, or nil if the batcher is closed. It blocks while
// maxEntriesInFlight are in flight or sending is suspended.
func (b *batcher) take() *entry {
	var correction time.Duration
	if b.correction != nil {
		correction = b.correction() // before mu, because it may wait for the state
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for !b.closed && (b.suspended || len(b.inFlight) >= maxEntriesInFlight || b.holdsBack()) {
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
	e.data = command.AppendTime(e.data, e.sent.Add(correction))
	b.inFlight = append(b.inFlight, e)
	if cap(e.data) <= 2*maxEntryBytes { // one copy costs less than growing a buffer for each entry
		b.spare, e.data = e.data[:0], slices.Clone(e.data)
	}
	if !b.lateTimerSet {
		b.lateTimerSet = true
		b.lateTimer.Reset(lateAfter)
	}
	if len(b.waiting) > 0 {
		b.entriesReady <- struct{}{}
	}
	b.spaceFreed.Send()
	return e
}

// lateAfter is how long an entry may be in flight before a goroutine waits for its Raft future.
// Most entries are applied sooner.
const lateAfter = 20 * time.Millisecond

// applied delivers the results of an applied entry, if it was proposed on this node. Waiting for
// Raft to resolve the future instead would cost two more goroutine wakeups.
func (b *batcher) applied(index uint64, data []byte, results []fsm.Result, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if e := b.find(data); e != nil {
		e.index, e.committed = index, b.commits.at
		b.complete(e, results, notApplied(err))
		b.reportCommit(e)
	}
}

// track tells t where Raft is appending the entries in flight.
func (b *batcher) track(logs []*raft.Log, t *inflight.Tracker) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range logs {
		if e := b.find(l.Data); e != nil {
			t.Appended(&e.attempt, l.Index, l.Term)
		}
	}
}

// find returns the entry in flight that shares its memory with data, or nil. The caller must hold mu.
func (b *batcher) find(data []byte) *entry {
	for _, e := range b.inFlight {
		if len(data) > 0 && &e.data[0] == &data[0] {
			return e
		}
	}
	return nil
}

// notApplied returns the error for proposals whose entry the state machine failed to apply.
func notApplied(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
}

// awaitLate starts a goroutine that waits for the Raft future of each late entry. Raft may have
// rejected the entry, or lost leadership.
func (b *batcher) awaitLate() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.inFlight {
		if e.future != nil && !e.late && (b.closed || time.Since(e.sent) >= lateAfter) {
			e.late = true
			go b.await(e, e.future)
		}
	}
	if b.lateTimerSet = len(b.inFlight) > 0; b.lateTimerSet {
		b.lateTimer.Reset(lateAfter)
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
	b.complete(e, results, err)
}

// complete wakes the proposers of e, unless e was already answered or abandoned. The caller must
// hold mu.
func (b *batcher) complete(e *entry, results []fsm.Result, err error) {
	i := slices.Index(b.inFlight, e)
	if i < 0 {
		return
	}
	b.inFlight = slices.Delete(b.inFlight, i, i+1)
	e.results, e.err = results, err
	close(e.answered)
	now := time.Now()
	b.answered.Store(&now)
	b.pending.Add(-1)
	b.backlog -= e.fraction
	b.spacing.answered(now.Sub(e.sent))
	b.fairness.answered(e, e.fraction+unanswered(b.inFlight, false), now)
	if !e.express {
		b.pace.answered(e.fraction, now.Sub(e.begun), now)
	}
	if b.backlog < 1 {
		b.pace.forget()
	}
	b.wakeSender()
	b.finishIfIdle()
}

func (b *batcher) wakeSender() {
	select {
	case b.done <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// abandon fails all proposals that are still in flight. On shutdown, hashicorp/raft drops the
// entries queued for the state machine (runFSM in its fsm.go) and never resolves their futures, so
// a goroutine that waits for one is leaked.
func (b *batcher) abandon() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.inFlight {
		e.err = fmt.Errorf("%w: the node stopped before it was applied", ErrUnknownOutcome)
		close(e.answered)
	}
	b.inFlight = nil
	b.lateTimerSet = false
	b.lateTimer.Stop()
}
