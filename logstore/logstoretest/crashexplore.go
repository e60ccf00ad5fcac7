package logstoretest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"os"
	"regexp"
	"slices"
	"syscall"
	"time"

	"github.com/forkbikash/keyval/logstore/logstoretest/internal/crashfs"
)

// An explorer takes a store through a workload on a healthy disk, and watches its system calls.
// After each step it tries what would have happened with a fault at one of them.
//
// Faults at random calls would nearly all hit ordinary appends. So each call gets a signature,
// from the kind of step, the call before it and their files, and no fault is tried twice at one
// signature. Whatever a store does rarely, such as a compaction, thus gets its share.
type explorer struct {
	k      *crashKit
	g      generator
	trials *simulation
	tried  map[string]int // by the key, the sort and the vital of trials

	// common has the signatures that occur with a short log. It is complete once large is set.
	common map[string]bool
	large  bool

	enough func() bool // ends a workload early, if not nil

	// awaiting is set until the store has compacted its files. The main trials of that step are vital.
	awaiting bool

	// The cost of trials is paid from an allowance that grows with each step, and for
	// a new sort of trial from the reserve.
	allowance, reserve, overdraft int64

	// The rest describes the current step. The disk's lock guards it while the step runs.
	step     step
	disk     *crashfs.Disk
	kind     string
	before   checkpoint
	inFlight progress
	previous string
	counts   map[string]int
	calls    map[string]bool // those that change the disk
	points   []point
	open     int              // the number of points, if the last is the latest call that changed the disk
	last     map[string]point // the last call with each signature that occurs often
	acked    *checkpoint
	named    bool // an append has changed a directory
}

// A checkpoint is a disk and what has been done on it.
type checkpoint struct {
	progress
	image *crashfs.Image
}

// A point is a system call of a step.
type point struct {
	signature string
	call      string // its operation and the kind of its file
	at        fault
	file      string
	image     *crashfs.Image // before the call, if a power cut there is of interest
}

// A trial is a fault and what follows it.
type trial struct {
	part  string
	from  checkpoint
	steps []step

	key    string // its sort, and the size and circumstances of its step
	sort   string // its signature and its fault
	rare   bool
	first  bool // it is the most telling of the trials at its point
	strike bool // it counts only if the fault of a step happens

	// Of the trials that have the same vital, the first runs even when the budget is spent. It must not
	// depend on the order of calls, which has no end of variations in a store with background work.
	vital string
}

// wantsReads reports whether the reads of a step should reach the disk, and not only the page cache.
func (e *explorer) wantsReads(s step) bool {
	return e != nil && (s.kind != stepAppend || s.count == 1)
}

func (e *explorer) begin(r *run, s step, inFlight *model) {
	if e == nil {
		return
	}
	e.step, e.disk, e.acked, e.open = s, r.sim.disk, nil, 0
	e.previous, e.points, e.counts, e.last = "", nil, make(map[string]int), make(map[string]point)
	e.calls, e.before = make(map[string]bool), checkpoint{r.progress.clone(), e.disk.Image()}
	e.before.steps, e.before.history = slices.Clip(r.steps[:len(r.steps)-1]), slices.Clip(r.history[:len(r.history)-1])
	e.inFlight = r.progress.clone()
	e.inFlight.model = inFlight.clone()
	nothingLeft := !slices.ContainsFunc(inFlight.slots, func(s slot) bool { return !s.doubt })
	e.kind = fmt.Sprint(s.kind, nothingLeft, s.beside, r.inDoubt())
}

// numbersInName matches what differs between the names of files of one kind.
var numbersInName = regexp.MustCompile(`[0-9a-f]*[0-9][0-9a-f]*`)

