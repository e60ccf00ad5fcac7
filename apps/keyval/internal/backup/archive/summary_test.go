package archive

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestSummaryKeepsTheNewestRanges(t *testing.T) {
	at := func(hour int64) time.Time { return time.Unix(3600*hour, 0) }
	var ranges []Range
	for _, r := range [][2]int64{{9, 10}, {1, 2}, {3, 4}, {5, 7}, {6, 8}, {11, 12}} {
		ranges = append(ranges, Range{From: at(r[0]), To: at(r[1])})
	}
	got := Summary(fmt.Errorf("%w; a long list", &rangesError{errors.New(strings.Repeat("cause ", 100)), ranges}))
	want := "; it could restore some earlier times"
	for _, r := range [][2]int64{{5, 8}, {9, 10}, {11, 12}} {
		want += ", " + formatTime(at(r[0])) + " to " + formatTime(at(r[1]))
	}
	if len(got) != 512 || !strings.HasPrefix(got, "cause ") || !strings.HasSuffix(got, want) {
		t.Errorf("got %d bytes: %q, want 512 with the cause and %q", len(got), got, want)
	}
}
