package archive

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/forkbikash/keyval/core/tick"
)

const (
	// surveyEvery is how often the archive is listed and pruned.
	surveyEvery = time.Hour
	// settlePause is the time between the listings that confirm a loss.
	settlePause = 2 * time.Second
	// roomEvery is how often a store is pruned while it refuses an upload.
	roomEvery = 10 * time.Minute
	// An archive with more than manyFolders is not surveyed after each base, because a bucket takes a request
	// to list each folder.
	manyFolders = 100
)

var errNotListed = errors.New("the store does not list objects that it has acknowledged: check that no lifecycle rule or other program deletes them")

// An inventory is what an archiver remembers of a cluster's archive, in case the notes vanish too.
type inventory struct {
	expected, lost periods
}

// compare updates the inventory up to a time, after which the entries are yet to be stored. A prune in progress
// can look like a loss, so it lists the archive again until nothing more disappears.
func (a *archiver) compare(ctx context.Context, listed *Archive, cluster string, until int64) (*Archive, error) {
	known := a.inventories[cluster]
	for settled := false; ; {
		expected := listed.expected(cluster, a.settings.keep, known.expected)
		lost := expected.without(timesOf(listed.spansOf(cluster))...).without(laterThan(until))
		news := lossError(lost.without(known.lost...))
		if news == nil || settled {
			if news != nil {
				a.Logger.Error("the archive has lost restore points", "error", news)
			}
			a.inventories[cluster] = inventory{expected, lost}
			a.status.setLoss(lossError(lost))
			return listed, nil
		}
		tick.Sleep(ctx, settlePause)
		again, err := Open(ctx, a.store)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return nil, err
		}
		again.reported = listed.reported
		listed, settled = again, again.countUpTo(lost.end()) >= listed.countUpTo(lost.end())
	}
}

func (a *Archive) countUpTo(t int64) (objects int) {
	for _, f := range a.folders {
		objects += len(filter(f.objects, func(o *object) bool { return o.until <= t }))
	}
	return objects
}

// shortened reports whether the oldest base may be gone, as after keyval archive prune, so that the reported
// range is wrong. It asks the store once per report, which is far cheaper than a survey.
func (r *run) shortened(ctx context.Context) bool {
	if r.oldestBase == "" || time.Since(r.lookedAt) < reportEvery {
		return false
	}
	r.lookedAt = time.Now()
	found := false
	return r.store.List(ctx, r.oldestBase, func(name string) { found = found || name == r.oldestBase }) != nil || !found
}

// survey compares the archive with what it was, prunes it, and reports what is left. If the newest segment
// cannot be restored, it asks for a base.
func (r *run) survey(ctx context.Context) error {
	newest := r.stored.Load()
	cluster := newest.folder.cluster
	r.expectUpTo(newest)
	listed, err := Open(ctx, r.store)
	if err == nil {
		listed, err = r.compare(ctx, listed, cluster, newest.until)
	}
	if err != nil {
		return err
	}
	r.large = len(listed.folders) > manyFolders
	unnoted := r.writeNotes(ctx, listed, *newest.folder)
	mayPrune, uncompared := r.surveyHistory(ctx, listed, *newest.folder)
	own := filter(listed.spansOf(newest.folder.id), func(s *span) bool { return len(s.bases) > 0 && s.last >= newest.last })
	if r.restorableTo = 0; own == nil {
		r.baseDue = time.Time{}
	} else {
		r.restorableTo = max(own[0].until, own[0].restorable().end())
	}
	before := time.UnixMilli(0)
	if mayPrune {
		before = r.pruneBefore(listed, cluster, max(r.began, newest.until))
	}
	plan := listed.planPruning(cluster, before, false)
	r.status.surveyed(plan.Ranges, own != nil)
	if r.oldestBase = ""; plan.oldest != nil {
		r.oldestBase = plan.oldest.name()
	}
	if mayPrune {
		err = r.prune(ctx, plan)
	}
	return cmp.Or(err, unnoted, uncompared)
}

// expectUpTo adds to the inventory what the run has stored since the last survey.
func (r *run) expectUpTo(newest *object) {
	cluster := newest.folder.cluster
	if known := r.inventories[cluster]; r.restorableTo != 0 {
		r.inventories[cluster] = inventory{known.expected.with(period{r.restorableTo, newest.until}), known.lost}
	}
}

