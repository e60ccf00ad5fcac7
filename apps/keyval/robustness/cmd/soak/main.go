//go:build linux

// Command soak runs one cluster after another under faults, varying the log store, the
// transport and the size, and adds the results to a report.
//
//	go run ./apps/keyval/robustness/cmd/soak -hours 8 -report soak
//
// It can be stopped and restarted: it resumes at the first seed that is not in the report,
// and cleans up after a soak that was killed. It exits with status 1 if a guarantee was
// violated.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/process"
	"github.com/forkbikash/keyval/apps/keyval/robustness/report"
)

func main() {
	process.MaybeRunUntrustedClients()
	var s soak
	flag.Float64Var(&s.hours, "hours", 1, "how many hours to run; a run in progress is completed")
	flag.IntVar(&s.runs, "runs", math.MaxInt, "stop once the report has this many runs")
	flag.IntVar(&s.atOnce, "at-once", 1, "number of clusters to run concurrently")
	flag.StringVar(&s.report, "report", "soak", "directory of the report: runs.jsonl, and index.html, which displays it")
	flag.DurationVar(&s.length, "length", time.Minute, "how long to inject faults into each cluster")
	flag.Int64Var(&s.seed, "seed", -1, "repeat only the run with this seed")
	flag.StringVar(&s.only, "only", "", "inject only this fault, such as abuse")
	flag.BoolVar(&s.keep, "keep", false, "keep the nodes' files even if the run passed")
	flag.StringVar(&s.binary, "binary", "", "the keyval program to run, except for SQLite clusters (default: built from source)")
	publish := flag.Bool("publish", false, "add the report to docs/reliability.md instead of running")
	flag.Parse()
	if flag.NArg() > 0 || s.hours <= 0 || s.length < time.Second || s.runs < 1 || s.atOnce < 1 {
		fmt.Fprintln(os.Stderr, "soak: -hours, -runs and -at-once must be positive, -length must be at least 1s, and no arguments are allowed")
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	var err error
	if *publish {
		err = report.Publish(s.report, "docs")
	} else {
		err = s.run(ctx)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
		os.Exit(1)
	}
}

type soak struct {
	hours          float64
	runs, atOnce   int
	length         time.Duration
	seed           int64
	report, binary string
	sqlite         string // keyval-sqlite
	only           string
	keep           bool
	commit         string
	work           string // scratch directory, removed at the end

	mu     sync.Mutex
	begun  map[uint64]bool // seeds already used, including those in the report
	broken int             // number of failed runs

	strangers sync.Mutex // see process.Options
}

func (s *soak) run(ctx context.Context) (err error) {
	work, err := openScratch()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, work.remove()) }()
	s.work = work.dir
	if err := s.build(); err != nil {
		return err
	}
	if s.seed >= 0 {
		err = s.once(ctx, uint64(s.seed))
	} else {
		err = s.many(ctx)
	}
	if s.broken > 0 {
		return errors.Join(err, fmt.Errorf("a promise was broken in %d runs: see %s", s.broken, filepath.Join(s.report, "index.html")))
	}
	return err
}

// many starts runs until the time is up or the report has enough.
func (s *soak) many(ctx context.Context) error {
	done, err := report.Read(s.report)
	if err != nil {
		return err
	}
	s.begun = make(map[uint64]bool)
	for _, r := range done {
		s.begun[r.Seed] = true
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	until := time.Now().Add(time.Duration(s.hours * float64(time.Hour)))
	var running sync.WaitGroup
	for range s.atOnce {
		running.Go(func() {
			for ctx.Err() == nil && time.Now().Before(until) {
				seed, more := s.next()
				if !more {
					return
				}
				if err := s.once(ctx, seed); err != nil {
					stop(err)
				}
			}
		})
	}
	running.Wait()
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) { // an interrupt is not an error
		return err
	}
	return nil
}

// next claims the first unused seed, unless there are enough runs.
func (s *soak) next() (seed uint64, more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.begun) >= s.runs {
		return 0, false
	}
	for s.begun[seed] {
		seed++
	}
	s.begun[seed] = true
	return seed, true
}

// build builds the programs and determines the commit.
func (s *soak) build() error {
	s.commit = "unknown"
	if out, err := exec.Command("git", "describe", "--always", "--dirty", "--exclude", "*").Output(); err == nil {
		s.commit = strings.TrimSpace(string(out))
	}
	var err error
	if s.binary == "" {
		s.binary, err = s.buildProgram("keyval")
	} else {
		s.binary, err = filepath.Abs(s.binary)
	}
	if err == nil {
		s.sqlite, err = s.buildProgram("keyval-sqlite")
	}
	return err
}

func (s *soak) buildProgram(name string) (path string, err error) {
	path = filepath.Join(s.work, name)
	return path, fleet.Build(path, "", "github.com/forkbikash/keyval/apps/"+name)
}

// once performs one run and adds it to the report, along with the nodes' files if the run
// failed.
func (s *soak) once(ctx context.Context, seed uint64) error {
	o := process.Choose(seed)
	o.Binary, o.Length, o.Only, o.UntrustedLock = s.binary, s.length, s.only, &s.strangers
	if o.Store == process.SQLite {
		o.Binary = s.sqlite
	}
	o.Dir = filepath.Join(s.work, fmt.Sprint("seed", seed))
	r := report.Run{Seed: seed, Commit: s.commit, Store: o.Store, Transport: o.Transport, Nodes: o.Nodes, Began: time.Now()}
	if err := os.Mkdir(o.Dir, 0o700); err != nil {
		return err
	}
	result, err := process.Run(ctx, o)
	if ctx.Err() != nil && err != nil {
		return nil // interrupted: the next soak repeats this seed
	}
	if result == nil {
		r.Broken = []string{"the cluster did not form: " + err.Error()}
	} else if describe(&r, result); err != nil {
		r.Broken = append(r.Broken, "cleaning up failed: "+err.Error())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(r.Broken) > 0 {
		s.broken++
	}
	if len(r.Broken) > 0 || s.keep {
		r.Evidence = fmt.Sprintf("seed%d-%s", seed, r.Began.Format("20060102-150405"))
		if err := os.CopyFS(filepath.Join(s.report, r.Evidence), os.DirFS(o.Dir)); err != nil {
			return err
		}
	}
	fmt.Printf("seed %d: %d nodes, %s on %s, %d faults, %d calls, %d broken promises\n",
		seed, r.Nodes, r.Store, r.Transport, len(r.Faults), r.Calls, len(r.Broken))
	for _, b := range r.Broken {
		fmt.Println("  " + b)
	}
	return errors.Join(report.Add(s.report, r), os.RemoveAll(o.Dir))
}

func describe(r *report.Run, it *process.Result) {
	r.Length, r.Recovery, r.Stopped = it.Length.Milliseconds(), it.Recovery.Milliseconds(), it.Stopped.Milliseconds()
	r.Broken, r.Undecided, r.LeftOut = it.Broken, it.Undecided, it.LeftOut
	r.Traffic = report.Measure(it.History.Ops, it.Length)
	for _, f := range it.Faults {
		r.Faults = append(r.Faults, report.Fault{Name: f.Name, On: f.On, From: f.From.Milliseconds(), To: f.To.Milliseconds(), Note: f.Note})
	}
}