func (e *explorer) observe(op crashfs.Op, nth int, file string) {
	if e == nil {
		return
	}
	this := fmt.Sprint(op, " ", numbersInName.ReplaceAllString(file, "#"))
	signature, often := this, 1
	if !e.step.beside { // concurrent calls come in any order
		signature = e.previous + ", " + this
	}
	if op < crashfs.OpRead { // the number of reads depends on the kernel's cache
		if !e.step.beside && (this != e.previous || op != crashfs.OpWrite) {
			often = 3
		}
		if e.open > 0 && !e.step.beside && op == crashfs.OpName {
			e.points[e.open-1].signature += ", before " + this // such as the last sync of a full file
		}
		e.previous, e.open, e.calls[this] = this, 0, true
	}
	e.named = e.named || op == crashfs.OpName && e.step.kind == stepAppend
	p := point{signature: fmt.Sprint(signature, min(e.counts[signature], often)), call: this, at: fault{op: op, nth: nth}, file: file}
	if e.counts[signature]++; e.counts[signature] > often {
		e.last[signature] = p
		return
	}
	if op != crashfs.OpWrite && op < crashfs.OpRead { // a cut before the next sync covers a write
		p.image = e.disk.ImageLocked()
	}
	if e.points = append(e.points, p); op < crashfs.OpRead {
		e.open = len(e.points)
	}
}

func (e *explorer) acknowledged(r *run) {
	if e != nil {
		image := e.disk.Image()
		e.acked = &checkpoint{r.progress.clone(), image}
	}
}

// errorsAt lists the ways in which each kind of call fails.
var errorsAt = map[crashfs.Op][]fault{
	crashfs.OpWrite:   {{errno: syscall.EIO}, {errno: syscall.EIO, short: true, lasting: true}, {errno: syscall.ENOSPC, short: true, lasting: true}, {short: true}, {errno: syscall.ENOSPC}},
	crashfs.OpName:    {{errno: syscall.EIO}, {errno: syscall.ENOSPC}},
	crashfs.OpSync:    {{errno: syscall.EIO}, {errno: syscall.ENOSPC}},
	crashfs.OpSyncDir: {{errno: syscall.EIO}, {errno: syscall.ENOSPC}},
	crashfs.OpRead:    {{errno: syscall.EIO, twice: true}, {errno: syscall.EIO, lasting: true}}, // the kernel repeats a read that fails once
	crashfs.OpLookup:  {{errno: syscall.EIO}, {errno: syscall.EIO, twice: true}},
}

// restartsAfter reports whether a fault leaves a file with other contents than the disk has, or half a record.
func restartsAfter(f fault) bool {
	if f.errno == syscall.ENOSPC {
		return f.short
	}
	return f.op == crashfs.OpSync || f.op == crashfs.OpSyncDir
}