// skipSurvey reports whether a new base can wait for the next survey. If so, it has stored the notes of its folder.
func (r *run) skipSurvey(ctx context.Context, base time.Time) bool {
	if !r.large || r.restorableTo == 0 || base.IsZero() {
		return false
	}
	newest := r.stored.Load()
	r.expectUpTo(newest)
	f := *newest.folder
	notes := append(periodNotes(noteHeld, r.inventories[f.cluster].expected), r.settings.note(), baseNote(&object{until: base.UnixMilli()}))
	return f.addNotes(ctx, r.store, notes...) == nil
}

// writeNotes records what the next archiver and a verification must know. Each folder repeats it, so that
// any others can vanish.
func (r *run) writeNotes(ctx context.Context, listed *Archive, current folder) error {
	cluster, known := current.cluster, r.inventories[current.cluster]
	f := cmp.Or(listed.folders[current.key()], &current)
	held := known.lost.without(listed.noted(cluster, noteHeld)...)
	if f.notesOf(noteHeld) == nil {
		held = known.expected
	}
	released, _ := listed.released(cluster)
	pruned := listed.silentlyPruned(cluster).without(released...)
	notes := slices.Concat([]note{r.settings.note(), {kind: noteCompared}}, periodNotes(noteHeld, held), listed.releaseNotes(cluster, pruned))
	err := f.addNotes(ctx, r.store, notes...)
	for _, f := range listed.foldersOf(cluster) {
		for _, base := range f.bases() {
			if err == nil {
				err = f.addNotes(ctx, r.store, baseNote(base))
			}
		}
	}
	return err
}

// windowStart returns the oldest time to keep. Both this clock and the cluster's must have passed the retention.
func (a *archiver) windowStart(clusterTime int64) time.Time {
	return time.UnixMilli(min(time.Now().UnixMilli(), clusterTime)).Add(-a.settings.keep)
}

// pruneBefore returns the start of the window, less the recent periods without any object. Such a period may
// be an outage, but also a leap of both clocks, which is yet to be corrected.
func (a *archiver) pruneBefore(listed *Archive, cluster string, clusterTime int64) time.Time {
	start := a.windowStart(clusterTime)
	now := start.Add(a.settings.keep).UnixMilli()
	times := []int64{now}
	for _, f := range listed.foldersOf(cluster) {
		for _, o := range f.objects {
			times = append(times, min(o.until, now))
		}
	}
	slices.Sort(times)
	recent := now - min(a.settings.keep, day).Milliseconds()
	for i, t := range times[1:] {
		if silence := t - times[i]; t > recent && silence > maxInterval+minLeap {
			start = start.Add(-time.Duration(silence) * time.Millisecond)
		}
	}
	return start
}

func (a *archiver) prune(ctx context.Context, plan *Pruning) error {
	err := plan.apply(ctx) // what remains has expired, and is not reported as restorable
	if err == nil && plan.Objects > 0 {
		a.Logger.Info("deleted expired objects", "objects", plan.Objects)
	}
	return err
}

// makingRoom returns a function that sees each failure of one upload, and prunes the store if that may be
// full. Not every store says so. The function reports a failure as final if failFast is set and nothing was deleted.
func (r *run) makingRoom(ctx context.Context, failFast bool) func(error) bool {
	began := time.Now()
	var pruned time.Time
	return func(err error) bool {
		full := errors.Is(err, ErrFull)
		if (full || failFast || time.Since(began) >= reportEvery) && time.Since(pruned) >= roomEvery {
			if pruned = time.Now(); r.makeRoom(ctx, full) {
				failFast = false
			}
		}
		return failFast
	}
}

// makeRoom reports whether it has deleted objects. The upload reports the store's errors.
func (r *run) makeRoom(ctx context.Context, full bool) bool {
	head, err := r.cluster.Log(ctx, 0)
	if err != nil || head.ClusterID != r.start.folder.cluster {
		return false
	}
	listed, err := Open(ctx, r.store)
	if err != nil {
		return false
	}
	plan := listed.planPruning(head.ClusterID, r.windowStart(head.Time.UnixMilli()), full)
	if plan.Objects == 0 {
		return false
	}
	if c, err := r.compareHistory(ctx, listed, newFindings()); err != nil || len(c.lacking) > 0 {
		return false
	}
	r.status.pruned(plan.Ranges)
	return r.prune(ctx, plan) == nil
}
