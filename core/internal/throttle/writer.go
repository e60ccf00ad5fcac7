// Package throttle keeps long work from slowing down what others wait for.
package throttle

import (
	"io"
	"time"
)

// Writer passes on what is written to it, and rests twice as long as it took to make and to write
// that. So whoever writes a large state has a third of a processor, and a write of somebody else
// finds one soon.
type Writer struct {
	to   io.Writer
	last time.Time
	owed time.Duration
}

const (
	sleepFactor = 2 // for each unit of time with work
	// minSleep is worth a timer.
	minSleep = 2 * time.Millisecond
	// maxSleep is after a write that had to wait for a reader, which is no work.
	maxSleep = 50 * time.Millisecond
)

// NewWriter begins to count.
func NewWriter(to io.Writer) *Writer { return &Writer{to: to, last: time.Now()} }

// Write implements [io.Writer].
func (w *Writer) Write(b []byte) (int, error) {
	n, err := w.to.Write(b)
	now := time.Now()
	if w.owed += sleepFactor * now.Sub(w.last); w.owed >= minSleep && err == nil {
		time.Sleep(min(w.owed, maxSleep))
		w.owed, now = 0, time.Now()
	}
	w.last = now
	return n, err
}
