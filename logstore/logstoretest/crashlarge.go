package logstoretest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/logstore/logstoretest/internal/crashfs"
)

const (
	// fullCuts is the number of cuts from which a store is filled to fullSize.
	fullCuts = 100

	// fullSize is enough for two segments of 64 MiB, as raft-wal and etcd have.
	fullSize = 140 << 20

	// roundBatch leaves no shorter piece in a store that splits batches by a round number, such as 1,000.
	roundBatch = 4000

	// minFile is the size from which a file is taken to hold entries, and not only metadata.
	minFile = 16 << 10

	// The time of a check grows with the size of the store, so each cut buys bytesPerCut, and
	// a check costs the size of its disk plus checkOverhead.
	bytesPerCut   = 16 << 20
	checkOverhead = 4 << 20

	// sessionBytes bounds the cost of the checks whose disks one mount holds in memory.
	sessionBytes = 128 << 20
)

// largeBatches cuts the power in appends and deletions that a store may have to split, and
// injects errors in such an append.
func (k *crashKit) largeBatches() []error {
	start, err := k.follow(k.plannedJob(openingPlan(), crashPlan{appending(3, 100)}), nil)
	if err != nil {
		return []error{err}
	}
	// An entry has a quarter more than its size on average, so these have 15 MiB each.
	fewLarge, manyLarge := appending(61, 199<<10), appending(unevenBatch, 3<<10)
	r, err := k.follow(start.end.then(withCuts(
		appending(unevenBatch, 60), appending(maxBatchEntries, 60),
		deletion(4200, 3+unevenBatch+maxBatchEntries), appending(1, 100), deletion(1, 4190),
		appending(roundBatch, 60), appending(1, 1<<20), fewLarge,
	)...).replayed(), nil)
	if err != nil {
		return []error{err}
	}
	if failures := k.trySome(k.budget()/2, 0, r); len(failures) > 0 {
		return failures
	}
	return k.someFaults(start.end.then(manyLarge), k.budget()/8, 1)
}

// fileTracker tells when a store begins to put its entries into another file.
type fileTracker struct {
	last    map[string]crashfs.File
	filled  map[string]bool // the files that appends have written to
	started bool            // whether there was an append
}

// changed takes the files after an operation. It reports whether that was an append that
// wrote to a file which earlier ones did not, or that replaced or emptied one which they did.
func (t *fileTracker) changed(files map[string]crashfs.File, appended bool) (changed bool) {
	filled := make(map[string]bool)
	for path, f := range files {
		was := t.last[path]
		filled[path] = t.filled[path] && f.Used >= was.Used/2
		if appended && !filled[path] && f.Used >= minFile && f != was {
			filled[path], changed = true, t.started
		}
	}
	t.last, t.filled, t.started = files, filled, t.started || appended
	return changed
}

// fill appends batches until the store has changed files a few times, or has reached the
// size that the number of cuts allows.
func (k *crashKit) fill() (*planRecorder, error) {
	// Some stores limit the entries in a file instead of its size, so most entries are tiny.
	batch := crashStep{Kind: stepAppend, Count: 80, Size: minFile, Every: 5}
	const batchSize = 320 << 10
	size := fullSize / fullCuts * min(k.cutCount, fullCuts)
	start := append(openingPlan(), appending(2, minFile), appending(2, minFile))
	filled := 0
	r, err := k.follow(k.plannedJob(start, slices.Repeat(crashPlan{batch}, size/batchSize+1)), func(r *planRecorder) bool {
		filled = (r.end.order.Acked - len(start)) * batchSize
		wanted := 3
		if filled > size/8 {
			wanted = 2 // a deletion can then remove two files, in the wrong order
		}
		rewritesItself := r.disk.Wrote() > 4*int64(size)
		return len(r.changes) >= wanted || rewritesItself
	})
	if err == nil && len(r.changes) == 0 {
		r.moments = r.last // growing a file is a change too
		k.note = fmt.Sprintf("began no new file within %d MiB of entries, so no such change was checked", filled>>20)
	}
	return r, err
}

