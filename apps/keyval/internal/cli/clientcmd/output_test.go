package clientcmd

import (
	"bufio"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

func TestJSONEscapesControlCharacters(t *testing.T) {
	var out strings.Builder
	s := &session{stdout: bufio.NewWriter(&out)}
	err := errors.Join(s.json(api.KeyValue{Key: "<ü>", Value: []byte("\x1b\x7f\u009b2J\u202e")}), s.stdout.Flush())
	if want := `{"key":"<ü>","value":"\u001b\u007f\u009b2J\u202e",`; err != nil || !strings.HasPrefix(out.String(), want) {
		t.Errorf("got %q, %v, want it to begin with %q", out.String(), err, want)
	}
}

func TestLongCellWidensOnlyItsRow(t *testing.T) {
	var out strings.Builder
	s := &session{stdout: bufio.NewWriter(&out)}
	long := strings.Repeat("k", 3000)
	err := errors.Join(s.table([]string{"KEY", "REVISION", "VALUE"}, []string{long, "1", "a"}, []string{"über", "2", "b"}), s.stdout.Flush())
	if want := "KEY   REVISION  VALUE\n" + long + "  1         a\nüber  2         b\n"; err != nil || out.String() != want {
		t.Errorf("got %q, %v, want %q", out.String(), err, want)
	}
}

func TestFlagsAcceptTimesOfTokens(t *testing.T) {
	at := time.Date(2026, 12, 27, 14, 2, 28, 0, time.UTC)
	elsewhere := at.In(time.FixedZone("", 5*3600+17*60))
	var f momentFlag
	if err := f.parse(date(&at), elsewhere, ""); err != nil || !f.time.Equal(at) {
		t.Errorf("in another zone, %s is %v, %v, want %v", date(&at), f.time, err, at)
	}
}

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
