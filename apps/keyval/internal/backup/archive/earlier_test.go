package archive

import (
	"context"
	"slices"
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

// format11Cluster runs a release whose earlier clusters have no timeline.
type format11Cluster struct{ *fakeCluster }

func (c format11Cluster) ReportArchive(ctx context.Context, report api.Archive) error {
	if report.Earlier.Timeline != "" {
		return &client.Error{Status: 400, Code: "unknown_field"}
	}
	return c.fakeCluster.ReportArchive(ctx, report)
}

func TestLastReleaseGetsEarlierCluster(t *testing.T) {
	simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
		archiveWrites(t, lost, s, Options{}, 1)
		c := format11Cluster{newCluster("NEW")}
		if start(t, c, s, Options{}); c.reported().Earlier.ClusterID != "ONE" {
			t.Errorf("got the report %+v, want one about ONE", c.reported())
		}
	})
}

// recordingCluster notes the earlier cluster of each report.
type recordingCluster struct {
	*fakeCluster
	earlier *[]string
}

func (c recordingCluster) ReportArchive(ctx context.Context, report api.Archive) error {
	c.with(func() { *c.earlier = append(*c.earlier, report.Earlier.ClusterID) })
	return c.fakeCluster.ReportArchive(ctx, report)
}

// Members may keep what an earlier release has reported, unless a report names no cluster. Any other such
// report would interrupt the alert.
func TestOnlyEarlierReleasesReportIsCleared(t *testing.T) {
	simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
		archiveWrites(t, lost, s, Options{}, 1)
		c := recordingCluster{newCluster("NEW"), new([]string)}
		c.report.Earlier.ClusterID = "OLD"
		for _, want := range []bool{true, false} {
			*c.earlier = nil
			stop := start(t, c, s, Options{})
			time.Sleep(2 * reportEvery)
			if must(0, stop()); slices.Contains(*c.earlier, "") != want || c.reported().Earlier.ClusterID != "ONE" {
				t.Errorf("got reports about %q, want one without a cluster: %t", *c.earlier, want)
			}
		}
	})
}

// format10Cluster runs a release whose reports have no earlier cluster.
type format10Cluster struct{ *fakeCluster }

func (c format10Cluster) ReportArchive(ctx context.Context, report api.Archive) error {
	if report.Earlier.ClusterID != "" {
		return &client.Error{Status: 400, Code: "unknown_field"}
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

func TestOnlyDisprovedVerificationIsWithdrawn(t *testing.T) {
	const lacking = "the archive has log entries that the cluster lacks, in the timeline T" // as 514f6b48 records it
	for name, tt := range map[string]struct {
		id, failure string
		stays       bool
	}{
		"disproved": {"ONE", lacking, false},
		"confirmed": {"TWO", lacking, true},
		"damage":    {"ONE", "cannot use a segment", true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
				if archiveWrites(t, c, s, Options{}, 1); tt.id != "ONE" {
					c = newCluster(tt.id)
				}
				verified := time.Now()
				c.verification = api.Archive{Verified: verified, VerifyError: tt.failure}
				c.write(1, time.Second)
				archiveWrites(t, c, s, Options{}, 1)
				if got := c.verification; (got.VerifyError != "") != tt.stays || !got.Verified.Equal(verified) {
					t.Errorf("got the verification %+v, want that its failure stays: %t", got, tt.stays)
				}
			})
		})
	}
}
