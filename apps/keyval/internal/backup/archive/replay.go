package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm"
)

// Restored is the result of a replay. After an error it has only Cluster and Timeline, if they are known.
type Restored struct {
	State             *fsm.State
	Cluster, Timeline string
	// End is the newest time in the range that has the state.
	End time.Time
	// Entries counts the replayed entries, and Checksums those after which the state was compared with
	// the members'.
	Entries, Checksums int
	// Warnings are for the user who restores the state.
	Warnings []string
}

// Restore builds the state at a target in memory. If a base cannot be read, it starts from an earlier one.
func (a *Archive) Restore(ctx context.Context, t Target) (Restored, error) {
	s, err := a.choose(ctx, t)
	if err != nil {
		return Restored{}, err
	}
	if t = t.in(s); t.isNewest() {
		if err := a.checkNewest(s, t.Timeline); err != nil {
			return s.result(), withRanges(err, a.spans)
		}
	}
	var warnings []string
	var first error
	var damaged []*object
	for _, base := range slices.Backward(filter(s.bases, t.follows)) {
		r, err := a.replay(ctx, s, base, t)
		if err == nil {
			r.Warnings = slices.Concat(warnings, a.purgesAfter(r))
			return r, nil
		}
		if first == nil {
			first = err
		}
		bad, ok := errors.AsType[*objectError](err)
		if ok && !errors.Is(err, errRead) {
			damaged = append(damaged, bad.object)
		}
		if !ok || bad.object != base || ctx.Err() != nil {
			break
		}
		warnings = append(warnings, fmt.Sprintf("%v; an earlier base was used instead", err))
	}
	return s.result(), a.explain(first, damaged...)
}

var errOnlyOthers = errors.New("the archive has only other clusters or histories, which may have writes that this one is missing: start the archiver, verify again, and run keyval doctor; if this cluster is a copy for tests, run keyval archive forget instead")

// verifiedPeriod lets nightly verifications overlap, even if their times vary.
const verifiedPeriod = 26 * time.Hour

// Verify replays the last day of a timeline or a cluster, or with all its whole past. It also checks that each
// later base equals the replayed state. After damage it continues at the next base, and reports the newest damage.
// It fails if the cluster has lost restore points of any age, until they expire or [Archive.AcceptLoss] is called.
// Without a timeline, or for the cluster given to [Archive.Expect], the losses of all clusters count.
// Of histories that differ, it checks that of the cluster given to [Archive.Compare], or asks for a timeline.
func (a *Archive) Verify(ctx context.Context, timeline string, all bool) (Restored, error) {
	heads := a.checkedHeads(timeline)
	spans, lacking, err := a.verifiable(timeline)
	switch {
	case err != nil:
		return Restored{}, withRanges(err, a.spansOf(timeline))
	case len(spans) > 0:
		timeline = spans[len(spans)-1].timeline.id()
	case lacking != nil && len(a.spansOf(timeline)) > 0:
		return Restored{}, withRanges(fmt.Errorf("no timeline has the cluster's history, and %w", lacking), a.spans)
	case len(heads) > 0:
		return Restored{}, withRanges(errOnlyOthers, a.spans)
	}
	s, err := a.choose(ctx, Target{Timeline: timeline})
	if err != nil {
		return Restored{}, err
	}
	first := len(s.bases) - 2 // at least one base is compared
	for first >= 0 && (all || s.until-s.bases[first].until < verifiedPeriod.Milliseconds()) {
		first--
	}
	r, err := a.replayAll(ctx, s, s.bases[max(0, first):])
	if err != nil {
		return s.result(), err
	}
	for _, head := range heads {
		if err := lossError(a.lost(head.cluster)); err != nil {
			if head.cluster != r.Cluster {
				err = fmt.Errorf("cluster %s: %w", head.cluster, err)
			}
			return s.result(), withRanges(err, a.spans)
		}
	}
	if lacking != nil {
		return s.result(), withRanges(lacking, a.spans)
	}
	return r, nil
}

