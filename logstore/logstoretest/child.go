package logstoretest

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// crashChildEnv names the test whose child this process is. Orders come on
// descriptor 3 and news goes to descriptor 4.
const crashChildEnv = "KEYVAL_CRASH_CHILD"

// crashOrder is what a child is told to do.
type crashOrder struct {
	Check    bool // the store that a crash left; else run the script
	Dir      string
	Seed     uint64
	Promises CrashPromise

	// Rule names the one to check.
	Rule     string
	Volatile bool

	// Speed names the case to measure some operations of.
	Speed string

	// Limit is how long the store may take for one call, or for one rule.
	Limit time.Duration

	Ops          int // of a run: how many at most
	Acked, Begun int // of a check: how far the run had come

	// Damaged is of a check of a store that may say so.
	Damaged bool

	// Want is, of a check after a second crash, what is there.
	Want string
}

// crashNews is what a child tells. It waits for an answer each time, so what it
// tells of has an order with what happens to the disk.
type crashNews struct {
	Event crashEvent
	Op    int
	Err   string
	Has   string // of a store that recovered: what is there
	Said  bool   // of a store that is damaged: that it says so
	Took  []time.Duration
}

type crashEvent string

const (
	crashBegins   crashEvent = "begins"
	crashAcks     crashEvent = "acknowledges"
	crashFails    crashEvent = "fails"
	crashAccepted crashEvent = "accepts after an error"
	crashRecovers crashEvent = "has recovered and was written to"
	crashDone     crashEvent = "done"
)

// crashAnswer to news ends a run where it is, or lets it go on.
type crashAnswer struct{ Stop bool }

// crashPhone is the child's end.
type crashPhone struct {
	in    *json.Decoder
	out   *json.Encoder
	watch watchdog
}

// crashChild obeys orders until there are none, and ends the process.
func crashChild(open logstore.Opener) {
	var measured *runner
	p := &crashPhone{in: json.NewDecoder(os.NewFile(3, "orders")), out: json.NewEncoder(os.NewFile(4, "news"))}
	for {
		var o crashOrder
		if err := p.in.Decode(&o); err == io.EOF {
			os.Exit(0) //nolint:revive // nothing of the test may run in the child
		} else if err != nil {
			p.broken(err)
		}
		p.watch.limit = o.Limit
		p.watch.begin()
		news := crashNews{Event: crashDone}
		var err error
		switch {
		case o.Rule != "":
			err = checkOrdered(open, o)
		case o.Speed != "":
			news.Took, err = speedTurn(open, o, &measured)
		case o.Want != "":
			err = crashCompare(open, o.Dir, o.Want)
		case o.Damaged:
			news.Said, err = crashInspect(open, o)
		case o.Check:
			err = crashCheck(open, o, func(has string) { p.tell(crashNews{Event: crashRecovers, Has: has}) })
		default:
			crashRun(open, o, p)
		}
		if err != nil {
			news.Err = err.Error()
		}
		p.tell(news)
	}
}

// tell returns whether to go on.
func (p *crashPhone) tell(n crashNews) bool {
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
func (*crashPhone) broken(err error) {
	fmt.Fprintln(os.Stderr, "crash kit:", err)
	os.Exit(2) //nolint:revive // there is nobody left to tell
}

// crashRun works through the script until it is told to stop or an operation
// fails.
func crashRun(open logstore.Opener, o crashOrder, p *crashPhone) {
	script := newCrashScript(o.Seed)
	var s logstore.Store
	defer func() {
		if s != nil {
			_ = s.Close() // whatever it does is after the crash
		}
	}()
	for i := range o.Ops {
		op := script.next()
		if !p.tell(crashNews{Event: crashBegins, Op: i}) {
			return
		}
		var err error
		if op.do != nil {
			err = op.do(s)
		} else {
			s, err = crashReopen(open, o.Dir, s)
		}
		if err != nil {
			if s != nil && op.do != nil && o.Promises&FailStop != 0 {
				for _, accepted := range crashInsist(s, script.state) {
					p.tell(crashNews{Event: crashAccepted, Op: i, Err: accepted})
				}
			}
			p.tell(crashNews{Event: crashFails, Op: i, Err: err.Error()})
			return
		}
		if !p.tell(crashNews{Event: crashAcks, Op: i}) {
			return
		}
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

// crashInsist writes to a store that has failed, and returns what it accepted.
func crashInsist(s logstore.Store, state *crashState) (accepted []string) {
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

// hangCode is how a child ends whose store does not answer.
const hangCode = 4

// watchdog ends a child whose store does not answer in time, and says where it is.
// The child does that itself, for from outside nobody sees the stack of a loop.
type watchdog struct {
	limit time.Duration
	done  chan struct{}
}

// mostTurns is how often a store gets its limit that goes on, and is slow because of others.
const mostTurns = 4

func (w *watchdog) begin() {
	w.end()
	w.done = make(chan struct{})
	go bark(w.limit, w.done)
}

func bark(limit time.Duration, done <-chan struct{}) {
	for range mostTurns {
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
	fmt.Fprintf(os.Stderr, "no answer within %v%s\n", limit, inStore(string(all)))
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

// effort is what a process has done.
type effort struct {
	worked time.Duration // on a processor
	wrote  int64         // blocks to the disk
}

func (e effort) since(before effort) effort {
	return effort{e.worked - before.worked, e.wrote - before.wrote}
}

// heldUp says whether a process that did this within limit has to share the machine with
// others. One that loops works all the time, and one that waits for ever does nothing.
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

// inStore says which function of the store a call of the kit has come to, by the stacks
// of all goroutines: the innermost that is neither Go's nor the kit's. Where no call of the
// kit is in the store, it is the one of the first goroutine.
func inStore(stacks string) string {
	goroutines := strings.Split(stacks, "\n\n")
	slices.SortStableFunc(goroutines, func(a, b string) int {
		return strings.Count(b, kitPath) - strings.Count(a, kitPath)
	})
	for _, goroutine := range goroutines {
		for line := range strings.SplitSeq(goroutine, "\n") {
			if name := calledIn(line); name != "" {
				return ", in " + name
			}
		}
	}
	return ""
}

const kitPath = "keyval/logstore/logstoretest."

// calledIn returns the function that a line of a stack names, if it is the store's.
func calledIn(line string) string {
	end := strings.LastIndex(line, "(")
	if end < 0 || strings.HasPrefix(line, "\t") || strings.HasPrefix(line, "created by") || strings.Contains(line, kitPath) ||
		strings.Contains(line, "keyval/logstore/certify.") || strings.HasPrefix(line, "main.main(") {
		return ""
	}
	name := line[:end]
	first, _, _ := strings.Cut(name, "/")
	if !strings.Contains(first, ".") || !strings.Contains(name, "/") && !strings.HasPrefix(name, "main.") {
		return "" // of Go's library, whose paths have no host
	}
	if strings.HasPrefix(name, "golang.org/x/sys") {
		return ""
	}
	return name
}

// endedBy says in a few words why a process ended that said this.
func endedBy(output string) string {
	for _, line := range strings.Split(output, "\n") {
		switch {
		case strings.HasPrefix(line, "[signal "):
			what, _, _ := strings.Cut(strings.TrimPrefix(line, "[signal "), " code=")
			return what + inStore(output)
		case strings.HasPrefix(line, "panic: "), strings.HasPrefix(line, "fatal error: ") && !strings.Contains(output, "[signal "):
			return line + inStore(output)
		case strings.HasPrefix(line, "no answer within "):
			return line
		}
	}
	return strings.TrimSpace(firstLine(output))
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	return line
}