// fileChanges cuts the power and injects errors where the store begins a new file, and
// where it deletes across files.
func (k *crashKit) fileChanges() []error {
	filled, err := k.fill()
	if err != nil {
		return []error{err}
	}
	full, log := filled.end, filled.end.state()
	one := appending(1, minFile)
	jobs := []crashJob{ // a store with one file may rewrite it in these
		full.then(withCuts(deletion(log.first, log.last-1), one)...),
		full.then(withCuts(deletion(log.first, log.last), one)...),
	}
	runs, risky, least := []*planRecorder{filled}, []crashJob{jobs[0]}, 0
	if len(filled.changes) > 0 {
		jobs[0] = jobs[0].replayed()
		// Go back to just before the first change, and pass it again with single entries.
		change := filled.changes[0]
		back := withCuts(deletion(max(change.before.state().last, log.first)+1, log.last), one)
		tail := full.then(slices.Concat(back, slices.Repeat(crashPlan{one}, 48))...)
		again, err := k.follow(tail.replayed(), func(r *planRecorder) bool { return len(r.changes) > 0 })
		if err != nil {
			return []error{err}
		}
		if edge := again.end.state().last; len(again.changes) > 0 { // the first entry of a file
			jobs = append(jobs, again.end.then(withCuts(one, deletion(edge, edge+1), one, deletion(log.first, edge-1), one)...))
		}
		runs = append(runs, again)
		risky = append(risky, full.then(back...), change.before.then(filled.job.Plan[change.op-1:change.op+1]...))
	}
	if len(filled.changes) > 1 {
		least = min(k.cutCount, fullCuts) / 3
	}
	for _, job := range jobs {
		r, err := k.follow(job, nil)
		if err != nil {
			return []error{err}
		}
		runs = append(runs, r)
	}
	failures := k.trySome(k.budget(), least, runs...)
	for _, job := range slices.Backward(risky) {
		if len(failures) > 0 {
			break
		}
		failures = k.someFaults(job, k.budget()/4, least/6)
	}
	if n := len(filled.changes); n > 0 && len(failures) == 0 {
		const batchesPerFile = 16
		perFile := len(filled.changes[n-1].before.state().logs) / n
		return k.manyFiles(min(max(perFile/batchesPerFile, 1), maxFilesBatch))
	}
	return failures
}

// manyFiles checks the rule filesRule with batches that suit the store's files. It uses the
// machine's disk, because a dozen large files would not fit in the simulated one.
func (k *crashKit) manyFiles(batch int) []error {
	dir, err := os.MkdirTemp(k.tmp, "rule")
	if err != nil {
		return []error{err}
	}
	defer os.RemoveAll(dir) //nolint:errcheck // it is temporary
	k.made++
	p, err := startCrashProcess(k.child)
	if err != nil {
		return []error{err}
	}
	report, err := p.execute(crashOrder{Rule: filesRule, Batch: batch, Dir: dir, Limit: k.limit * time.Duration(2+batch/filesBatch)})
	if err == nil {
		_ = p.Kill() // the store is closed, or stuck
	}
	if report.Err != "" {
		err = errors.New(strings.ReplaceAll(report.Err, dir, "DIR"))
	}
	if err != nil {
		return []error{fmt.Errorf("without any fault, in a log of a dozen files: %w", err)}
	}
	return nil
}

// budget returns the cost of the checks of one part. A quick run gets less per cut, because
// filling the store takes time too. More than fullCuts buy nothing: a thousand would take hours.
func (k *crashKit) budget() int {
	cuts := min(k.cutCount, fullCuts)
	return max(cuts-5, cuts/2, 1) * bytesPerCut
}

func checkCost(i *crashfs.Image) int { return int(i.Used()) + checkOverhead }

// trySome checks as many trials of the runs as budget pays for, and no fewer than least. It
// stops after a few failures, because finding their causes takes long.
func (k *crashKit) trySome(budget, least int, runs ...*planRecorder) (failures []error) {
	var trials, others []crashTrial
	for _, r := range runs {
		first, more := r.trials(k.promises&SafeRestart != 0)
		trials, others = append(trials, first...), append(others, more...)
	}
	rand.New(rand.NewPCG(k.seed, 9)).Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	trials = append(trials, others...)
	for len(trials) > 0 && (budget > 0 || least > 0) && len(failures) < shownFailures && k.hangs < maxHangs {
		n := 0
		for cost := 0; n < len(trials) && cost < sessionBytes && (cost < budget || n < least); n++ {
			cost += checkCost(trials[n].image)
		}
		for _, t := range trials[:n] {
			budget -= checkCost(t.image)
		}
		failures = append(failures, k.try(trials[:n])...)
		trials, least = trials[n:], least-n
	}
	return failures
}

// someFaults runs job with as many disk errors as budget pays for, and no fewer than least.
func (k *crashKit) someFaults(job crashJob, budget, least int) (failures []error) {
	cost := 2 * checkCost(job.start) // the run and its check
	n := max(least, budget/cost)
	if n == 0 {
		return nil
	}
	count, err := k.count(job)
	if err != nil {
		return []error{err}
	}
	faults := slices.Concat(count.faults(crashfs.OpSyncDir, 3), count.faults(crashfs.OpSync, 6), count.faults(crashfs.OpName, 3), count.faults(crashfs.OpWrite, 3))
	for _, op := range []crashfs.Op{crashfs.OpSync, crashfs.OpWrite} { // the last piece of a batch has code of its own
		if last := count.fault(op, count.get(op)); last.nth > 0 && !slices.Contains(faults, last) {
			faults = append(faults, last)
		}
	}
	for some := range slices.Chunk(faults[:min(n, len(faults))], max(1, sessionBytes/cost)) {
		if failures = k.withFaults(job, some); len(failures) > 0 {
			break
		}
	}
	return failures
}
