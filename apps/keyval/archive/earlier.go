package archive

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// earlier returns the end of the cluster that another has replaced, or the zero value. Of several, it is
// the one with the highest revision: each recovery raises the revision, and an empty cluster in between has
// a low one.
func (a *Archive) earlier(cluster string) api.EarlierCluster {
	spans := filter(a.spans, func(s *span) bool { return s.timeline.cluster != cluster && len(s.bases) > 0 })
	if len(spans) == 0 {
		return api.EarlierCluster{}
	}
	s := slices.MaxFunc(spans, func(a, b *span) int {
		return cmp.Or(cmp.Compare(a.lastRevision(), b.lastRevision()), cmp.Compare(a.last, b.last))
	})
	base := s.bases[len(s.bases)-1]
	last := base.until
	for _, o := range s.segments {
		if o.last > base.last {
			last = cmp.Or(o.lastTime, last) // until also advances while the cluster is idle
		}
	}
	return api.EarlierCluster{ClusterID: s.timeline.cluster, Revision: uint64(s.lastRevision()), Time: time.UnixMilli(last)}
}

// noteEarlier adds the earlier cluster to the reports. Only the members know whether they have its writes.
func (s *status) noteEarlier(listed *Archive) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.report.Earlier = listed.earlier(s.cluster)
}

// sendReport omits the earlier cluster if the leader's release does not know that field.
func sendReport(ctx context.Context, c Cluster, report api.Archive) error {
	err := c.ReportArchive(ctx, report)
	if refused, ok := errors.AsType[*client.Error](err); ok && refused.Code == "unknown_field" {
		report.Earlier = api.EarlierCluster{}
		return c.ReportArchive(ctx, report)
	}
	return err
}
