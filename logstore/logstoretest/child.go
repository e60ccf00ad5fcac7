package logstoretest

import (
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"time"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/internal/kit"
	"github.com/forkbikash/keyval/logstore/syncprobe"
)

// crashChildEnv names the test whose child this process is.
const crashChildEnv = "KEYVAL_CRASH_CHILD"

// crashOrder is a command for a child.
type crashOrder struct {
	// Request is for the child's store, which stays open between orders.
	Request *request `json:",omitempty"`

	// Rule names the rule to check in Dir.
	Rule     string
	Dir      string
	Seed     uint64
	Volatile bool

	// Batch, if not 0, replaces filesBatch in the rule filesRule.
	Batch int

	// Probe asks whether the store seems to sync.
	Probe bool

	// Limit is how long the store may take for a request, a rule, or a step of a random rule.
	Limit time.Duration
}

// crashReport is a child's answer to an order.
type crashReport struct {
	Err   string
	Reply reply            `json:",omitzero"`
	Sync  syncprobe.Result `json:",omitzero"`

	// Locked marks an Err that is errKeepsLock.
	Locked bool

	// Alive marks a report that only shows progress. Another follows.
	Alive bool
}

// crashChild executes orders until there are no more, and then exits.
func crashChild(open logstore.Opener) {
	in, out := kit.Parent()
	check := func(err error) {
		if err == io.EOF { //nolint:errorlint // it is never wrapped
			os.Exit(0) //nolint:revive // nothing of the test may run in the child
		} else if err != nil {
			fmt.Fprintln(os.Stderr, "crash kit:", err)
			os.Exit(2) //nolint:revive // the parent is gone
		}
	}
	d := &driver{open: open, together: togetherOrDie}
	for {
		var o crashOrder
		check(in.Decode(&o))
		watch := watchdog{limit: o.Limit}
		watch.begin()
		d.alive = func() {
			watch.begin()
			check(out.Encode(crashReport{Alive: true}))
		}
		var report crashReport
		var err error
		switch {
		case o.Request != nil:
			report.Reply, err = d.do(*o.Request)
		case o.Rule != "":
			err = checkOrdered(open, o, d.alive)
		case o.Probe:
			report.Sync, err = syncprobe.Run(o.Dir, open, logstore.Options{})
		}
		report.Err, report.Locked = errorText(err), errors.Is(err, errKeepsLock)
		watch.end() // the next order may take long to come
		check(out.Encode(report))
	}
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