// candidates returns the trials of the step that are new.
func (e *explorer) candidates() (all []trial) {
	s, restarts := e.step, e.k.promises&SafeRestart != 0
	size := fmt.Sprint(bits.Len(uint(s.count/64)), bits.Len(uint(s.count*s.size>>18)), s.count%1000 == 0)
	add := func(signature, variant string, t trial, steps ...[]step) {
		if signature = fmt.Sprint(min(s.kind, stepReplace), signature); !e.large {
			e.common[signature] = true
		}
		t.sort, t.steps = signature+variant, slices.Concat(steps...)
		t.key, t.rare = t.sort+e.kind+size, e.tried[t.sort] == 0 && !(e.large && e.common[signature])
		if t.vital != "" {
			t.vital = fmt.Sprint("vital ", min(s.kind, stepReplace), t.vital, variant)
		}
		if e.tried[t.key] == 0 || e.isVital(t) {
			all = append(all, t)
		}
	}
	cut := func(l loss) []step { return []step{{kind: stepCut, loss: l, seed: e.g.Uint64()}, {kind: stepOpen}} }
	recovered := func() []step {
		if e.large && e.g.IntN(4) > 0 {
			return nil // each Open of a large log takes long
		}
		return e.afterCrash()
	}
	much := "" // a restart must save all that is unsynced, however much that is
	if s.kind == stepAppend && s.layout == uniform && s.count*s.size > maxBatchBytes/2 {
		much = " of a large batch"
	}
	// On a full disk, a store may reclaim the space of a large deletion.
	garbage := e.large && s.kind == stepAppend && slices.ContainsFunc(e.before.steps, func(s step) bool { return s.percent > 0 })
	restart := func(kind stepKind) []step { return []step{{kind: kind}, {kind: stepOpen}} }

	for _, signature := range slices.Sorted(maps.Keys(e.last)) {
		e.points = append(e.points, e.last[signature])
	}
	if s.times > 1 || s.fault.nth > 0 {
		e.points = nil
	}
	compacts := e.awaiting && len(e.points) > 0 && e.compacts()
	e.awaiting = e.awaiting && !compacts
	for _, p := range e.points {
		for i, f := range errorsAt[p.at.op] {
			f.op, f.nth = p.at.op, p.at.nth
			t, faulty := trial{part: errorsPart, from: e.before, strike: true}, s
			if faulty.fault = f; f.errno == syscall.ENOSPC {
				t.part = fullPart
			}
			begin := []step{{kind: stepCut, loss: loseNothing}, faulty}
			if s.kind == stepClose {
				begin = slices.Insert(begin, 1, e.small(stepAppend))
			}
			more, end := e.afterError(), loseAll
			if i > 0 && (f.op == crashfs.OpSyncDir || e.g.IntN(3) == 0) {
				end = loseData // a rename may take effect although its sync failed
			}
			if t.first = i == 0 || f.op == crashfs.OpSyncDir; t.first { // another deletion or vote may repair the store
				more = []step{e.small(stepAppend), e.small(stepAppend)}
			}
			signature := p.signature
			if compacts && t.first && f.errno == syscall.EIO && f.op != crashfs.OpLookup {
				t.vital = "compaction " + p.call
			}
			if garbage && f.op == crashfs.OpWrite && f.errno == syscall.ENOSPC {
				signature, t.vital = signature+" with garbage", p.call+" with garbage"
			}
			add(signature, fmt.Sprint("error", i), t, begin, more, cut(end), recovered())
			t.first, t.vital = false, ""
			if i == 0 && p.at.op < crashfs.OpRead && s.kind != stepOpen { // a later write may make up for an ignored error
				add(p.signature, "error and cut", t, begin, cut(loseAll))
			}
			if t.part = restartPart; restarts && restartsAfter(f) {
				if much != "" && i == 0 {
					t.vital = p.signature + much
				}
				add(p.signature+much, fmt.Sprint("restart", i), t, begin, pick(e.g.Rand, nil, e.afterError()), restart(pick(e.g.Rand, stepKill, stepClose)), cut(loseAll))
			}
		}
		if p.image == nil {
			continue
		}
		t, stopped := trial{part: cutsPart, from: checkpoint{e.inFlight, p.image}}, s
		stopped.fault = p.at
		t.from.steps = append(slices.Clip(e.before.steps), stopped)
		t.from.history = append(slices.Clip(e.before.history), e.inFlight.history[len(e.before.history)]+p.at.describe(p.file))
		for i, l := range e.losses(p.image) {
			if t.part, t.first = cutsPart, i == 0; l == tornWrite {
				t.part = tornPart
			}
			if compacts && len(p.image.Pending()) > 0 {
				t.vital = "compaction " + p.signature
			}
			add(p.signature, fmt.Sprint("cut", l, i), t, cut(l), e.afterCrash())
		}
		if t.part, t.first = cutsPart, false; compacts && p.at.op == crashfs.OpName {
			// The next compaction finds what this one has left behind, and writes less.
			t.vital = "compaction " + p.signature
			again := []step{{kind: stepCompact, seed: e.g.Uint64(), count: 1 + e.g.IntN(3)}, e.small(stepAppend)}
			add(p.signature, "cut and compact", t, cut(loseNothing), again, restart(stepClose))
		}
		if t.part, t.vital = restartPart, ""; restarts && len(p.image.Pending()) > 0 {
			if much != "" {
				t.vital = p.signature + much
			}
			add(p.signature+much, "kill", t, restart(stepKill), cut(loseAll))
			t.vital = ""
			add(p.signature, "kill and write", t, restart(stepKill), e.afterCrash())
		}
	}
	slices.SortStableFunc(shuffled(e.g.Rand, all...), func(a, b trial) int { return e.rank(a) - e.rank(b) })
	if e.acked != nil {
		u, others := e.acked.image.Unsynced(), len(all)
		unsynced := numbersInName.ReplaceAllString(fmt.Sprint(min(len(u.Names), 2), u.Data), "#")
		signature := fmt.Sprint(slices.Sorted(maps.Keys(e.counts)), unsynced)
		vital := fmt.Sprint(slices.Sorted(maps.Keys(e.calls)), unsynced)
		add(signature, "", trial{part: cutsPart, from: *e.acked, vital: vital}, cut(loseAll), recovered())
		if len(u.Names)+len(u.Data) > 0 {
			add(signature, "some", trial{part: cutsPart, from: *e.acked}, cut(loseSome), recovered())
		}
		all = slices.Concat(all[others:], all[:others]) // these show a missing sync, so they come first
	}
	return all
}

