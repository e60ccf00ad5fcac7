package clientcmd

import (
	"slices"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

// The leader records the lag of a follower that is down.
func TestLagIsNotInTheLeadersRow(t *testing.T) {
	point := api.Point{LagEntries: 17}
	all := api.Timeline{Total: &point, Members: []api.MemberTimeline{{ID: "leader", Points: []api.Point{point}}}}
	if row := metricRows(all)[1]; slices.Contains(row, "17") {
		t.Errorf("got the row %q, want one without the lag", row)
	}
	if got, want := lagNote(all), []string{"the slowest member was up to 17 log entries behind"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
