package mux

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net/http"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client/internal/pooled"
)

// fedFeed returns a feed on a link with the given round trip, and a function that delivers bytes to it.
func fedFeed(roundTrip time.Duration) (*Feed, func(bytes int)) {
	c := &Conn{firstPing: roundTrip}
	c.wake = sync.NewCond(&c.mu)
	f := &Feed{c: c}
	f.changed.L = &c.mu
	return f, func(bytes int) {
		f.add(Result{Status: http.StatusPartialContent, Body: make([]byte, bytes)}, pooled.Buffer{})
	}
}

// room returns how much the node may send to f.
func room(f *Feed) int { return Window - f.window.used }

func TestWindowOpensOnDistantLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 200 * time.Millisecond
		f, deliver := fedFeed(roundTrip)
		for trip := range 10 {
			if least := min(Window/2<<trip, maxWindow); room(f) < least || room(f) > Window+maxWindow {
				t.Fatalf("after %d round trips, there is room for %d bytes; want %d to %d", trip, room(f), least, Window+maxWindow)
			}
			deliver(room(f))
			_, _ = f.Next()
			time.Sleep(roundTrip)
		}
	})
}

func TestWindowNarrowsOnThinLink(t *testing.T) {
	for _, perSecond := range []int{1000, 150_000} {
		synctest.Test(t, func(t *testing.T) {
			const piece = 2000
			f, deliver := fedFeed(40 * time.Millisecond)
			for burst := range 100 {
				time.Sleep(2 * piece * time.Second / time.Duration(perSecond))
				for range 2 {
					deliver(piece)
					_, _ = f.Next()
				}
				least, most := minWindow*7/8, max(minWindow, perSecond/8)
				if burst < 2 { // TCP may only be starting
					least = Window / 2
				}
				if burst < 20 {
					most = Window
				}
				if room(f) < least || room(f) > most {
					t.Fatalf("after %d bursts at %d B/s, there is room for %d bytes; want %d to %d", burst+1, perSecond, room(f), least, most)
				}
			}
		})
	}
}

// On a busy machine, a grant takes much longer than the first ping did.
func TestWindowOpensWhenGrantsAreLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, deliver := fedFeed(0)
		for range 20 {
			time.Sleep(200 * time.Millisecond)
			piece := room(f) / 8
			for range 8 {
				deliver(piece)
				_, _ = f.Next()
			}
		}
		if room(f) < maxWindow/2 {
			t.Errorf("there is room for %d bytes, want at least %d", room(f), maxWindow/2)
		}
	})
}

// A pause between events narrows no window. A slow link narrows that of the stream, and a slow reader that of its watch.
func TestWindowNarrowsOnlyWhenHeldUp(t *testing.T) {
	for _, tc := range []struct {
		name             string
		piece            string
		readerWaits      bool
		stream, ownWatch bool // narrows
	}{
		{"pause", "data: x\n\n", true, false, false},
		{"slow link", "data: x", true, true, false},
		{"slow reader", "data: x\n\n", false, false, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, _ := fedFeed(100 * time.Millisecond)
				c := f.c
				c.window.extra, f.window.extra = maxWindow, maxWindow
				for range 2 {
					var reader sync.WaitGroup
					if tc.readerWaits {
						reader.Go(func() { _, _ = f.Next() })
					}
					time.Sleep(time.Second)
					c.mu.Lock()
					c.receivedEvents([]byte(tc.piece))
					f.add(Result{Status: http.StatusPartialContent, Body: []byte(tc.piece)}, pooled.Buffer{})
					c.mu.Unlock()
					if reader.Wait(); !tc.readerWaits {
						_, _ = f.Next()
					}
				}
				if stream, own := c.window.extra < maxWindow, f.window.extra < maxWindow; stream != tc.stream || own != tc.ownWatch {
					t.Errorf("the windows of the stream and the watch have narrowed: %v and %v, want %v and %v", stream, own, tc.stream, tc.ownWatch)
				}
			})
		})
	}
}