// compacts reports whether the step has removed or halved a large file after the deletion of most of a
// long log. It ignores concurrent steps, whose calls cannot be told apart, and logs with too little left to lose.
func (e *explorer) compacts() bool {
	const large, few = 1 << 20, 8
	deletesMost := func(s step) bool { return s.kind == stepCompact && s.percent > 50 }
	if e.step.beside || e.step.kind == stepReplace || !slices.ContainsFunc(e.inFlight.steps, deletesMost) {
		return false
	}
	if left := e.inFlight.between(e.inFlight.floor+1, e.inFlight.next-1); len(left) < few {
		return false
	}
	after := e.disk.Image().Files()
	for name, size := range e.before.image.Files() {
		if size >= large && after[name] <= size/2 {
			return true
		}
	}
	return false
}

func (e *explorer) isVital(t trial) bool { return t.vital != "" && e.tried[t.vital] == 0 }

// rank is low for a trial that should come early, in case the budget does not pay for all.
func (e *explorer) rank(t trial) int {
	if t.first {
		return 2 * e.tried[t.sort]
	}
	return 2*e.tried[t.sort] + 1
}

// losses returns the power cuts that make a difference to an image.
func (e *explorer) losses(image *crashfs.Image) []loss {
	all, pending := []loss{loseAll}, image.Pending()
	if len(pending) > 0 {
		all = append(all, loseNothing)
	}
	if _, wrote := lastWrite(image); wrote {
		all = append(all, loseSome, tornWrite)
		if !e.large {
			all = append(all, tornWrite, tornWrite)
		}
		if len(image.Unsynced().Names) > 0 {
			all = append(all, loseData)
		}
	} else if len(pending) > 1 {
		all = append(all, loseSome)
	}
	return all
}

// again returns the current step, which Raft is likely to repeat after a fault.
func (e *explorer) again() []step {
	s := e.step
	if s.kind < stepAppend || s.kind >= stepClose || s.times > 1 || s.kind == stepAppend && e.g.IntN(3) > 0 {
		return nil // a shorter append would leave more of a torn one
	}
	s.beside, s.fault = false, fault{}
	return []step{s}
}

// afterError returns the steps with which Raft goes on after an error.
func (e *explorer) afterError() []step {
	steps := append(e.again(), e.small(stepAppend))
	for range e.g.IntN(4) {
		steps = append(steps, e.small(pick(e.g.Rand, stepAppend, stepAppend, stepVote, stepReplace, stepCompact, stepRead)))
	}
	return steps
}

// afterCrash returns the steps that show whether a store has recovered for good.
func (e *explorer) afterCrash() []step {
	steps := slices.Concat([]step{e.small(stepAppend)}, e.again(), pick(e.g.Rand, nil, []step{e.small(stepVote)}))
	return append(steps, step{kind: stepCut}, step{kind: stepOpen})
}

func (e *explorer) small(kind stepKind) step {
	s := e.g.draw(kind)
	s.beside = false
	return s
}

// explore runs a workload, and spends about budget on trials. It returns the number of appends
// in which the store changed files, and the size of its largest files.
func (e *explorer) explore(w workload, seed uint64, budget int64) (changes int, fileSize int64) {
	const steps = 120 // of a typical workload
	k, sim := e.k, &simulation{k: e.k, explorer: e}
	e.g = newGenerator(seed, func() (named bool) {
		named, e.named = e.named, false
		return named
	})
	e.allowance, e.reserve, e.overdraft = 0, budget*4/5, budget/2
	r := sim.begin(progress{model: newModel()}, crashfs.NewDisk())
	defer sim.kill()
	large := make(map[string]int64)
	for s := range w(e.g) {
		if k.stopped() || e.enough != nil && e.enough() {
			return changes, 0
		}
		for _, s := range e.interrupted(s) {
			e.points, e.last, e.acked = nil, nil, nil
			named := e.named
			if err := r.step(s); err != nil {
				k.fail(cutsPart, r, err, nil)
				return changes, 0
			}
			if e.named && !named {
				changes++
				maps.Copy(large, sim.disk.Image().Files())
			}
			e.allowance += budget / 5 / steps
			e.tryCandidates()
		}
	}
	if sizes := slices.Sorted(maps.Values(large)); len(sizes) > 1 {
		fileSize = sizes[len(sizes)-2]
	}
	return changes, fileSize
}

