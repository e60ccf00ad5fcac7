package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

func TestDoctorCallsOnlySoundArchiveRestorable(t *testing.T) {
	for name, a := range map[string]api.ArchiveStatus{
		"sound":     {},
		"no leader": {},
		"failing":   {Archive: api.Archive{Error: "missing"}},
		"damaged":   {Archive: api.Archive{VerifyError: "missing"}},
		"behind":    {Warnings: []api.Warning{{Code: api.WarningArchiveBehind}}},
	} {
		a.From, a.To = time.Unix(1, 0), time.Unix(2, 0)
		a.Started = a.From
		if got, want := restorable(a, name == "no leader"), name == "sound"; strings.Contains(got, "can be restored") != want {
			t.Errorf("%s: got %q, want it restorable: %v", name, got, want)
		}
	}
}