func TestFeedBuffersForBlockedReader(t *testing.T) {
	first, _ := fedFeed(time.Millisecond)
	c := first.c
	blocked := func(want int) *Feed {
		t.Helper()
		f := &Feed{c: c}
		for room(f) > 0 && f.unread <= want {
			f.add(Result{Status: http.StatusPartialContent, Body: make([]byte, min(room(f), 1000))}, pooled.Buffer{})
		}
		if f.unread < want-Window || f.unread > want {
			t.Fatalf("with %d bytes in the stream, a feed holds %d, want about %d", c.unread, f.unread, want)
		}
		return f
	}
	var full []*Feed
	for range streamUnread / maxUnread {
		full = append(full, blocked(maxUnread))
	}
	blocked(minUnread)

	full[0].cancel(context.Canceled)
	for range len(full[1].pieces) {
		_, _ = full[1].Next()
	}
	full[2].cancel(context.Canceled)
	blocked(maxUnread)
	blocked(maxUnread)
}

// A piece stays intact while later ones arrive, and then its memory is reused.
func TestPiecesAreReused(t *testing.T) {
	const pieces, size = 1000, 30_000
	f, _ := fedFeed(time.Millisecond)
	c := f.c
	f.number, c.feeds = 1, map[uint64]*Feed{1: f}
	c.cancel, c.idle, c.expiry = func() {}, time.NewTimer(time.Hour), time.NewTimer(time.Hour)
	from, node := io.Pipe()
	defer node.Close() //nolint:errcheck // it never fails
	go c.receive(from, watchBuffer)
	var frames [3][]byte
	for i := range frames {
		frames[i] = (&Result{Number: 1, Status: http.StatusPartialContent, Body: bytes.Repeat([]byte{byte(i)}, size)}).Append(nil)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, _ = node.Write(frames[0])
	for i := range pieces {
		piece, err := f.Next()
		_, _ = node.Write(frames[(i+1)%len(frames)])
		if n := bytes.Count(piece, []byte{byte(i % len(frames))}); err != nil || n != size {
			t.Fatalf("piece %d has %d of its %d bytes, %v", i, n, size, err)
		}
	}
	runtime.ReadMemStats(&after)
	if got := after.TotalAlloc - before.TotalAlloc; got > pieces*size/2 { // with the race detector, a pool drops a quarter
		t.Errorf("%d bytes of events have allocated %d", pieces*size, got)
	}
}

// A burst on a fast link need not wait for the end of a measurement.
func TestWindowOpensWithinBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, deliver := fedFeed(0)
		for range 8 {
			deliver(room(f))
			_, _ = f.Next()
		}
		if room(f) < maxWindow {
			t.Errorf("there is room for %d bytes, want %d", room(f), maxWindow)
		}
	})
}

// trickling is a node that answers only the first ping, and then sends its pieces, one in each interval.
type trickling struct {
	pieces   []string
	interval time.Duration
}

func (n trickling) RoundTrip(r *http.Request) (*http.Response, error) {
	results, to := io.Pipe()
	context.AfterFunc(r.Context(), func() { _ = to.Close() })
	go func() {
		ping, _ := ReadOperation(bufio.NewReader(r.Body), maxHead)
		_, _ = to.Write((&Result{Number: ping.Number, Status: http.StatusOK}).Append(nil))
		for _, piece := range n.pieces {
			time.Sleep(n.interval)
			_, _ = to.Write((&Result{Number: 99, Status: http.StatusPartialContent, Body: []byte(piece)}).Append(nil))
		}
	}()
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {Type}}, Body: results}, nil
}

func TestUnansweredPing(t *testing.T) {
	const part, whole, interval = "data: x", "data: x\n\n", 7 * time.Second
	for _, tc := range []struct {
		name   string
		pieces []string
		ends   bool
	}{
		{"a silent node", nil, true},
		{"a proxy forwards only the events", []string{whole}, true},
		{"a large event is crossing a thin link", []string{part, whole}, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, err := OpenWatches(t.Context(), trickling{slices.Repeat(tc.pieces, 40), interval}, "http://n1", nil)
				if err != nil {
					t.Fatal(err)
				}
				defer w.Close()
				for range 4 {
					if time.Sleep(pingEvery + pingTimeout + time.Second); w.Ended() != tc.ends {
						t.Errorf("the stream has ended: %v, want %v", w.Ended(), tc.ends)
					}
				}
				if time.Sleep(time.Hour); !w.Ended() {
					t.Error("the stream has outlasted its last piece by most of an hour")
				}
			})
		})
	}
}
