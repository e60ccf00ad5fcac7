package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// compareHistory compares a listing with the history of the run's cluster.
func (r *run) compareHistory(ctx context.Context, listed *Archive, known findings) (*comparison, error) {
	f := r.start.folder
	if len(filter(listed.timelines, func(t *timeline) bool { return t.id() != f.run() })) == 0 {
		return &comparison{cluster: f.cluster}, nil
	}
	c, err := (&comparer{Archive: listed, source: r.cluster, keep: r.settings.keep, writer: f.run(), findings: known}).run(ctx)
	if err == nil && c.cluster != f.cluster {
		return nil, fmt.Errorf("the cluster %s answers instead of %s", c.cluster, f.cluster)
	}
	return c, err
}

// surveyHistory reports what the cluster lacks of the archive, and notes what later readers must know. It
// returns false if the archive may have the only copy of some entries, and so must not be pruned.
func (r *run) surveyHistory(ctx context.Context, listed *Archive, current folder) (mayPrune bool, err error) {
	if r.restored.Swap(false) {
		r.findings = newFindings()
	}
	c, err := r.compareHistory(ctx, listed, r.findings)
	if err != nil {
		return false, err
	}
	if r.undecided = c.undecided; len(c.lacking) == 0 {
		r.status.agreed.Store(listed.opened.UnixMilli())
	}
	if r.status.setEarlier(c.worst) && len(c.lacking) > 0 {
		r.Logger.Error("pruning waits", "error", c.err())
		// Once a base shows that the archiver runs, users trust keyval doctor. The next report repeats a failed one.
		_ = r.status.send(ctx, r.cluster)
	}
	var notes []note
	for _, s := range c.foreign {
		if s.timeline.cluster == c.cluster {
			notes = append(notes, foreignNote(s.end()))
		}
	}
	for _, s := range c.lacking {
		notes = append(notes, foreignNote(s.end()))
	}
	for _, cluster := range c.neighbors {
		notes = append(notes, clusterNote(noteNeighbor, cluster))
	}
	for _, cluster := range c.kin {
		notes = append(notes, clusterNote(noteKin, cluster))
	}
	err = cmp.Or(listed.folders[current.key()], &current).addNotes(ctx, r.store, notes...)
	for _, s := range c.settled {
		_ = s.settle(ctx, r.store) // an earlier cluster's folder may be protected, and is then compared again
	}
	return len(c.lacking) == 0, err
}

// setEarlier notes the end of a history that the cluster lacks, or the zero value. It reports whether that is
// another timeline than before.
func (s *status) setEarlier(e api.EarlierCluster) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed, s.report.Earlier = e.Timeline != s.report.Earlier.Timeline, e
	return changed
}

// sendReport omits what the leader's release does not know: the timeline, or the whole earlier cluster.
func sendReport(ctx context.Context, c Cluster, report api.Archive) error {
	err := c.ReportArchive(ctx, report)
	refused, ok := errors.AsType[*client.Error](err)
	switch {
	case !ok || refused.Code != api.CodeUnknownField || report.Earlier.ClusterID == "":
		return err
	case report.Earlier.Timeline != "":
		report.Earlier.Timeline = ""
	default:
		report.Earlier = api.EarlierCluster{}
	}
	return sendReport(ctx, c, report)
}