// interrupted returns the step, or at times a torn write in place of a clean restart. The recovery
// from that is then explored too.
func (e *explorer) interrupted(s step) []step {
	if s.kind != stepClose || e.g.IntN(2) == 0 {
		return []step{s}
	}
	torn := e.small(stepAppend)
	torn.fault = fault{op: crashfs.OpSync, nth: 1}
	return []step{torn, {kind: stepCut, loss: tornWrite, seed: s.seed}}
}

func (e *explorer) tryCandidates() {
	k, had := e.k, e.reserve
	for _, t := range e.candidates() {
		part := k.part(t.part)
		if len(part.Failures) >= maxFailures || k.stopped() {
			continue
		}
		// One step gets only a part of the reserve. The first trial at each point may overdraw it.
		reserved := e.isVital(t) || t.rare && (e.reserve > had*3/4 || t.first && e.reserve > (had-2*e.overdraft)/3)
		if !reserved && e.allowance <= 0 && part.Checks > 0 {
			continue
		}
		before := k.spent
		e.tried[t.key]++
		e.tried[t.sort]++
		e.tried[t.vital]++
		k.try(e.trials, t)
		if e.large {
			k.spent += largeOverhead
		}
		if cost := k.spent - before; reserved {
			e.reserve -= cost
		} else {
			e.allowance -= cost
		}
	}
}

// run takes the steps of the trial.
func (t trial) run(sim *simulation) (*run, error) {
	r := sim.begin(t.from.clone(), t.from.image.Running())
	err := r.do(t.steps...)
	if err != nil {
		r.excused = true // its child is not used again
	}
	sim.abandon(r)
	return r, err
}

// try runs a trial and counts its results.
func (k *crashKit) try(sim *simulation, t trial) {
	r, err := t.run(sim)
	if r.restarted {
		t.part = restartPart
	}
	if err != nil {
		cause, guarded := t.diagnose(sim, r, err)
		k.fail(t.part, r, err, &cause)
		if guarded {
			k.part(t.part).guarded++
		}
	} else if r.struck || !t.strike {
		k.part(t.part).Checks++
	}
	for promise, name := range map[CrashPromise]string{FailStop: failStopPart, AtomicVote: votePart} {
		if broken, ok := r.promises[promise]; ok && k.promises&promise != 0 {
			part := k.part(name)
			if part.Checks++; broken != nil {
				part.Failures = append(part.Failures, r.explain(broken, k.seed))
			}
		}
	}
}

// fail adds the failure of a run to a part. It shrinks the first.
func (k *crashKit) fail(name string, r *run, err error, cause *Cause) {
	part := k.part(name)
	if len(part.Failures) == 0 && name != damagePart {
		sim := &simulation{k: k}
		defer sim.kill()
		r, err = shrink(r, err, k.shrinkTime, func(steps []step) (*run, error) {
			empty := checkpoint{progress{model: newModel()}, crashfs.NewDisk().Image()}
			return trial{from: empty, steps: append(steps, step{kind: stepRead})}.run(sim)
		})
	}
	why := *cmp.Or(cause, &Cause{Kind: symptom(err)})
	if err = r.explain(err, k.seed); why.Kind != symptom(err) {
		err = fmt.Errorf("%w\ncause: the store %s", err, why)
	}
	part.Checks++
	part.Failures = append(part.Failures, causedError{err, why})
}

const (
	// fullCuts is the number of cuts from which the workloads have their full size.
	fullCuts = 100

	// fullSize, in MiB, is enough for two segments of 64 MiB, as raft-wal and etcd have.
	fullSize = 140

	// A trial costs the bytes that it reads and writes, and each cut buys bytesPerCut.
	bytesPerCut   = 16 << 20
	largeOverhead = 8 << 20 // of a trial with a large log

	maxFailures = 8 // of one part, after which more would say nothing new
	maxHangs    = 2
)

