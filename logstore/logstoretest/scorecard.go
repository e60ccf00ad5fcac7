package logstoretest

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/forkbikash/keyval/logstore/internal/kit"
	"github.com/forkbikash/keyval/logstore/logstoretest/internal/crashfs"
	"github.com/forkbikash/keyval/logstore/syncprobe"
)

// ScorecardOptions control how thorough [Scorecard] is. The zero value works.
type ScorecardOptions struct {
	// Seeds is the number of power-loss runs; 0 means 5. A single run proves little: some
	// stores lose entries with only one seed in five.
	Seeds int

	// First is the first seed; 0 means 1.
	First uint64

	// Cuts is the number of power cuts per run; 0 means 100. Every run also takes the store through a
	// compaction. The first has at least 100 cuts, and checks large batches and long logs of all shapes.
	Cuts int

	// Limit is the time limit for one step of a rule, or for one call after a crash; 0 means 30
	// seconds.
	Limit time.Duration

	// Progress, if not nil, receives a message as each part ends, from one goroutine at a time.
	Progress func(string)

	tmp string
}

// Scorecard checks each store against every rule, simulates power loss, corrupts its
// files, and returns the results. Nothing a store does
// can abort the run. A store that cannot be closed and opened again is checked no further,
// and [Verdict.Stopped] says why.
//
// The checks that need much memory run one at a time.
//
// It works in any program, not only in tests. The stores run in child processes, which
// re-execute this program with the same arguments, so any code before the call to
// Scorecard runs in each of them. In a child, the call does not return.
func Scorecard(stores []Contestant, o ScorecardOptions) (*Card, error) {
	if child := os.Getenv(crashChildEnv); child != "" {
		return nil, serveScorecard(stores, child)
	}
	if o.Seeds < 0 || o.Cuts < 0 || o.Limit < 0 {
		return nil, errors.New("the options Seeds, Cuts and Limit must not be negative")
	}
	o = o.complete()
	c := &Card{
		Measured: time.Now().UTC().Format(time.DateOnly), Seeds: o.Seeds, Cuts: o.Cuts,
		On: runtime.GOOS + "/" + runtime.GOARCH,
	}
	if why := crashImpossible(); why != nil {
		c.NoCrashes = why.Error()
	}
	var err error
	if o.tmp, err = os.MkdirTemp("", "scorecard"); err != nil {
		return nil, err
	}
	defer cleanWhenInterrupted(o.tmp)()
	defer o.remove(o.tmp)
	if err := reachAll(stores); err != nil {
		return nil, err
	}
	if c.Stores, err = o.judge(stores, c.NoCrashes == ""); err != nil {
		return nil, err
	}
	o.probe(stores, c.Stores)
	return c, nil
}

// remove deletes a temporary directory. A failure is no reason to discard the results.
func (o ScorecardOptions) remove(dir string) {
	if err := os.RemoveAll(dir); err != nil {
		o.Progress("temporary files are left behind: " + err.Error())
	}
}

func (o ScorecardOptions) complete() ScorecardOptions {
	if o.Seeds == 0 {
		o.Seeds = 5
	}
	if o.First == 0 {
		o.First = 1
	}
	if o.Cuts == 0 {
		o.Cuts = 100
	}
	if o.Limit == 0 {
		o.Limit = 30 * time.Second
	}
	if o.Progress == nil {
		o.Progress = func(string) {}
	}
	return o
}

func serveScorecard(stores []Contestant, child string) error {
	for _, s := range stores {
		if child == scorecardChild(s) {
			crashChild(s.Open) // which ends the process
		}
	}
	return fmt.Errorf("no store matches child process %q", child)
}

func scorecardChild(s Contestant) string { return "scorecard of " + s.Name }

// launchAgain re-executes this program, without the flags that go test adds for its own
// use.
func launchAgain(id string) kit.Launch {
	return kit.Launch{ID: id, Args: slices.DeleteFunc(slices.Clone(os.Args[1:]), func(arg string) bool {
		return strings.HasPrefix(arg, "-test.paniconexit0") || strings.HasPrefix(arg, "-test.testlogfile") || strings.HasPrefix(arg, "-test.coverprofile")
	})}
}

// reachAll starts a child with an empty order for each store, so that a problem with the
// program is not blamed on a store.
func reachAll(stores []Contestant) error {
	for _, s := range stores {
		if err := reach(launchAgain(scorecardChild(s))); err != nil {
			return fmt.Errorf("%s: this program did not reach Scorecard when re-executed with the same arguments: %w", s.Name, err)
		}
	}
	return nil
}