// verifiable returns the spans of a timeline or a cluster that belong to one history, and what the running
// cluster lacks.
func (a *Archive) verifiable(id string) (spans []*span, lacking, err error) {
	all := a.spansOf(id)
	if c := a.compared; c != nil && c.cluster == id {
		return filter(all, func(s *span) bool { return !slices.Contains(c.foreign, s) }), c.err(), nil
	}
	givenUp := func(s *span) bool {
		return s.isSettled() && slices.ContainsFunc(all, func(other *span) bool { return slices.Contains(s.lackedBy, other.timeline) })
	}
	if spans = slices.DeleteFunc(slices.Clone(all), givenUp); len(spans) == 0 {
		spans = all
	}
	for _, s := range spans {
		newest := spans[len(spans)-1]
		if _, running := a.reported[newest.timeline.cluster]; running && s.timeline.cluster != newest.timeline.cluster {
			continue
		}
		if s.differsFrom(newest) || s.ranBeside(newest) {
			return nil, nil, errors.New("the archive has histories that differ: choose one with -timeline, or let verify reach the cluster")
		}
	}
	return spans, nil, nil
}

// replayAll replays from each base to the next, and explains the last error.
func (a *Archive) replayAll(ctx context.Context, s *span, bases []*object) (_ Restored, last error) {
	r := &replayer{Restored: s.result()}
	var damaged []*object
	for i, base := range bases {
		if r.target = (Target{}); i+1 < len(bases) {
			r.target.Index = bases[i+1].last
		}
		err := r.run(ctx, a, s, base)
		if bad, ok := errors.AsType[*objectError](err); ok && !errors.Is(err, errRead) {
			r.State, damaged, last = nil, append(damaged, bad.object), withIntact(err, bases[i+1:])
		} else if err != nil {
			return Restored{}, a.explain(err, damaged...)
		}
	}
	return r.Restored, a.explain(last, damaged...)
}

func withIntact(err error, bases []*object) error {
	if len(bases) == 0 {
		return err
	}
	return fmt.Errorf("%w; the archive is intact from %s on", err, formatTime(time.UnixMilli(bases[0].until)))
}

func (s *span) result() Restored {
	return Restored{Cluster: s.timeline.cluster, Timeline: s.timeline.id(), End: time.UnixMilli(s.until)}
}

// purgesAfter warns if a state precedes a purge.
func (a *Archive) purgesAfter(r Restored) []string {
	index, _ := r.State.Index()
	for _, s := range a.spansOf(r.Cluster) {
		if i := slices.IndexFunc(s.segments, func(o *object) bool { return o.purge && o.last > index }); i >= 0 {
			return []string{fmt.Sprintf("this state precedes a purge at %s, and may bring the purged values back", formatTime(time.UnixMilli(s.segments[i].lastTime)))}
		}
	}
	return nil
}

// An objectError means that an object is unreadable or damaged.
type objectError struct {
	object *object
	err    error
}

func (e *objectError) Error() string { return fmt.Sprintf("cannot use %s: %v", e.object.name(), e.err) }
func (e *objectError) Unwrap() error { return e.err }

// explain adds what can be restored without the object that caused an error, and other damaged ones.
func (a *Archive) explain(err error, damaged ...*object) error {
	bad, ok := errors.AsType[*objectError](err)
	if !ok || errors.Is(err, errNoKey) || errors.Is(err, errWrongKey) {
		return err
	}
	var spans []*span
	for _, t := range a.timelines {
		rest := *t
		rest.objects = filter(t.objects, func(o *object) bool { return o != bad.object && !slices.Contains(damaged, o) })
		spans = append(spans, rest.split()...)
	}
	if errors.Is(err, errRead) {
		if len(rangesOf(spans)) == 0 {
			return err
		}
		err = fmt.Errorf("%w before you settle for less", err)
	}
	return withRanges(err, spans)
}

func (a *Archive) replay(ctx context.Context, s *span, base *object, t Target) (Restored, error) {
	r := &replayer{Restored: s.result(), target: t}
	if err := r.run(ctx, a, s, base); err != nil {
		return Restored{}, err
	}
	switch {
	case t.Revision == nil || r.State.Revision() == *t.Revision:
		return r.Restored, nil
	case r.State.Revision() < *t.Revision:
		return Restored{}, fmt.Errorf("the archive does not have %s: the timeline %s ends at r%d", t.describe(), r.Timeline, r.State.Revision())
	}
	// The revision lies within the last entry, which cannot be undone.
	i := slices.IndexFunc(r.results, func(c fsm.Result) bool { return c.Revision == *t.Revision && !c.Repeated })
	if i < 0 {
		return Restored{}, fmt.Errorf("%s never existed in the timeline %s: a restore skipped it, and continued at r%d", t.describe(), r.Timeline, r.State.Revision())
	}
	index, _ := r.State.Index()
	return a.replay(ctx, s, base, Target{Index: index, commands: i + 1})
}

