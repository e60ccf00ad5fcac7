package leaderlink

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(stream)
		for _, c := range []struct {
			name                string
			pause, answer, want time.Duration
		}{
			{"a quick answer", 0, time.Millisecond, time.Millisecond},
			{"a slow answer", 0, 2 * headStart, headStart},
			{"late in a burst", paceFor, time.Millisecond, 0},
			{"the next burst", burstFor, time.Millisecond, time.Millisecond},
		} {
			time.Sleep(c.pause)
			began, took := time.Now(), make(chan time.Duration, 1)
			sent, ended := s.pace(sync.OnceFunc(func() { took <- time.Since(began) }))
			sent()
			time.Sleep(c.answer)
			ended()
			if got := <-took; got != c.want {
				t.Errorf("%s: the next write may follow after %v, want %v", c.name, got, c.want)
			}
		}
		_, ended := s.pace(func() { t.Error("a write that was not sent counts as queued") })
		ended()
	})
}