func reach(l kit.Launch) error {
	p, err := startCrashProcess(l)
	if err != nil {
		return err
	}
	if _, err := p.execute(crashOrder{Limit: patience}); err != nil {
		return err
	}
	return p.end()
}

// judge evaluates all stores concurrently, because the rules mostly wait for the disk and
// a hung store must not delay the others.
func (o ScorecardOptions) judge(stores []Contestant, crashes bool) ([]Verdict, error) {
	var mu sync.Mutex
	told := o.Progress
	o.Progress = func(doing string) {
		mu.Lock()
		defer mu.Unlock()
		told(doing)
	}
	all := make([]*judgement, len(stores))
	var first, small, large []func()
	for i, s := range stores {
		all[i] = o.begin(s)
		first = append(first, all[i].tryReopening)
		s, l := all[i].parts(crashes)
		small, large = append(small, s...), append(large, l...)
	}
	runTasks(first, atOnce())
	runTasks([]func(){func() { runTasks(large, 1) }, func() { runTasks(small, atOnce()) }}, 2)
	verdicts := make([]Verdict, len(stores))
	for i, j := range all {
		if j.err != nil {
			return nil, fmt.Errorf("%s: %w", j.store.Name, j.err)
		}
		verdicts[i] = j.verdict
	}
	return verdicts, nil
}

// atOnce returns the number of workers. They mostly wait for the disk, a child or its
// file system, and each needs memory.
func atOnce() int { return min(max(3, runtime.NumCPU()), 8) }

// runTasks runs the tasks in todo in order, several at a time.
func runTasks(todo []func(), atOnce int) {
	next := make(chan func())
	var working sync.WaitGroup
	for range atOnce {
		working.Go(func() {
			for do := range next {
				do()
			}
		})
	}
	for _, do := range todo {
		next <- do
	}
	close(next)
	working.Wait()
}

// judgement is the evaluation of one store in progress.
type judgement struct {
	ScorecardOptions
	store    Contestant
	child    kit.Launch
	children childPool

	compacted bool // whether the first seed has seen a compaction; only large parts use it

	mu           sync.Mutex
	began        time.Time // zero until the first part begins
	total, ended int       // parts
	seeds        [][]CrashPart
	verdict      Verdict
	err          error // a failure of the kit, not of the store
}

func (o ScorecardOptions) begin(s Contestant) *judgement {
	return &judgement{ScorecardOptions: o, store: s, child: launchAgain(scorecardChild(s)), verdict: Verdict{Name: s.Name, Version: kit.ModuleVersion(s.Module), Volatile: s.Volatile}}
}

// parts returns the tasks to run, longest first. The large ones need much memory.
func (j *judgement) parts(crashes bool) (small, large []func()) {
	add := func(isLarge bool, do func() (outcome string)) {
		task := func() {
			var outcome string
			if j.start() {
				outcome = do()
			}
			j.done(outcome)
		}
		if j.total++; isLarge {
			large = append(large, task)
		} else {
			small = append(small, task)
		}
	}
	if crashes && !j.store.Volatile {
		j.seeds = make([][]CrashPart, j.Seeds)
		for i := range j.seeds {
			add(i == 0, func() string { return j.crash(i) })
			if i == 0 {
				continue
			}
			// Most stores compact a log that needs little memory. A longer one is tried only if the
			// first seed has shown that the store compacts at all.
			usual := sync.OnceValue(func() *crashKit { return j.compaction(i, usualSize) })
			add(false, func() string { return usual().outcome(fmt.Sprintf("a log of %d MiB", usualSize)) })
			add(true, func() string {
				if !j.compacted || usual().compacted || usual().failures() > 0 {
					return ""
				}
				return j.compaction(i, 3*usualSize, fullSize).outcome("a longer log")
			})
		}
	}
	rules := Rules()
	j.verdict.Rules = make([]RuleResult, len(rules))
	for i, r := range rules {
		j.verdict.Rules[i] = RuleResult{Rule: r.Name, Outcome: Unsupported, Advice: !r.RequiredByRaft()}
		if r.Durable && j.store.Volatile {
			continue
		}
		if slices.ContainsFunc(j.store.Lacks, func(p string) bool { return strings.HasPrefix(r.Name, p) }) {
			if r.RequiredByRaft() {
				j.verdict.Rules[i].Outcome, j.verdict.Rules[i].Why = Unchecked, "Lacks excludes it, but Raft relies on it"
			}
			continue
		}
		j.verdict.Rules[i].Outcome = Unchecked
		add(r.Large, func() string { return j.rule(i, r) })
	}
	add(false, func() string { return "" }) // the last part assembles the verdict, so there must be one
	return small, large
}