// A replayer applies entries up to a target.
type replayer struct {
	Restored
	target  Target
	decoder command.Decoder
	results []fsm.Result // of the last entry
}

// run loads a base, and applies the entries after it.
func (r *replayer) run(ctx context.Context, a *Archive, s *span, base *object) error {
	var replayed uint64
	if r.State != nil {
		replayed, r.State = r.State.Summary().Checksum, nil // only one state is in memory
	}
	if err := a.read(ctx, base, func(plain io.Reader) error { return r.load(base, plain, replayed) }); err != nil {
		return &objectError{base, err}
	}
	if r.reached() {
		return nil
	}
	for rec, err := range a.records(ctx, s.between(base, r.target)) {
		done := false
		switch {
		case err != nil:
		case rec.Index == base.last:
			err = r.compare(rec.checksum)
		case rec.Index > base.last:
			done, err = r.apply(rec)
		}
		if err != nil {
			return &objectError{rec.segment, err}
		}
		if done {
			break
		}
	}
	return nil
}

// between returns the segments that lead from a base to a target. A later one may be damaged.
func (s *span) between(base *object, t Target) (segments []*object) {
	for _, o := range s.segments {
		if o.hasEntries() && o.last > base.last {
			segments = append(segments, o)
		}
		if o.last >= base.last && t.endsBy(o) {
			break
		}
	}
	return segments
}

// load replaces the state with a base, which must have the checksum of the replayed one.
func (r *replayer) load(base *object, plain io.Reader, replayed uint64) (err error) {
	if r.State, err = fsm.Restore(plain); err != nil {
		return err
	}
	if index, _ := r.State.Index(); index != base.last || r.State.ClusterID() != r.Cluster {
		return errors.New("its contents do not match its name")
	}
	return r.compare(replayed)
}

func (r *replayer) reached() bool {
	index, _ := r.State.Index()
	return index == r.target.Index || r.target.Revision != nil && r.State.Revision() >= *r.target.Revision
}

// apply applies an entry unless it is after the target, and reports whether the replay is done.
func (r *replayer) apply(rec storedRecord) (done bool, err error) {
	if raft.LogType(rec.Type) != raft.LogCommand {
		r.State.Advance(rec.Index, rec.Term)
		r.Entries++
		return r.reached(), r.compare(rec.checksum)
	}
	commands, err := r.decoder.Decode(rec.Data)
	if err != nil {
		return false, fmt.Errorf("entry %d: %w", rec.Index, err)
	}
	switch t := r.target; {
	case rec.Index == t.Index && t.commands > 0:
		commands, rec.checksum = commands[:t.commands], 0 // no member had this state
	case t.era == nil, rec.Index <= t.era.after:
	case rec.Index > t.era.last, r.decoder.Time().After(t.Time):
		return true, nil
	case r.decoder.Time().IsZero() && rec.segment.until > t.Time.UnixMilli():
		return false, errors.New("the cluster did not record times yet: give a revision")
	}
	r.results = r.State.ApplyEntry(fsm.Entry{Index: rec.Index, Term: rec.Term, Version: command.VersionOf(rec.Data), Time: r.decoder.Time(), Commands: commands}, r.results)
	for r.State.Successor() != nil {
		r.State = r.State.Successor()
	}
	for r.State.NeedsSweep() && r.State.Sweep() {
	}
	r.Entries++
	return r.reached(), r.compare(rec.checksum)
}

// compare checks the state against a checksum, unless that is 0.
func (r *replayer) compare(want uint64) error {
	if want == 0 {
		return nil
	}
	if got := r.State.Summary(); got.Checksum != want {
		return fmt.Errorf("the state after entry %d has the checksum %016x instead of %016x", got.Index, got.Checksum, want)
	}
	r.Checksums++
	return nil
}
