package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

// A Pruning is a plan to delete the objects that no moment from some time on needs.
type Pruning struct {
	// Objects counts what will be deleted.
	Objects int
	// Ranges are those of the cluster that will remain.
	Ranges []Range
	// KeptPurge is the time of the newest purge whose values will remain, or zero.
	KeptPurge time.Time

	store       Store
	bases, rest []string
	// remnants are the notes and last segments of the deleted folders. Until released is noted in head, they
	// show that this was a prune: see [Archive.silentlyPruned].
	remnants []string
	released []note
	head     *folder

	anchors []object // the bases with which the remaining timelines begin
	oldest  *object  // of the remaining bases
}

// PlanPruning plans to delete a cluster's past before a time. Each timeline keeps its newest base up to
// that time, and all that follows. A timeline that ended before such a base is deleted entirely, unless the
// archiver has written it last.
func (a *Archive) PlanPruning(cluster string, before time.Time) *Pruning {
	return a.planPruning(cluster, before, false)
}

// planPruning takes more from a full store: each timeline that ended before that time, and before any base.
func (a *Archive) planPruning(cluster string, before time.Time, full bool) *Pruning {
	timelines := filter(a.timelines, func(t *timeline) bool { return t.cluster == cluster })
	anchors := make([]object, len(timelines))
	var horizon, newestBase int64
	for i, t := range timelines {
		anchors[i] = t.anchor(before)
		horizon = max(horizon, anchors[i].until)
		newestBase = max(newestBase, t.anchor(time.Now()).until)
	}
	p, released := &Pruning{store: a.store}, a.silentlyPruned(cluster).with(earlierThan(horizon))
	if full {
		horizon = max(horizon, min(before.UnixMilli(), newestBase))
	}
	var remaining []*span
	kept := map[*object]bool{} // false for a remnant
	for i, t := range timelines {
		if writtenLast := i == len(timelines)-1 && !a.isAbandoned(t); !writtenLast && !t.reaches(horizon) {
			continue
		}
		if anchors[i].base {
			p.anchors = append(p.anchors, anchors[i])
		}
		rest := *t
		rest.objects = filter(t.objects, func(o *object) bool { return o.last >= anchors[i].last })
		remaining, p.head = append(remaining, rest.split()...), t.folders[0]
		for _, o := range rest.objects {
			if kept[o] = kept[o] || !t.isRemnant(o, &anchors[i]); o.purge {
				p.KeptPurge = time.UnixMilli(o.lastTime)
			}
		}
	}
	p.Ranges, p.oldest = rangesOf(remaining), oldestBase(kept)
	released = released.with(timesOf(a.spansOf(cluster)).without(timesOf(remaining)...)...).without(laterThan(time.Now().UnixMilli()))
	p.released = a.releaseNotes(cluster, released)
	if p.head != nil {
		p.deleteOthers(a.foldersOf(cluster), kept)
	}
	for name, o := range a.unfinished {
		if o.folder.cluster == cluster && o.until < newestBase {
			p.rest = append(p.rest, name)
		}
	}
	p.Objects = len(p.bases) + len(p.rest) + len(p.remnants)
	return p
}

// reaches reports whether a timeline has a time or a later one. A future that its clock took back does not count.
func (t *timeline) reaches(at int64) bool {
	right := filter(t.objects, func(o *object) bool { return o.precedes == 0 })
	now := time.Now().UnixMilli()
	return slices.ContainsFunc(right, func(o *object) bool { return at <= o.until && o.until <= max(now, right[len(right)-1].until) })
}

// isRemnant reports whether an object is a segment that ends at the anchor, in a folder before the anchor's.
func (t *timeline) isRemnant(o, anchor *object) bool {
	if !anchor.base || o.base || o.purge || o.last != anchor.last {
		return false
	}
	continues := slices.ContainsFunc(anchor.folder.objects, func(o *object) bool { return !o.base })
	return continues && slices.Index(t.folders, o.folder) > slices.Index(t.folders, anchor.folder)
}