// tryReopening runs before the parts, which would each wait for a store that hangs.
func (j *judgement) tryReopening() {
	dir, err := os.MkdirTemp(j.tmp, "rule")
	if err != nil {
		j.fail(err)
		return
	}
	order := crashOrder{Volatile: j.store.Volatile, Limit: j.Limit}
	if err := tryReopening(j.child, j.store.Open, dir, order); err != nil {
		j.stop(err, dir)
	}
	j.remove(dir)
}

// stop skips the parts that have not started, because of err from a check in dir.
func (j *judgement) stop(err error, dir string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	why := oneLine(err, dir)
	if i := strings.Index(why, errKeepsLock.Error()); i > 0 {
		why = why[i:] // the step of the rule doesn't matter
	}
	j.verdict.Stopped = cmp.Or(j.verdict.Stopped, why)
}

func oneLine(err error, dir string) string {
	return strings.ReplaceAll(withSteps(err.Error()), dir, "DIR")
}

// withSteps returns the first line of a failure, followed by the steps that it lists if they are few.
func withSteps(failure string) string {
	const few = 10
	steps := slices.DeleteFunc(strings.Split(failure, "\n"), func(line string) bool { return !strings.HasPrefix(line, stepPrefix) })
	if len(steps) == 0 || len(steps) > few {
		return kit.FirstLine(failure)
	}
	return kit.FirstLine(failure) + " [" + strings.ReplaceAll(strings.TrimSpace(strings.Join(steps, ";")), "  ", " ") + "]"
}

// start reports whether a part is still to be run.
func (j *judgement) start() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.began.IsZero() {
		j.began = time.Now()
	}
	return j.verdict.Stopped == ""
}

// done reports the outcome of a part, if it has one, and assembles the verdict after the last.
func (j *judgement) done(outcome string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.ended++; outcome != "" {
		j.Progress(fmt.Sprintf("%s %s (part %d of %d)", j.store.Name, outcome, j.ended, j.total))
	}
	if j.ended < j.total {
		return
	}
	_ = j.children.close() // the exit status doesn't matter once all rules have passed
	for i, found := range j.seeds {
		j.verdict.add(j.First+uint64(i), found)
	}
	slices.SortStableFunc(j.verdict.Crashes, func(a, b CrashResult) int {
		return slices.Index(crashNames(), a.Part) - slices.Index(crashNames(), b.Part)
	})
	j.verdict.Seconds = int(time.Since(j.began).Seconds())
	j.verdict.Headline, j.verdict.Passes = j.verdict.Summary(), j.verdict.MeetsContract()
	j.verdict.Outcome = j.verdict.outcome()
	for _, o := range j.verdict.omissions() {
		j.verdict.NotChecked = append(j.verdict.NotChecked, o.what+": "+o.remedy)
	}
	j.Progress(j.store.Name + ": " + j.verdict.Headline)
}

func (j *judgement) newKit(i int) *crashKit {
	return &crashKit{
		child: j.child, open: j.store.Open, label: j.store.Name + "/scorecard", tmp: j.tmp, shrinkTime: shrinkTime,
		promises: SafeRestart | FailStop | AtomicVote, cutCount: j.Cuts, seed: j.First + uint64(i), limit: j.Limit,
	}
}

// crash checks one seed. The first is checked with large logs too.
func (j *judgement) crash(i int) string {
	k, what := j.newKit(i), "short logs"
	if i == 0 {
		k.cutCount, k.large, what = max(j.Cuts, fullCuts), true, "long logs"
		k.progress = func(workload string) { j.Progress(j.store.Name + " " + k.outcome(workload)) }
	}
	j.record(i, k.survey(func() {
		k.faults()
		k.cutCount = j.Cuts
		k.flippedBits()
	}, crashNames()...))
	if i == 0 {
		j.compacted = k.compacted
	}
	return k.outcome(what)
}

// usualSize, in MiB, is a log that most stores compact after a large deletion.
const usualSize = 16

// compaction checks a later seed in one compaction of a log that has one of the sizes.
func (j *judgement) compaction(i int, sizes ...int) *crashKit {
	k := j.newKit(i)
	k.enough = 1
	j.record(i, k.survey(func() { k.compaction(sizes...) }, k.faultParts()...))
	return k
}

func (j *judgement) record(i int, found []CrashPart) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.seeds[i] = append(j.seeds[i], found...)
}

func (k *crashKit) outcome(workload string) string {
	return fmt.Sprintf("was checked in %s with seed %d; failed checks so far: %d", workload, k.seed, k.failures())
}

