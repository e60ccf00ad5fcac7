package tcp

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyFirstBytesAreReportedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent bytes.Buffer
		r := &reporter{w: &sent}
		wantAfter := func(d time.Duration, want int) {
			t.Helper()
			time.Sleep(d)
			r.writing.Lock()
			defer r.writing.Unlock()
			if got := sent.Len() / reportLen; got != want {
				t.Errorf("got %d reports, want %d", got, want)
			}
		}
		r.note(promptBytes)
		wantAfter(time.Microsecond, 1)
		r.note(1)
		wantAfter(time.Microsecond, 1)
		r.note(1)
		wantAfter(reportDelay, 2)
	})
}