// deleteOthers plans to delete all objects that are not kept, and the notes of the folders that this empties.
func (p *Pruning) deleteOthers(folders []*folder, kept map[*object]bool) {
	slices.SortFunc(folders, func(a, b *folder) int { return cmp.Compare(a.id, b.id) })
	leading := true // no folder so far remains
	for _, f := range folders {
		expired := filter(f.objects, func(o *object) bool { return !kept[o] })
		slices.SortFunc(expired, inLogOrder)
		for _, o := range slices.Backward(expired) { // so that no delete markers hide what an interruption leaves
			switch _, remnant := kept[o]; {
			case remnant:
				p.remnants = append(p.remnants, o.name())
			case o.base:
				p.bases = append(p.bases, o.name())
			default:
				p.rest = append(p.rest, o.name())
			}
		}
		if len(expired) < len(f.objects) || f == p.head {
			leading = false
		} else if leading || len(expired) > 0 { // otherwise the notes tell of a loss
			for _, n := range f.notes {
				p.remnants = append(p.remnants, n.nameIn(f))
			}
		}
	}
}

func oldestBase(objects map[*object]bool) (oldest *object) {
	for o := range objects {
		if o.base && (oldest == nil || o.until < oldest.until) {
			oldest = o
		}
	}
	return oldest
}

// anchor returns the newest base that precedes all moments after a time, or the zero value. A base's own
// time does not prove that, because the clock may have been set back. Times in the future do not count, or
// one wrong clock would end all pruning.
func (t *timeline) anchor(before time.Time) (base object) {
	limit, now := before.UnixMilli(), time.Now().UnixMilli()
	for _, o := range t.objects {
		if begins := cmp.Or(o.firstTime, o.until); limit < begins && begins <= now {
			break
		}
		if o.base && o.until <= limit && o.precedes == 0 {
			base = *o
		}
	}
	return base
}

// Check reads the bases that take the place of the deleted objects, and fails if one is damaged. It needs
// no private key.
func (p *Pruning) Check(ctx context.Context) error {
	for _, base := range p.anchors {
		err := readStored(ctx, p.store, &base, func(r io.Reader) error {
			sum := crc32.NewIEEE()
			if _, err := io.Copy(sum, r); err != nil || sum.Sum32() == base.crc {
				return err
			}
			return errors.New("it is damaged: run keyval archive verify, after which the archiver stores a new base")
		})
		if err != nil {
			return &objectError{&base, err}
		}
	}
	return nil
}

// Apply notes the pruning in the archive, and deletes the objects. Bases go first, so that an interruption
// leaves no range with holes. It also works if the store takes no note, because it is full or forbids that.
// If a deletion fails, the restore points that remain are expected again.
func (p *Pruning) Apply(ctx context.Context) error {
	err := p.apply(ctx)
	if err != nil && p.holdRemaining(ctx) != nil {
		return fmt.Errorf("%w; until a prune succeeds, a loss of the older restore points may not be reported", err)
	}
	return err
}

// holdRemaining takes back the release of the times that the archive still has.
func (p *Pruning) holdRemaining(ctx context.Context) error {
	a, err := Open(ctx, p.store)
	if err != nil {
		return err
	}
	released, round := a.released(p.head.cluster)
	remaining := timesOf(a.spansOf(p.head.cluster)).within(released...)
	return p.head.addNotes(ctx, p.store, inRound(round+1, periodNotes(noteHeld, remaining))...)
}

func (p *Pruning) apply(ctx context.Context) error {
	if p.Objects == 0 {
		return nil
	}
	note := func() bool { return p.head.addNotes(ctx, p.store, p.released...) == nil }
	noted := note()
	if err := p.delete(ctx, p.bases, p.rest); err != nil || !noted && !note() {
		return err
	}
	return p.delete(ctx, p.remnants)
}

func (p *Pruning) delete(ctx context.Context, groups ...[]string) error {
	for _, names := range groups {
		deleting, failed := errgroup.WithContext(ctx)
		deleting.SetLimit(parallelRequests)
		for _, name := range names {
			if failed.Err() == nil {
				deleting.Go(func() error { return p.store.Delete(ctx, name) }) // a canceled request might take effect later
			}
		}
		if err := cmp.Or(deleting.Wait(), ctx.Err()); err != nil {
			return fmt.Errorf("cannot delete old objects: %w", err)
		}
	}
	return nil
}
