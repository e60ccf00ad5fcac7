package session

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestMomentFlag(t *testing.T) {
	now := time.Date(2026, 12, 23, 10, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		text, tz string
		strict   bool
		want     string // part of the time or of the error
	}{
		{"03:12", "", false, "03:12:00"},
		{"03:12", "UTC0", false, "03:12:00"},
		{"03:12", "JST-9", false, "time zone is unknown"},
		{"yesterday", "Europe/Berln", true, "time zone is unknown"},
		{"03:12 UTC", "JST-9", false, "03:12:00"},
		{"15m", "JST-9", false, "09:45:00"},
		{"~2026-12-23T03:12:00+00:00", "", false, "03:12:00"},
		{"5", "", false, "r5."},
		{"5", "", true, "write r5 or 5s"},
		{"r5", "", true, "r5."},
		{"123456789012", "", false, "r123456789012."},
		{"20261223", "", false, "write r20261223 or 2026-12-23"},
	} {
		f := MomentFlag{Strict: c.strict}
		err := f.Parse(c.text, now, c.tz)
		got := fmt.Sprintf("%v r%d.", f.Time, f.Revision)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestTimeIsRefusedWhileHistoryIsAhead(t *testing.T) {
	byTime, byRevision := MomentFlag{Time: time.Now()}, MomentFlag{Revision: 1}
	byTime.Flag("at", "")
	ahead := time.Now().Add(time.Hour)
	if err := byTime.checkClock(ahead); err == nil || !strings.Contains(err.Error(), "give a revision") {
		t.Errorf("got %v, want a refusal", err)
	}
	if err := errors.Join(byRevision.checkClock(ahead), byTime.checkClock(time.Now())); err != nil {
		t.Error(err)
	}
}
