package cmdline

import (
	"strings"
	"testing"
	"time"
)

func TestTimeInDays(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0d": 0, "90d": 2160 * time.Hour, "1.5d": 36 * time.Hour, "0.1d": 144 * time.Minute, "1d12h": 36 * time.Hour, "90": 90 * time.Second,
	} {
		if got, err := Time(text); got != want || err != nil {
			t.Errorf("Time(%q) = %v, %v, want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"d", "1day", "1d2", "1d1d", "-1d", "1e3d", "999999d", strings.Repeat("9", 400) + "d"} {
		if got, err := Time(text); err == nil {
			t.Errorf("Time(%q) = %v, want an error", text, got)
		}
	}
}
