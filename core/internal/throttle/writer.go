// Package throttle keeps long-running work from slowing down requests.
package throttle

import (
	"io"
	"time"
)

// Writer forwards writes, and sleeps twice as long as it took to produce and write the data.
// Writing a large state thus uses a third of a CPU, and other writes get CPU time promptly.
type Writer struct {
	// Urgent, if set, suspends the sleeping while it returns true.
	Urgent func() bool

	to   io.Writer
	last time.Time
	owed time.Duration
}

const (
	sleepFactor = 2 // sleep per unit of work
	// minSleep is the shortest sleep that is worth a timer.
	minSleep = 2 * time.Millisecond
	// maxSleep caps the sleep after a write that waited for a reader, which is not work.
	maxSleep = 50 * time.Millisecond
)

// NewWriter returns a Writer that starts timing now.
func NewWriter(to io.Writer) *Writer { return &Writer{to: to, last: time.Now()} }

// Write implements [io.Writer].
func (w *Writer) Write(b []byte) (int, error) {
	n, err := w.to.Write(b)
	now := time.Now()
	if w.owed += sleepFactor * now.Sub(w.last); w.owed >= minSleep && err == nil {
		if w.Urgent == nil || !w.Urgent() {
			time.Sleep(min(w.owed, maxSleep))
		}
		w.owed, now = 0, time.Now()
	}
	w.last = now
	return n, err
}
