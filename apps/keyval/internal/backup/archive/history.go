package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
)

// A comparison is how an archive relates to the history of the running cluster.
type comparison struct {
	cluster string
	// foreign are the spans that are known to be no part of the cluster's log.
	foreign []*span
	// lacking are those of them whose entries the cluster has not restored, and whose loss was not accepted.
	lacking []*span
	// settled are the spans that need no further comparison, but have no note that says so yet.
	settled []*span
	// worst is the end of the lacking span with the highest revision, or the zero value.
	worst api.EarlierCluster
	// neighbors are the clusters that share only the archive with this one.
	neighbors []string
	// kin are the clusters of lacking spans whose past this one has taken over.
	kin []string
	// undecided means that the next minutes will show whether another cluster was lost or is a neighbor.
	undecided bool
	// replayed means that only a replay has shown one of the lacking spans, so the archiver does not know of it.
	replayed bool
}

// A verdict is what a backup of the cluster shows about the end of a span.
type verdict struct {
	lacks   bool
	reached uint64 // the span has at least this revision
	open    bool   // only a replay can decide
}

// findings are what the backups of a cluster have shown. They hold until it restores one.
type findings struct {
	verdicts  map[entryID]verdict
	relations map[string]relation // by cluster
}

func newFindings() findings { return findings{map[entryID]verdict{}, map[string]relation{}} }

// Compare compares the archive with the history of the running cluster. [Archive.Verify] then checks that
// cluster's own timeline, and fails if others have entries that it lacks. Compare may download a backup, and
// replay a timeline.
func (a *Archive) Compare(ctx context.Context, c Cluster) (err error) {
	a.compared, err = (&comparer{Archive: a, source: c, findings: newFindings(), replays: true}).run(ctx)
	return err
}

// A comparer makes a comparison.
type comparer struct {
	*Archive
	comparison
	findings // may be those of an earlier comparison
	source   Cluster
	keep     time.Duration // 0 for the archive's
	writer   string        // the run that follows the cluster's log, if the caller is one
	// replays is false in an archiver, which has neither the private key nor the memory for a state.
	replays  bool
	ancestry *fsm.Ancestry // nil until it is needed
}

func (c *comparer) run(ctx context.Context) (*comparison, error) {
	head, err := c.source.Log(ctx, 0) // after the listing, so that the log has all of the cluster's own entries
	if err != nil {
		return nil, err
	}
	c.cluster = head.ClusterID
	c.keep = cmp.Or(c.keep, c.settingsOf(c.cluster).keep)
	own, unknown, err := c.checkLog(ctx, head.Previous)
	if err != nil {
		return nil, err
	}
	if err := c.findNeighbors(ctx); err != nil {
		return nil, err
	}
	for _, s := range c.spans {
		if slices.Contains(c.neighbors, s.timeline.cluster) {
			continue
		}
		if s.timeline.cluster != c.cluster && c.isLast(s) || slices.Contains(unknown, s) && c.departs(s, own) {
			c.foreign = append(c.foreign, s)
		}
		foreign := slices.Contains(c.foreign, s)
		if !foreign && !slices.Contains(unknown, s) || len(s.bases) == 0 || s.isSettled() {
			continue
		}
		if err := c.classify(ctx, s, foreign); err != nil {
			return nil, err
		}
	}
	if len(c.lacking) > 0 {
		// Each recovery raises the revision, and a cluster that was started empty has a low one.
		worst := slices.MaxFunc(c.lacking, func(a, b *span) int {
			return cmp.Or(cmp.Compare(a.lastRevision(), b.lastRevision()), cmp.Compare(a.last, b.last))
		})
		c.worst = worst.report()
		c.worst.ClusterID, c.worst.Revision = c.endOf(worst).ClusterID, c.verdicts[worst.end()].reached
	}
	return &c.comparison, nil
}

// classify records whether the cluster lacks a span that its log does not have.
func (c *comparer) classify(ctx context.Context, s *span, foreign bool) error {
	switch v, err := c.judge(ctx, s, foreign); {
	case err != nil || v.open:
		return err
	case !v.lacks:
		c.settled = append(c.settled, s)
		return nil
	}
	if neighbor, err := c.mayBeNeighbor(ctx, s); err != nil || neighbor {
		return err
	}
	if c.lacking = append(c.lacking, s); !foreign {
		c.foreign = append(c.foreign, s)
	}
	if c.relations[s.timeline.cluster].kin {
		c.kin = append(c.kin, s.timeline.cluster)
	}
	return nil
}

