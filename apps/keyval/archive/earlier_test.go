package archive

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

func TestReportsEarlierCluster(t *testing.T) {
	simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
		archiveWrites(t, lost, s, Options{}, 5)
		archiveWrites(t, newCluster("EMPTY"), s, Options{}, 1)
		c := newCluster("NEW")
		c.poll = time.Minute
		start(t, c, s, Options{})
		if got, end := c.reported().Earlier, lost.state.Time(); got.ClusterID != "ONE" || got.Revision != 5 || !got.Time.Equal(end) {
			t.Errorf("got %+v, want revision 5 of cluster ONE at %v", got, end)
		}
		for _, name := range filter(s.names(""), func(name string) bool { return !strings.HasPrefix(name, "NEW/") }) {
			must(name, s.Delete(t.Context(), name))
		}
		time.Sleep(2 * surveyEvery)
		if got := c.reported().Earlier; got.ClusterID != "" {
			t.Errorf("after its folder was deleted: got %+v, want none", got)
		}
	})
}

// format10Cluster runs a release whose reports have no earlier cluster.
type format10Cluster struct{ *fakeCluster }

func (c format10Cluster) ReportArchive(ctx context.Context, report api.Archive) error {
	if report.Earlier.ClusterID != "" {
		return &client.Error{Problem: api.Problem{Status: 400, Code: "unknown_field"}}
	}
	return c.fakeCluster.ReportArchive(ctx, report)
}

func TestOlderReleaseGetsReports(t *testing.T) {
	simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
		archiveWrites(t, lost, s, Options{}, 1)
		c := format10Cluster{newCluster("NEW")}
		if start(t, c, s, Options{Name: "a"}); c.reported().Name != "a" {
			t.Errorf("got the report %+v, want one about a", c.reported())
		}
	})
}
