package mux

import (
	"bytes"
	"net/http"
	"strconv"
	"time"
)

const (
	// Window is how many bytes of events a node may send at first, on a stream of watches and for each of them.
	// The client grants room for more.
	Window = 64 << 10

	// A window holds the bytes of two round trips and windowSlack. So it doubles until the link is full, and the link
	// never has a long queue.
	minWindow, maxWindow = 8 << 10, 4 << 20
	windowSlack          = 20 * time.Millisecond
)

// A window is the client's side of the flow control of a stream of watches, or of one watch.
type window struct {
	used  int       // how far the node's room is below Window
	extra int       // how far its size is above Window
	bytes int       // measured
	since time.Time // since then
}

func (w *window) size() int { return Window + w.extra }

// measure adds n bytes to the rate that the window follows. They come in bursts, so a measurement must span the
// gap between two, unless one takes half the window: then the window is the limit. It narrows only if they were held
// up, because a pause between events says nothing about the link or the reader. It narrows in steps, because TCP
// starts slowly on any link.
func (w *window) measure(n int, heldUp bool, roundTrip time.Duration) {
	w.bytes += n
	if took, period := time.Since(w.since), 2*roundTrip+windowSlack; took >= period/4 || w.bytes > w.size()/2 {
		wanted, least := float64(w.bytes)*float64(period)/float64(max(took, period/4)), w.size()
		if heldUp {
			least = max(least-least/8, minWindow)
		}
		w.extra = max(least, int(min(wanted, maxWindow))) - Window
		w.bytes, w.since = 0, time.Now()
	}
}

// refill raises the node's room in a window, unless that would add little. The number is that of a watch, or 0 for the
// stream. The caller must hold mu.
func (c *Conn) refill(number uint64, w *window, room int) {
	if more := room - (Window - w.used); more >= w.size()/8 {
		w.used -= more
		c.post(&Operation{Number: number, Method: http.MethodPatch, Target: watchPath, Body: strconv.AppendInt(nil, int64(more), 10)})
	}
}

// receivedEvents refills the stream's window. The caller must hold mu.
func (c *Conn) receivedEvents(piece []byte) {
	c.window.used += len(piece)
	c.window.measure(len(piece), c.midEvent, c.firstPing)
	if c.midEvent = !bytes.HasSuffix(piece, []byte("\n\n")); c.midEvent {
		c.lastPart = time.Now()
	}
	c.refill(0, &c.window, c.window.size())
}
