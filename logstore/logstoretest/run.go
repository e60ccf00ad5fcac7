package logstoretest

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/forkbikash/keyval/logstore/internal/kit"
)

// These texts identify kinds of failure, whose errors do not cross the process boundary.
const (
	failedToOpen  = "the store fails to open"
	failedToWrite = "the store refuses a write"
)

// A run takes a store through steps, and compares it with a model.
type run struct {
	progress
	ask      func(request) (reply, error)
	dir      string
	volatile bool
	sim      *simulation // nil on a real disk
	reads    int         // the number of older entries to read after a restart

	state   storeState
	excused bool // the store may refuse or exit, until it is restarted
	refused bool // a write has failed since then
	struck  bool // the fault of a step has happened

	// restarted is set once the store may have found data that was not durable, and
	// onlyFound while it has acknowledged nothing since.
	restarted, onlyFound bool

	// promises has each promise that the run has put to the test, and how it was broken, if so.
	promises map[CrashPromise]error
}

// progress is the part of a run from which another can continue.
type progress struct {
	model
	monotonic bool
	steps     []step
	history   []string // what each step did, except for those that did nothing
}

type storeState int

const (
	closed storeState = iota
	running
	dead // it has failed to open, or its process has ended, and only a restart helps
)

func (p *progress) clone() progress {
	return progress{p.model.clone(), p.monotonic, slices.Clip(p.steps), slices.Clip(p.history)}
}

func (r *run) say(what string) { r.history = append(r.history, what) }

// amend adds to the description of the current step.
func (r *run) amend(more string) {
	last := len(r.history) - 1
	r.history = append(slices.Clip(r.history[:last]), r.history[last]+more) // other runs share it
}