// faults explores short logs until the power has been cut often enough, and then large ones.
func (k *crashKit) faults() {
	cuts := min(k.cutCount, fullCuts)
	budget := int64(cuts) * bytesPerCut
	e := &explorer{k: k, trials: &simulation{k: k}, common: make(map[string]bool)}
	defer e.trials.kill()
	for round, made := uint64(0), -1; k.part(cutsPart).Checks < k.cutCount && k.part(cutsPart).Checks > made && k.failures() == 0; round++ {
		made, e.tried = k.part(cutsPart).Checks, make(map[string]int)
		if round > 0 && !k.large {
			e.enough = func() bool { return k.part(cutsPart).Checks >= k.cutCount }
		}
		e.explore(mixed(2+cuts/30), k.seed+round<<32, budget)
		k.figures()
	}
	if !k.large {
		return
	}
	k.tell("short logs")
	e.large = true
	budget = 2 * budget * int64(max(cuts, fullCuts/5)) / fullCuts // a smaller log makes each trial cheaper too
	e.explore(batches(maxBatchBytes*cuts/fullCuts), k.seed, budget)
	k.tell("large batches")
	highest := max(1, fullSize*cuts/fullCuts)
	e.awaiting = cuts == fullCuts
	changes, fileSize := e.explore(wavesUpTo(highest), k.seed, budget)
	k.compacted = cuts == fullCuts && !e.awaiting
	switch {
	case k.failures() > 0 || k.stopped():
	case changes == 0 && e.awaiting:
		k.part(cutsPart).Note = fmt.Sprintf("began no new file and compacted none while it appended %d MiB, so neither was checked", highest)
	case changes == 0:
		k.part(cutsPart).Note = fmt.Sprintf("began no new file while it appended %d MiB, so no such change was checked", highest)
	case fileSize > filesSize:
		k.manyFiles(int(min(fileSize*filesBatch/filesSize, maxFilesBatch)))
	}
}

// compaction lets the log grow to each size in turn, in MiB, until the store compacts its files. It runs
// only the vital trials.
func (k *crashKit) compaction(sizes ...int) {
	e := &explorer{k: k, trials: &simulation{k: k}, common: make(map[string]bool), tried: make(map[string]int), large: true, awaiting: true}
	defer e.trials.kill()
	e.enough = func() bool { return !e.awaiting }
	for _, size := range sizes {
		e.explore(wave(size), k.seed, 0)
	}
	k.compacted = !e.awaiting
}

// failures returns how often the store has lost data or hung.
func (k *crashKit) failures() (n int) {
	for _, p := range k.parts {
		if !isAdvice(p.Name) {
			n += len(p.Failures)
		}
	}
	return n
}

func (k *crashKit) stopped() bool {
	return k.hangs >= maxHangs || k.enough > 0 && k.failures() >= k.enough
}

// manyFiles checks the rule filesRule with batches that suit the store's files. It uses the
// machine's disk, because a dozen large files would not fit in the simulated one.
func (k *crashKit) manyFiles(batch int) {
	dir, err := os.MkdirTemp(k.tmp, "rule")
	if err == nil {
		var children childPool
		err = children.check(k.child, k.open, crashOrder{Rule: filesRule, Batch: batch, Dir: dir, Limit: k.limit * time.Duration(2+batch/filesBatch)})
		err = errors.Join(err, children.close(), os.RemoveAll(dir))
	}
	part := k.part(cutsPart)
	if part.Checks++; err != nil {
		part.Failures = append(part.Failures, fmt.Errorf("without any fault, in a log of a dozen files: %w", err))
	}
}

// flippedBits damages the disk after some steps of a run.
func (k *crashKit) flippedBits() {
	const moments = 10
	sim, trials := &simulation{k: k}, &simulation{k: k}
	defer sim.kill()
	defer trials.kill()
	g := newGenerator(k.seed, nil)
	steps := slices.Collect(mixed(3)(g))
	r := sim.begin(progress{model: newModel()}, crashfs.NewDisk())
	for some := range slices.Chunk(steps, (len(steps)+moments-1)/moments) {
		if err := r.do(append(some, g.draw(stepAppend))...); err != nil {
			k.fail(damagePart, r, err, nil)
			return
		}
		from := checkpoint{r.progress.clone(), sim.disk.Image()}
		for i := range from.slots {
			from.slots[i].unread = true
		}
		for i := 0; i < max(1, k.cutCount/moments) && !k.stopped(); i++ {
			k.try(trials, trial{part: damagePart, from: from, steps: []step{{kind: stepCut, loss: flippedBit, seed: g.Uint64()}, {kind: stepOpen}}})
		}
		k.figures()
	}
}