func (j *judgement) rule(i int, r Rule) (outcome string) {
	dir, err := os.MkdirTemp(j.tmp, "rule")
	if err != nil {
		j.fail(err)
		return ""
	}
	result := &j.verdict.Rules[i]
	err = j.children.check(j.child, j.store.Open, crashOrder{Rule: r.Name, Dir: dir, Seed: j.First, Volatile: j.store.Volatile, Limit: j.Limit})
	switch {
	case err == nil:
		result.Outcome, outcome = Passed, "passes "+r.Name
	case r.stops(err):
		j.stop(err, dir)
		outcome = "stops the run in " + r.Name
	case r.RequiredByRaft():
		result.Outcome, result.Why = Broken, oneLine(err, dir)
		outcome = "breaks " + r.Name
	default:
		result.Outcome, result.Why = Broken, oneLine(err, dir)
		outcome = "does not follow the advice " + r.Name
	}
	j.remove(dir)
	return outcome
}

func (j *judgement) fail(err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.err = errors.Join(j.err, err)
}

// add merges the crash results of one seed.
func (v *Verdict) add(seed uint64, parts []CrashPart) {
	for _, p := range parts {
		i := slices.IndexFunc(v.Crashes, func(c CrashResult) bool { return c.Part == p.Name })
		if i < 0 {
			i = len(v.Crashes)
			v.Crashes = append(v.Crashes, CrashResult{Part: p.Name})
		}
		c := &v.Crashes[i]
		c.Checks += max(p.Checks, len(p.Failures))
		c.Failures += len(p.Failures)
		c.Guarded += min(p.guarded, len(p.Failures))
		c.NotChecked, c.Note, c.Advice = cmp.Or(c.NotChecked, p.NotChecked), cmp.Or(c.Note, p.Note), isAdvice(p.Name)
		if len(p.Failures) == 0 {
			continue
		}
		if !slices.Contains(c.Seeds, seed) {
			c.Seeds = append(c.Seeds, seed)
		}
		if !c.Advice {
			c.Causes = mergeCauses(c.Causes, causesOf(p.Failures)...)
		}
		if c.First == "" {
			c.First = bestFailure(p.Failures)
		}
	}
}

// servedBelow matches the mount path of a crash disk, which is noise in messages.
var servedBelow = regexp.MustCompile(`[^\s"]*/crash\d+/disk\d+/`)

// bestFailure returns the most informative failure in one line. It prefers failures with a known
// cause, and among those, ones that lost an entry or have few steps.
func bestFailure(failures []error) string {
	best, most := "", -1
	for _, err := range failures {
		text := servedBelow.ReplaceAllString(err.Error(), "")
		line, worth := withSteps(text), 0
		if _, cause, ok := strings.Cut(text, "\ncause: "); ok {
			line += "; cause: " + kit.FirstLine(cause)
			worth += 2
		}
		if strings.Contains(line, "is lost") || strings.Contains(line, " [step") {
			worth++
		}
		if worth > most {
			best, most = line, worth
		}
	}
	return best
}

// interruptedCode is the shell's exit code for a program ended by Ctrl-C.
const interruptedCode = 130

// cleanWhenInterrupted unmounts and removes everything below dir if the process is
// interrupted before stop is called.
func cleanWhenInterrupted(dir string) (stop func()) {
	told := make(chan os.Signal, 1)
	signal.Notify(told, os.Interrupt, syscall.SIGTERM)
	go func() {
		if _, ok := <-told; !ok {
			return
		}
		if crashfs.Detach(dir) == nil {
			_ = os.RemoveAll(dir) // a child may still write there
		}
		os.Exit(interruptedCode) //nolint:revive // as the signal would have done
	}()
	return func() {
		signal.Stop(told)
		close(told)
	}
}

// probe estimates whether the durable stores sync, one at a time, unless the checks have decided.
func (o ScorecardOptions) probe(stores []Contestant, verdicts []Verdict) {
	for i, s := range stores {
		if s.Volatile || verdicts[i].Stopped != "" || verdicts[i].Outcome != Unchecked {
			continue
		}
		var err error
		if verdicts[i].Sync, err = o.probeInChild(s); err != nil {
			o.Progress(s.Name + " may or may not sync: " + oneLine(err, o.tmp))
		}
	}
}

func (o ScorecardOptions) probeInChild(s Contestant) (*syncprobe.Result, error) {
	p, err := startCrashProcess(launchAgain(scorecardChild(s)))
	if err != nil {
		return nil, err
	}
	report, err := p.execute(crashOrder{Probe: true, Dir: o.tmp, Limit: o.Limit})
	if err != nil {
		return nil, err
	}
	_ = p.Kill() // it has done its work
	if report.Err != "" {
		return nil, errors.New(report.Err)
	}
	return &report.Sync, nil
}