// do takes steps until the store does something wrong.
func (r *run) do(steps ...step) error {
	for _, s := range steps {
		if err := r.step(s); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) step(s step) (err error) {
	if r.state == closed && s.kind != stepOpen && s.kind < stepClose {
		if err := r.step(step{kind: stepOpen}); err != nil {
			return err
		}
	}
	r.steps = append(r.steps, s)
	switch {
	case s.kind >= stepClose:
		err = r.stop(s)
	case r.state == dead, r.state == running && s.kind == stepOpen:
	case s.kind == stepOpen:
		r.say("open")
		err = r.sim.during(r, s, &r.model, func() error { return r.open(s) })
	case s.kind == stepRead:
		r.say("read")
		err = r.sim.during(r, s, &r.model, func() error { return r.verify(s, r.reads, false) })
	default:
		err = r.write(s)
	}
	if errors.Is(err, errCrashDeath) && r.excused {
		r.amend(", and the process exits")
		r.state, err = dead, nil
	}
	return err
}

// stop closes the store, kills its process or cuts the power.
func (r *run) stop(s step) error {
	if r.volatile {
		return nil
	}
	if s.kind == stepClose && r.state == running {
		r.say("close")
		err := r.sim.during(r, s, &r.model, func() error {
			a, err := r.ask(request{Close: true})
			if r.state = closed; a.Err != "" && !r.tolerates() {
				return fmt.Errorf("the store fails to close: %s", a.Err)
			}
			return err
		})
		if r.excused && s.fault.nth > 0 {
			r.state = dead
		}
		if !r.excused || r.state == dead || err != nil && !errors.Is(err, errCrashDeath) {
			return err
		}
	}
	switch {
	case r.sim == nil || s.kind == stepClose && r.state == closed && !r.excused:
	case s.kind == stepCut:
		r.say(r.sim.cut(r, s))
	default:
		r.sim.kill()
		if r.sim.guarded {
			r.sim.disk.SyncAll()
		}
		r.say("the process is restarted")
		r.restarted, r.onlyFound = true, true
	}
	r.state, r.excused, r.refused = closed, s.loss == flippedBit, false
	return nil
}

func (r *run) open(s step) error {
	a, err := r.ask(request{Open: r.dir})
	if err == nil && r.restarted && r.struck && !r.tolerates() && mentionsFault(a.Err) {
		// Linux reports a failed write of a mapped file to its next sync, even in another process, but only once.
		r.amend(", which reports the earlier fault, and open again")
		a, err = r.ask(request{Open: r.dir})
	}
	if err == nil && a.Err != "" {
		if r.state = dead; r.tolerates() {
			r.amend(", which fails")
			return nil
		}
		err = errors.New(a.Err)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", failedToOpen, err)
	}
	r.state, r.monotonic = running, a.Monotonic
	if s.seed%4 == 1 && s.fault.nth == 0 {
		return r.verify(s, 1, true) // reads may set up what a write needs, so few come first
	}
	return r.verify(s, r.reads, true)
}

func mentionsFault(text string) bool {
	return strings.Contains(text, syscall.EIO.Error()) || strings.Contains(text, syscall.ENOSPC.Error())
}

// tolerates reports whether the store has a reason to return errors.
func (r *run) tolerates() bool {
	r.excused = r.excused || r.sim.fired()
	return r.excused
}

// verify reads the store, with n of its older entries. If it has just opened, that settles all doubts.
func (r *run) verify(s step, n int, opened bool) error {
	a, err := r.ask(request{Read: r.sample(rand.New(rand.NewPCG(s.seed, 3)), n)})
	if err != nil {
		return err
	}
	unreadable := r.readError(a)
	if unreadable != nil && !r.tolerates() {
		return unreadable
	}
	damaged := r.sim != nil && r.sim.damaged
	if unreadable != nil && damaged {
		return nil
	}
	if err := r.check(a, unreadable == nil && !damaged && (opened || !r.tolerates())); err != nil || damaged {
		return err
	}
	if unreadable != nil {
		if opened {
			r.state = dead // Raft would not start
		}
		return nil
	}
	for i := range r.slots {
		r.slots[i].unread = false
	}
	if opened {
		if len(r.votes) > 1 {
			r.promise(AtomicVote, r.halfVote(*a.Votes), errHalfVote)
		}
		r.adopt(a, r.monotonic)
	}
	return nil
}

func (r *run) promise(p CrashPromise, broken bool, how error) {
	if r.promises == nil {
		r.promises = make(map[CrashPromise]error)
	}
	if !broken {
		how = nil
	}
	r.promises[p] = cmp.Or(r.promises[p], how)
}

// largeEntry is the size above which a store may refuse an entry.
const largeEntry = 1 << 20

func (r *run) write(s step) error {
	rng := rand.New(rand.NewPCG(s.seed, 4))
	q := request{Calls: r.plan(s, r.monotonic)}
	if len(q.Calls) == 0 {
		return nil
	}
	q.Beside = s.beside && r.failed.Kind == 0
	r.say(describe(q))
	number := len(r.history)
	during := r.model.clone()
	for _, c := range q.Calls {
		during.begin(c, number)
	}
	if q.Beside || r.sim == nil && rng.IntN(4) == 0 {
		q.Read = shuffled(rng, during.sample(rng, 8)...)
		q.Read = q.Read[:min(len(q.Read), 32)]
		if log := r.between(0, r.next-1); len(log) > 0 {
			q.Read = append(q.Read, log[len(log)-1].index, log[rng.IntN(len(log))].index, r.next)
		}
	}
	if last := q.Calls[len(q.Calls)-1]; last.Kind == stepReplace && r.sim == nil { // a deposed leader is still sending them
		for _, doomed := range r.between(last.Low, min(last.High, last.Low+63)) {
			q.Read = append(q.Read, doomed.index)
		}
	}
	var a reply
	err := r.sim.during(r, s, &during, func() (err error) {
		a, err = r.ask(q)
		return err
	})
	if r.tolerates(); err != nil || r.state == dead {
		r.model = during
		return err
	}
	if err := r.settle(q.Calls, a.Results, number); err != nil {
		return err
	}
	if err := during.readError(a); err != nil && !r.excused {
		return fmt.Errorf("during the step, %w", err)
	}
	if err := during.check(a, false); err != nil {
		return fmt.Errorf("during the step, %w", err)
	}
	r.sim.acknowledged(r)
	if rng.IntN(3) == 0 {
		return nil // a read may flush what the next write would lose
	}
	return r.verify(s, 8, false)
}

// settle gives the results of the calls to the model.
func (r *run) settle(calls []call, results []result, number int) error {
	failedBefore, failure := r.refused, ""
	for i, c := range calls {
		res := results[i]
		if res == (result{}) && c.Kind != stepCompact && c.Kind != stepSnapshot {
			break // an earlier call failed, or the concurrent one was over
		}
		r.begin(c, number)
		r.end(c, res)
		if failedBefore && res.Made {
			r.promise(FailStop, res.Err == "", errors.New("the store accepts a write after one has failed"))
		}
		switch {
		case res.Err == "":
			r.onlyFound = false
			continue
		case r.excused:
			r.refused = r.refused || res.Made
		case c.Kind == stepAppend && c.Size > largeEntry:
			r.excused = true
		default:
			return fmt.Errorf("%s (%s): %s", failedToWrite, c, res.Err)
		}
		failure = ", which fails"
	}
	r.amend(failure)
	return nil
}

func describe(q request) string {
	switch last := q.Calls[len(q.Calls)-1]; {
	case q.Beside && last.Kind == stepTerm:
		return fmt.Sprintf("%s, while another goroutine sets the term", q.Calls[0])
	case q.Beside && last.Kind == stepVote:
		return fmt.Sprintf("%s, while another goroutine votes", q.Calls[0])
	case q.Beside && slices.ContainsFunc(q.Calls, func(c call) bool { return c.Kind == stepVote }):
		return fmt.Sprintf("%s, while another goroutine appends and votes", q.Calls[0])
	case q.Beside:
		return fmt.Sprintf("%s, while another goroutine appends", q.Calls[0])
	case len(q.Calls) == 1:
		return last.String()
	case len(q.Calls) == 2:
		return fmt.Sprintf("%s, %s", q.Calls[0], last)
	default:
		return fmt.Sprintf("%s, and so on to %s", q.Calls[0], last)
	}
}

// explain says what went wrong after which step, and lists the steps.
func (r *run) explain(err error, seed uint64) error {
	const shown = 24
	var steps strings.Builder
	if omitted := len(r.history) - shown; omitted > 0 {
		fmt.Fprintf(&steps, "\n  (%d earlier steps are not shown)", omitted)
	}
	blamed := len(r.history)
	for i, what := range r.history {
		if what != "open" && what != "read" {
			blamed = i + 1
		}
		if i >= len(r.history)-shown {
			fmt.Fprintf(&steps, "\n%s%d: %s", stepPrefix, i+1, what)
		}
	}
	if blamed == 0 {
		return err
	}
	return fmt.Errorf("after step %d (%s): %w%s\n(%s=%d)", blamed, r.history[blamed-1], err, &steps, CrashSeedEnv, seed)
}

const stepPrefix = "  step "

// shrink looks for a shorter run with the same kind of failure, for about the given time. replay
// takes steps on a new store, and returns the run and its failure.
func shrink(r *run, err error, limit time.Duration, replay func([]step) (*run, error)) (*run, error) {
	if errors.Is(err, errCrashHang) {
		return r, err
	}
	deadline := time.Now().Add(limit)
	kit.Shrink(r.steps, math.MaxInt, func(steps []step) bool {
		if !time.Now().Before(deadline) {
			return false
		}
		shorter, again := replay(steps)
		if again == nil || symptom(again) != symptom(err) || shorter.restarted != r.restarted {
			return false
		}
		r, err = shorter, again
		return true
	})
	return r, err
}

func randomRules() []Rule {
	const source = "log.go:LogStore"
	return []Rule{
		{
			Name: "random", Description: "random appends, deletions, votes and reads, concurrent as in Raft, agree with a model", Source: source,
			Reason: "Raft appends, compacts and reads for each follower on different goroutines. One sync.RWMutex is enough. A deletion must be exact, even if it ends inside a segment or a page.",
			check:  randomly(mixed(5), mixed(5), mixed(5), races),
		},
		{
			Name: "random-batches", Description: "random batches of up to 4,096 entries or 64 MiB, and entries of several MiB, agree with a model", Source: source, Large: true,
			Reason: "A node that catches up reaches these sizes.",
			check:  randomly(batches(maxBatchBytes), largest),
		},
		{
			Name: "random-volume", Description: "a log that repeatedly grows to tens of MiB and shrinks agrees with a model", Source: source, Large: true,
			Reason: "Raft goes on writing while a store compacts its files.",
			check:  randomly(wavesUpTo(72)),
		},
	}
}

// randomly returns the check that takes a run of each workload on the real disk.
func randomly(workloads ...workload) func(*lab) error {
	return func(l *lab) error {
		for i, w := range workloads {
			r, err := l.takeSteps(func(r *run) error {
				files := filler{dir: r.dir}
				for s := range w(newGenerator(l.seed+uint64(i)<<32, files.sawNewFile)) {
					if err := r.step(s); err != nil {
						return err
					}
				}
				return nil
			})
			if err != nil {
				r, err = shrink(r, err, l.shrinkTime, func(steps []step) (*run, error) {
					return l.takeSteps(func(r *run) error { return r.do(steps...) })
				})
				return r.explain(err, l.seed)
			}
		}
		return nil
	}
}

// shrinkTime is how long the kit looks for a shorter run.
const shrinkTime = 5 * time.Second

// takeSteps calls do with a run on a new store, and then reads all of it, also after reopening.
func (l *lab) takeSteps(do func(*run) error) (*run, error) {
	d := &driver{open: l.open, together: together, alive: l.alive}
	r := &run{model: newModel(), volatile: l.volatile, reads: math.MaxInt}
	r.ask = func(q request) (a reply, err error) {
		l.alive()
		err = together(func() (err error) {
			a, err = d.do(q)
			return err
		})
		return a, err
	}
	var err error
	if r.dir, err = os.MkdirTemp(l.dir, "store"); err != nil {
		return r, err
	}
	defer os.RemoveAll(r.dir) //nolint:errcheck // it only saves space
	if err = do(r); err == nil {
		err = r.do(step{kind: stepRead}, step{kind: stepClose}, step{kind: stepOpen})
	}
	if d.store != nil {
		_, _ = r.ask(request{Close: true}) // other steps have checked Close
	}
	return r, err
}