// checkLog looks up the last entry of each of the cluster's spans. It returns those that the log has, and those
// for which it begins too late. The rest are foreign.
func (c *comparer) checkLog(ctx context.Context, head api.LogEntry) (own, unknown []*span, err error) {
	for _, s := range slices.Backward(filter(c.spans, func(s *span) bool { return s.timeline.cluster == c.cluster })) {
		precedes := func(later *span) bool { return later.timeline == s.timeline && later.last > s.last }
		if s.timeline.id() == c.writer || slices.ContainsFunc(own, precedes) {
			own = append(own, s)
			continue
		}
		if s.last > head.Index {
			c.foreign = append(c.foreign, s)
			continue
		}
		switch e, err := c.entryAt(ctx, s.end().index, head); {
		case errors.Is(err, client.ErrLogGone), err == nil && len(s.segments) == 0:
			unknown = append(unknown, s)
		case err != nil:
			return nil, nil, err
		case idOf(e.Index, entryHash(e)) == s.end():
			own = append(own, s)
		default:
			c.foreign = append(c.foreign, s)
		}
	}
	return own, unknown, nil
}

func (c *comparer) entryAt(ctx context.Context, index uint64, head api.LogEntry) (api.LogEntry, error) {
	if index == head.Index { // the cluster would wait for the next one
		return head, nil
	}
	log, err := c.source.Log(ctx, index)
	if err == nil && log.ClusterID != c.cluster {
		err = fmt.Errorf("the cluster %s answers instead of %s", log.ClusterID, c.cluster)
	}
	return log.Previous, err
}

// departs reports whether the archive's file names show that s is not in the history to which the spans in own
// belong. A note that the cluster lacks s shows this even if there is a gap between them.
func (c *comparer) departs(s *span, own []*span) bool {
	return slices.ContainsFunc(own, s.differsFrom) || c.isLackedBy(s, c.cluster)
}

// isLackedBy reports whether a timeline of a cluster has noted that it lacks a span, and was not given up.
func (c *comparer) isLackedBy(s *span, cluster string) bool {
	return slices.ContainsFunc(s.lackedBy, func(t *timeline) bool { return t.cluster == cluster && !c.isAbandoned(t) })
}

// isLast reports whether no span of the same cluster continues one, if only after a gap.
func (a *Archive) isLast(s *span) bool {
	return s.isDisputed() || !slices.ContainsFunc(a.spans, func(next *span) bool {
		return next.timeline.cluster == s.timeline.cluster && next.last > s.last && len(next.bases) > 0 && !s.differsFrom(next)
	})
}

// judge finds out whether the cluster lacks entries of a span that its log does not have. Unless the span is
// known to be foreign, that needs proof: what the cluster's history does not contradict is a gap.
func (c *comparer) judge(ctx context.Context, s *span, foreign bool) (v verdict, err error) {
	if v, known := c.verdicts[s.end()]; known || s.predatesComparisons(c.keep) {
		return v, nil
	}
	if err := c.loadAncestry(ctx); err != nil {
		return v, err
	}
	end := c.endOf(s)
	chosen := slices.ContainsFunc(s.notesOnEnd(noteChosen), func(n note) bool {
		return c.ancestry.Continues(c.cluster, uint64(n.values[2]), time.UnixMilli(n.values[3])) // exactly that state
	})
	reached, included := c.ancestry.Includes(end)
	v = verdict{lacks: !chosen && !included, reached: reached}
	if v.lacks && !foreign && !c.ancestry.Contradicts(end.Known.Revision, end.Known.Time) {
		v.lacks, v.open = false, !end.Exact
	}
	if v.open && c.replays {
		// A span that cannot be replayed remains a gap.
		if r, err := c.replay(ctx, s, s.bases[len(s.bases)-1], Target{}); err == nil {
			v = verdict{lacks: c.ancestry.Contradicts(r.State.Revision(), end.Time), reached: r.State.Revision()}
			c.replayed = c.replayed || v.lacks
		}
	}
	c.verdicts[s.end()] = v
	return v, nil
}

