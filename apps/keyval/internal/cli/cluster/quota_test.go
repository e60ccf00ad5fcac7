package cluster

import (
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

func TestUsageMarksEstimatedGrowth(t *testing.T) {
	for _, c := range []struct {
		window, growth float64
		sampled        bool
		want           string
	}{
		{60, 2, false, "+120B"},
		{60, 2, true, "~+120B"},
		{20, 2, false, "~+120B"},
		{20, 0, false, "0"},
		{0, 0, false, "-"},
	} {
		rows := usageRows(api.UsageReport{WindowSeconds: c.window, Estimated: c.sampled, Parts: []api.PrefixUsage{{GrowthPerSecond: c.growth}}})
		if got := rows[1][4]; got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
