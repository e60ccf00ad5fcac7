package mux

import (
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// fedFeed returns a feed on a link with the given round trip, and a function that delivers bytes to it.
func fedFeed(roundTrip time.Duration) (*Feed, func(bytes int)) {
	c := &Conn{firstPing: roundTrip}
	c.wake = sync.NewCond(&c.mu)
	f := &Feed{c: c, room: Window}
	f.changed.L = &c.mu
	return f, func(bytes int) { f.add(Result{Status: http.StatusPartialContent, Body: make([]byte, bytes)}) }
}

func TestWindowOpensOnDistantLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 200 * time.Millisecond
		f, deliver := fedFeed(roundTrip)
		for trip := range 10 {
			if least := min(Window/2<<trip, maxWindow); f.room < least || f.room > Window+maxWindow {
				t.Fatalf("after %d round trips, there is room for %d bytes; want %d to %d", trip, f.room, least, Window+maxWindow)
			}
			deliver(f.room)
			_, _ = f.Next()
			time.Sleep(roundTrip)
		}
	})
}

func TestWindowStaysSmallOnThinLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const perSecond = 150_000
		f, deliver := fedFeed(time.Millisecond)
		for range 100 {
			time.Sleep(time.Duration(f.room) * time.Second / perSecond)
			for _, piece := range []int{f.room / 4, f.room - f.room/4} { // in a burst
				deliver(piece)
				_, _ = f.Next()
			}
			if f.room <= 0 || f.room > perSecond/3 {
				t.Fatalf("there is room for %d bytes, want some, and less than a third of a second's", f.room)
			}
		}
	})
}

func TestFeedBuffersForBlockedReader(t *testing.T) {
	f, deliver := fedFeed(time.Millisecond)
	for f.room > 0 && f.unread <= maxUnread {
		deliver(min(f.room, 1000))
	}
	if f.unread < maxUnread-Window || f.unread > maxUnread {
		t.Errorf("it holds %d bytes, want about %d", f.unread, maxUnread)
	}
}
