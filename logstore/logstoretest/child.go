package logstoretest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/internal/kit"
	"github.com/forkbikash/keyval/logstore/syncprobe"
)

// crashChildEnv names the test whose child this process is.
const crashChildEnv = "KEYVAL_CRASH_CHILD"

// crashOrder is a command for a child.
type crashOrder struct {
	Check    bool // check the store that a crash left, instead of running the script
	Dir      string
	Seed     uint64
	Promises CrashPromise

	// Plan replaces the random operations of the script.
	Plan crashPlan

	// From is the operation with which a run begins, on a disk that has the earlier ones.
	From int

	// Exit ends the process after a run, without closing the store.
	Exit bool

	// Rule names the rule to check.
	Rule     string
	Volatile bool

	// Batch, if not 0, replaces filesBatch in the rule filesRule.
	Batch int

	// Speed names the benchmark case to run one turn of.
	Speed string

	// Probe asks whether the store seems to sync.
	Probe bool

	// Limit is how long the store may take for one call, or for one rule.
	Limit time.Duration

	Ops          int // for a run: the maximum number of operations
	Acked, Begun int // for a check: how far the run had got

	// Damaged marks a check in which the store may report corruption.
	Damaged bool

	// Restart marks a check before which only the process has ended, and the power stayed on.
	Restart bool

	// Want is the expected state, for a check after a second crash.
	Want string
}

// crashReport is a report from a child. The child waits for a reply to each one, which
// orders its reports relative to disk operations.
type crashReport struct {
	Event crashEvent
	Op    int
	Err   string
	Has   string // the state of a recovered store
	Said  bool   // whether a damaged store reported the damage
	Took  []time.Duration
	Sync  syncprobe.Result `json:",omitzero"`

	// Locked marks an Err that is errKeepsLock.
	Locked bool
}

type crashEvent string

const (
	crashBegins   crashEvent = "begins"
	crashAcks     crashEvent = "acknowledges"
	crashFails    crashEvent = "fails"
	crashAccepted crashEvent = "accepts after an error"
	crashOpened   crashEvent = "has opened"
	crashRecovers crashEvent = "has a durable state"
	crashDone     crashEvent = "done"
)

// crashAnswer is the reply to a report. It stops the run or lets it continue.
type crashAnswer struct{ Stop bool }

// parentConn is the child's connection to its parent.
type parentConn struct {
	in    *json.Decoder
	out   *json.Encoder
	watch watchdog
}

// crashChild executes orders until there are no more, and then exits.
func crashChild(open logstore.Opener) {
	var measured *runner
	p := new(parentConn)
	p.in, p.out = kit.Parent()
	for {
		var o crashOrder
		if err := p.in.Decode(&o); err == io.EOF {
			os.Exit(0) //nolint:revive // nothing of the test may run in the child
		} else if err != nil {
			p.broken(err)
		}
		p.watch.limit = o.Limit
		p.watch.begin()
		report := crashReport{Event: crashDone}
		var err error
		switch {
		case o.Rule != "":
			err = checkOrdered(open, o)
		case o.Speed != "":
			report.Took, err = speedTurn(open, o, &measured)
		case o.Probe:
			report.Sync, err = syncprobe.Run(o.Dir, open, logstore.Options{})
		case o.Want != "":
			err = crashCompare(open, o.Dir, o.Want)
		case o.Damaged:
			report.Said, err = crashInspect(open, o)
		case o.Check:
			err = crashCheck(open, o, func(n crashReport) { p.sendReport(n) })
		default:
			crashRun(open, o, p)
		}
		if err != nil {
			report.Err, report.Locked = err.Error(), errors.Is(err, errKeepsLock)
		}
		p.sendReport(report)
		p.watch.end() // the next order may take long to come
	}
}

// sendReport sends a report and returns whether to continue.
func (p *parentConn) sendReport(n crashReport) bool {
	p.watch.end() // the parent may take its time
	defer p.watch.begin()
	if err := p.out.Encode(n); err != nil {
		p.broken(err)
	}
	var a crashAnswer
	if err := p.in.Decode(&a); err != nil {
		p.broken(err)
	}
	return !a.Stop
}

// broken ends a child whose parent is gone.
func (*parentConn) broken(err error) {
	fmt.Fprintln(os.Stderr, "crash kit:", err)
	os.Exit(2) //nolint:revive // the parent is gone
}

