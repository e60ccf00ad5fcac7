// Package throttle rate-limits warnings, so that a retrying or flooding peer cannot fill
// the disk with log lines.
package throttle

import (
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"
)

// Warnings logs a repeated event once a minute. Its memory is bounded: once it tracks
// maxKinds kinds of event, all further kinds count as one. It is safe for concurrent use.
type Warnings struct {
	log *slog.Logger
	now func() time.Time

	mu   sync.Mutex
	last map[string]event
}

// event records when one kind of event was last logged, and how many were suppressed
// since.
type event struct {
	at      time.Time
	skipped int
}

const (
	quiet    = time.Minute
	maxKinds = 256
	overflow = "" // not a valid kind
)

// New returns Warnings that go to log.
func New(log *slog.Logger) *Warnings {
	return &Warnings{log: log, now: time.Now, last: map[string]event{}}
}

// Warn logs msg unless an event of this kind was logged less than a minute ago. The next
// line of that kind reports how many were suppressed.
func (w *Warnings) Warn(kind, msg string, args ...any) {
	skipped, due := w.due(kind)
	if !due {
		return
	}
	if skipped > 0 {
		args = append(args, "repeated", skipped)
	}
	w.log.Warn(msg, args...)
}

// Refused logs that the peer at addr was refused. Its node id may be empty.
func (w *Warnings) Refused(addr net.Addr, node string, reason error) {
	args := []any{"peer", addr.String(), "reason", reason.Error()}
	if node != "" {
		args = append(args, "node", node)
	}
	// A retrying peer uses a new port each time, and net.OpError includes the port.
	cause := reason
	if op := (*net.OpError)(nil); errors.As(reason, &op) {
		cause = op.Err
	}
	w.Warn(hostOf(addr.String())+" "+node+" "+cause.Error(), "refused a connection", args...)
}

// Damaged logs that data from the peer at addr had a wrong checksum. An empty addr is unknown.
func (w *Warnings) Damaged(addr string) {
	var args []any
	if addr != "" {
		args = []any{"peer", addr}
	}
	w.Warn("damaged "+hostOf(addr), "rejected data that was damaged in transit: check the network hardware between the nodes", args...)
}

func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}

func (w *Warnings) due(kind string) (skipped int, due bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := w.now()
	if _, known := w.last[kind]; !known && len(w.last) >= maxKinds {
		for k, t := range w.last {
			if now.Sub(t.at) >= quiet {
				delete(w.last, k)
			}
		}
		if len(w.last) >= maxKinds {
			kind = overflow
		}
	}
	t, known := w.last[kind]
	if known && now.Sub(t.at) < quiet {
		t.skipped++
		w.last[kind] = t
		return 0, false
	}
	w.last[kind] = event{at: now}
	return t.skipped, true
}