func (c *comparer) loadAncestry(ctx context.Context) (err error) {
	if c.ancestry == nil {
		c.ancestry, err = readAncestry(ctx, c.source)
	}
	return err
}

// endOf describes the end of a span. One that its own cluster lacked counts as a branch of the running
// cluster, so that a recovery is not taken to have restored it.
func (c *comparer) endOf(s *span) fsm.LogEnd {
	end := s.logEnd()
	if c.isLackedBy(s, s.timeline.cluster) {
		end.ClusterID = c.cluster
	}
	return end
}

func readAncestry(ctx context.Context, c Cluster) (ancestry *fsm.Ancestry, err error) {
	err = streamBase(ctx, c, io.Discard, func(r io.Reader) (err error) {
		ancestry, err = fsm.ReadAncestry(r)
		return err
	})
	return ancestry, err
}

// predatesComparisons reports whether a span had expired before any archiver could notice its loss.
func (s *span) predatesComparisons(keep time.Duration) bool {
	compared := slices.ContainsFunc(s.timeline.folders, func(f *folder) bool { return f.notesOf(noteCompared) != nil })
	return !compared && !s.compared && time.Since(time.UnixMilli(s.until)) > keep
}

// lackingText begins the error of a verification that has found only what the archiver can find.
const lackingText = "the archive has log entries that the cluster lacks"

// err returns nil if the cluster lacks nothing.
func (c *comparison) err() error {
	if len(c.lacking) == 0 {
		return nil
	}
	e, others := c.lacking[len(c.lacking)-1].report(), ""
	if len(c.lacking) > 1 {
		others = fmt.Sprintf(", and %d more", len(c.lacking)-1)
	}
	text := lackingText
	if c.replayed {
		text = "a replay shows that " + text
	}
	return fmt.Errorf("%s, in %s%s: if the cluster has lost them, see keyval restore -dry-run -access -archive URL -timeline %s; if a clone wrote them, stop its archiver; to give them up, run keyval archive verify -accept-loss",
		text, describeEnd(e), others, e.Timeline)
}

func describeEnd(e api.EarlierCluster) string {
	return fmt.Sprintf("the timeline %s of cluster %s (up to r%d at %s)", e.Timeline, e.ClusterID, e.Revision, formatTime(e.Time))
}

// logEnd describes the end of a span that has a base. Its last segments may name no revision, so a revision
// is paired only with the time of its own object.
func (s *span) logEnd() fsm.LogEnd {
	base := s.bases[len(s.bases)-1]
	last, known := base.until, fsm.Moment{Revision: uint64(base.revision), Time: time.UnixMilli(base.until)}
	for _, o := range s.segments {
		if o.last <= base.last {
			continue
		}
		if o.lastTime > last || wentBack(last, o.lastTime) {
			last = o.lastTime // until also advances while the cluster is idle
		}
		if o.revision != unknownRevision {
			known = fsm.Moment{Revision: uint64(o.revision), Time: time.UnixMilli(last)}
		}
	}
	return fsm.LogEnd{ClusterID: s.timeline.cluster, Index: s.last, Time: time.UnixMilli(last), Known: known, Exact: s.revision != unknownRevision}
}

// report describes the end of a span that has a base to a user. The span may go beyond that revision.
func (s *span) report() api.EarlierCluster {
	end := s.logEnd()
	return api.EarlierCluster{ClusterID: end.ClusterID, Timeline: s.timeline.id(), Revision: end.Known.Revision, Time: end.Time}
}

// NoteChoice records that a state before the end of its timeline is about to be restored into a cluster on
// purpose. Once the cluster has that state, the later entries cause no warning. It writes to the archive only
// if they would.
func (a *Archive) NoteChoice(ctx context.Context, r Restored, cluster string) error {
	index, _ := r.State.Index()
	for _, s := range a.spansOf(r.Timeline) {
		if s.last > index && !s.isSettled() && (r.Cluster != cluster || s.isDisputed()) {
			n := s.end().note(noteChosen)
			n.values[2], n.values[3] = int64(r.State.Revision()), max(0, r.State.Time().UnixMilli())
			if err := s.timeline.folders[0].addNotes(ctx, a.store, n); err != nil {
				return err
			}
		}
	}
	return nil
}
