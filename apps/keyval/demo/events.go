package demo

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	mostStreams  = 16
	writeTimeout = 10 * time.Second // a page that takes nothing for so long is gone
	sayAlive     = 15 * time.Second
)

// events streams the recording, as server-sent events: first what is kept, then what happens. The
// id of each names the recording and its number there, and a browser that comes back names the last
// one that it had.
func (h *handler) events(w http.ResponseWriter, r *http.Request) {
	select {
	case h.streams <- struct{}{}:
		defer func() { <-h.streams }()
	default:
		refuse(w, http.StatusServiceUnavailable, errors.New("the demo is open in too many windows: close one"))
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	to := http.NewResponseController(w)
	defer func() { _ = to.SetWriteDeadline(time.Now().Add(writeTimeout)) }() // for the end of the response
	last := h.lastSeen(r.Header.Get("Last-Event-ID"))
	alive := time.NewTicker(sayAlive)
	defer alive.Stop()
	for {
		_ = to.SetWriteDeadline(time.Now().Add(writeTimeout)) // a writer without deadlines, as in tests, needs none
		events, more := h.record.After(last)
		for _, e := range events {
			if _, err := fmt.Fprintf(w, "id: %s-%d\ndata: %s\n\n", h.record.Run(), e.Seq, e.JSON); err != nil {
				return
			}
			last = e.Seq
		}
		if len(events) == 0 {
			if _, err := fmt.Fprint(w, ":\n\n"); err != nil {
				return
			}
		}
		if to.Flush() != nil {
			return
		}
		_ = to.SetWriteDeadline(time.Time{}) // HTTP/2 would reset the idle stream when it passes
		select {
		case <-more:
		case <-alive.C:
		case <-r.Context().Done():
			return
		case <-h.ending.Done():
			return
		}
	}
}

// lastSeen is the number of an event of this recording, or 0.
func (h *handler) lastSeen(id string) uint64 {
	number, ok := strings.CutPrefix(id, h.record.Run()+"-")
	if !ok {
		return 0
	}
	seq, err := strconv.ParseUint(number, 10, 64)
	if err != nil {
		return 0
	}
	return seq
}
