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
	anchors     []object // the bases with which the remaining timelines begin
	oldest      *object  // of the remaining bases
}

// PlanPruning plans to delete a cluster's past before a time. Each timeline keeps its newest base up to
// that time, and all that follows. A timeline that ended before such a base is deleted entirely, unless the
// archiver has written it last.
func (a *Archive) PlanPruning(cluster string, before time.Time) *Pruning {
	timelines := filter(a.timelines, func(t *timeline) bool { return t.cluster == cluster })
	anchors := make([]object, len(timelines))
	var horizon, newestBase int64
	for i, t := range timelines {
		anchors[i] = t.anchor(before)
		horizon = max(horizon, anchors[i].until)
		newestBase = max(newestBase, t.anchor(time.Now()).until)
	}
	p := &Pruning{store: a.store}
	kept := map[*object]bool{}
	for i, t := range timelines {
		if i < len(timelines)-1 && !slices.ContainsFunc(t.objects, func(o *object) bool { return o.until >= horizon }) {
			continue
		}
		if anchors[i].base {
			p.anchors = append(p.anchors, anchors[i])
		}
		rest := *t
		rest.objects = filter(t.objects, func(o *object) bool { return o.last >= anchors[i].last })
		p.Ranges = append(p.Ranges, rangesOf(rest.split())...)
		for _, o := range rest.objects {
			if kept[o] = true; o.purge {
				p.KeptPurge = time.UnixMilli(o.lastTime)
			}
		}
	}
	p.oldest = oldestBase(kept)
	var expired []*object
	for _, f := range a.folders {
		expired = append(expired, filter(f.objects, func(o *object) bool { return f.cluster == cluster && !kept[o] })...)
	}
	slices.SortFunc(expired, inLogOrder)
	for _, o := range expired {
		if o.base {
			p.bases = append(p.bases, o.name())
		} else {
			p.rest = append(p.rest, o.name())
		}
	}
	for name, o := range a.unfinished {
		if o.folder.cluster == cluster && o.until < newestBase {
			p.rest = append(p.rest, name)
		}
	}
	p.Objects = len(p.bases) + len(p.rest)
	return p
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
		if o.base && o.until <= limit {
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

// Apply deletes the objects. Bases go first, so that an interruption leaves no range with holes.
func (p *Pruning) Apply(ctx context.Context) error {
	for _, names := range [][]string{p.bases, p.rest} {
		deleting, failed := errgroup.WithContext(ctx)
		deleting.SetLimit(8)
		for _, name := range names {
			if failed.Err() == nil {
				deleting.Go(func() error { return p.store.Delete(failed, name) })
			}
		}
		if err := cmp.Or(deleting.Wait(), ctx.Err()); err != nil {
			return fmt.Errorf("cannot delete old objects: %w", err)
		}
	}
	return nil
}
