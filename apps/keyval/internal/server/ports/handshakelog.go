package ports

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"
)

// In each handshakeWindow, up to maxHandshakeErrors different errors are logged above the debug level.
const (
	handshakeWindow    = 10 * time.Minute
	maxHandshakeErrors = 20
)

// handshakeLog lowers the level of TLS handshake errors, many of which come from port checks, or from
// peers that retry.
type handshakeLog struct {
	slog.Handler

	mu    sync.Mutex
	since time.Time // when the window began
	seen  []string  // the hosts and causes that were logged in it
}

// Handle implements slog.Handler.
func (h *handshakeLog) Handle(ctx context.Context, r slog.Record) error {
	if _, failure, found := strings.Cut(r.Message, "TLS handshake error from "); found {
		r.Level = slog.LevelDebug
		if !strings.HasSuffix(failure, "EOF") && !strings.HasSuffix(failure, "connection reset by peer") && h.admit(failure, r.Time) {
			r.Level = slog.LevelInfo
		}
		if !h.Enabled(ctx, r.Level) {
			return nil
		}
	}
	return h.Handler.Handle(ctx, r)
}

// admit reports whether a failure of the form "HOST:PORT: CAUSE" is new, and within the limit.
func (h *handshakeLog) admit(failure string, now time.Time) bool {
	addr, cause, _ := strings.Cut(failure, ": ")
	host, _, _ := net.SplitHostPort(addr) // other addresses count as one host
	key := host + " " + cause
	h.mu.Lock()
	defer h.mu.Unlock()
	if now.Sub(h.since) >= handshakeWindow {
		h.since, h.seen = now, nil
	}
	if len(h.seen) == maxHandshakeErrors || slices.Contains(h.seen, key) {
		return false
	}
	h.seen = append(h.seen, key)
	return true
}