// crashRun works through the script until it is told to stop or an operation
// fails.
func crashRun(open logstore.Opener, o crashOrder, p *parentConn) {
	script := newCrashScript(o)
	var s logstore.Store
	defer func() {
		if s != nil {
			_ = s.Close() // anything Close does happens after the crash
		}
	}()
	for i := range o.Ops {
		op := script.next()
		if i < o.From {
			continue
		}
		var err error
		if i > 0 && i == o.From {
			if s, err = crashReopen(open, o.Dir, nil); err != nil {
				s = nil
				p.sendReport(crashReport{Event: crashFails, Op: i, Err: fmt.Sprintf("%s before that: %v", failedToOpen, err)})
				return
			}
			p.sendReport(crashReport{Event: crashOpened})
		}
		if !p.sendReport(crashReport{Event: crashBegins, Op: i}) {
			return
		}
		if op.do != nil {
			err = op.do(s)
		} else {
			s, err = crashReopen(open, o.Dir, s)
		}
		if err != nil {
			if s != nil && op.do != nil && o.Promises&FailStop != 0 {
				for _, accepted := range writeAfterFailure(s, script.state) {
					p.sendReport(crashReport{Event: crashAccepted, Op: i, Err: accepted})
				}
			}
			p.sendReport(crashReport{Event: crashFails, Op: i, Err: err.Error()})
			return
		}
		if !p.sendReport(crashReport{Event: crashAcks, Op: i}) {
			return
		}
	}
	if o.Exit {
		os.Exit(1) //nolint:revive,gocritic // the store must not be closed
	}
}

func crashReopen(open logstore.Opener, dir string, s logstore.Store) (logstore.Store, error) {
	if s != nil {
		if err := s.Close(); err != nil {
			return nil, err
		}
	}
	return open(dir, logstore.Options{})
}

// writeAfterFailure writes to a failed store and returns the calls that it accepted.
func writeAfterFailure(s logstore.Store, state *crashState) (accepted []string) {
	last := max(state.last, 1)
	for name, err := range map[string]error{
		"StoreLog":    s.StoreLog(&raft.Log{Index: last + 1, Term: 1 << 40}),
		"SetUint64":   s.SetUint64(crashCurrentTerm, state.term+50),
		"Set":         s.Set(crashVoteCand, []byte("nobody")),
		"DeleteRange": s.DeleteRange(last, last),
	} {
		if err == nil {
			accepted = append(accepted, name)
		}
	}
	return accepted
}

// hangCode is the exit code of a child whose store hangs.
const hangCode = 4

// watchdog ends a child whose store does not respond in time, and reports where it is
// stuck. It runs in the child, because the parent cannot see the child's stacks.
type watchdog struct {
	limit time.Duration
	done  chan struct{}
}

// maxTurns is how many time limits a store gets if it makes progress but is slowed by
// other load.
const maxTurns = 4

func (w *watchdog) begin() {
	w.end()
	w.done = make(chan struct{})
	go watchForHang(w.limit, w.done)
}

func watchForHang(limit time.Duration, done <-chan struct{}) {
	for range maxTurns {
		before := effortSoFar()
		if within(limit, done) {
			return
		}
		if !effortSoFar().since(before).heldUp(limit) {
			break
		}
	}
	all := make([]byte, 1<<20)
	all = all[:runtime.Stack(all, true)]
	fmt.Fprintf(os.Stderr, "%s%v%s\n", kit.HangPrefix, limit, kit.InFunction(string(all)))
	os.Exit(hangCode) //nolint:revive // nothing else ends a store that loops
}

func within(limit time.Duration, done <-chan struct{}) bool {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-done:
		return true
	case <-timer.C:
		return false
	}
}

// effort is the resource usage of a process.
type effort struct {
	worked time.Duration // CPU time
	wrote  int64         // blocks written to disk
}

func (e effort) since(before effort) effort {
	return effort{e.worked - before.worked, e.wrote - before.wrote}
}

// heldUp reports whether this usage within limit suggests a process slowed by other load.
// A looping process uses the CPU all the time, and a deadlocked one not at all.
func (e effort) heldUp(limit time.Duration) bool {
	const least, most = 20, 2 // parts of the limit
	return e.worked < limit/most && (e.worked > limit/least || e.wrote > 0)
}

func (w *watchdog) end() {
	if w.done != nil {
		close(w.done)
		w.done = nil
	}
}
