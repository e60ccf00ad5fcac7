package users

import (
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
)

func TestFlagsAcceptTimesOfTokens(t *testing.T) {
	at := time.Date(2026, 12, 27, 14, 2, 28, 0, time.UTC)
	elsewhere := at.In(time.FixedZone("", 5*3600+17*60))
	var f session.MomentFlag
	if err := f.Parse(date(&at), elsewhere, ""); err != nil || !f.Time.Equal(at) {
		t.Errorf("in another zone, %s is %v, %v, want %v", date(&at), f.Time, err, at)
	}
}
