package tick

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestTicksCoincide(t *testing.T) {
	const ms = time.Millisecond
	for _, test := range []struct{ begin, period, want time.Duration }{
		{0, 250 * ms, 250 * ms},
		{1, 250 * ms, 250 * ms},
		{999 * ms, 250 * ms, time.Second},
		{130 * ms, time.Second, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			midnight := time.Now()
			time.Sleep(test.begin)
			if ok, got := Wait(t.Context(), test.period), time.Since(midnight); !ok || got != test.want {
				t.Errorf("from %v with a period of %v: got %t at %v, want true at %v", test.begin, test.period, ok, got, test.want)
			}
		})
	}
}

func TestWaitEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if Wait(ctx, time.Hour) {
			t.Error("got true, want false")
		}
	})
}
