package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client"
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

func TestTimesFromNodesAreLocal(t *testing.T) {
	const utc = "2030-01-01T00:00:00Z"
	local := session.ZonedTime(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))
	events := []api.TimelineEvent{{Kind: api.KindCertificate, Message: "valid until " + utc}}
	if got, want := eventRows(api.Timeline{Events: events})[1][2], "valid until "+local; got != want {
		t.Errorf("got the event %q, want %q", got, want)
	}
	const key = `the key "` + utc + `" at `
	if got, want := session.Cause(&client.Error{Detail: key + utc}), key+local; got != want {
		t.Errorf("got the error %q, want %q", got, want)
	}
}
