package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/ratelimit"
)

// beginRequest counts a request against its sender's rate limits and takes a concurrency slot. Only
// the node that the client is connected to counts it, so forwarded requests are not counted again.
// Nodes themselves are never limited.
func (h *Handler) beginRequest(w *response, r *http.Request) (ratelimit.Place, error) {
	limits := h.clientLimits()
	if limits == (ratelimit.Limits{}) || w.isStreamResult() || isProbe(r) || h.fromNode(r, w.needs) {
		return ratelimit.Place{}, nil
	}
	kind := ratelimit.Request
	if r.URL.Path == pathWatch {
		kind = ratelimit.Watch
	}
	place, err := h.limiter.Begin(clientOf(w.sender, r), kind, limits)
	if r.URL.Path == pathStream { // its operations take their own slots, and the stream may stay open indefinitely
		place.End()
		place = ratelimit.Place{}
	}
	return place, err
}

func (h *Handler) clientLimits() ratelimit.Limits {
	l := h.node.Limits()
	return ratelimit.Limits{PerSecond: l.RequestsPerSecond, AtOnce: l.RequestsAtOnce}
}

// clientOf returns the rate limit key for r: the user, or the address if there is none.
func clientOf(s *sender, r *http.Request) ratelimit.Client {
	if s != nil && s.user != nil {
		return ratelimit.Client{User: s.user.ID()}
	}
	at, _ := netip.ParseAddrPort(r.RemoteAddr) // requests without an address count as one client
	return ratelimit.At(at.Addr())
}

// isProbe reports whether r is a liveness or readiness probe.
func isProbe(r *http.Request) bool { return r.URL.Path == "/healthz" || r.URL.Path == "/readyz" }

// fromNode reports whether a node sent r. Without certificates, it goes by the route and by the
// request's own claim.
func (h *Handler) fromNode(r *http.Request, needs access.Requirement) bool {
	if h.isPeer(r) || h.rules().Enforced() {
		return h.isPeer(r)
	}
	return forwarded(r) || needs == access.NeedsNode || needs == access.NeedsMembers || r.URL.Path == "/status"
}

// rateLimitFailure converts the error for a client that exceeds its limits.
func rateLimitFailure(err *ratelimit.ExceededError) *failure {
	setting := "max_requests_per_second"
	if err.AtOnce {
		setting = "max_requests_at_once"
	}
	return &failure{
		status: http.StatusTooManyRequests, code: codeTooManyRequests, after: err.After,
		detail: fmt.Sprintf("%v (the setting %s); nothing was changed: try again later", err, setting),
	}
}

// streamQuota counts the operations of a stream as requests.
type streamQuota struct {
	h      *Handler
	from   *streamAuth
	stream *http.Request
	exempt bool // a node sends them

	mu     sync.Mutex
	places []ratelimit.Place // one for each operation in flight; they are interchangeable
}

func (h *Handler) quotaOf(r *http.Request, from *streamAuth) *streamQuota {
	return &streamQuota{h: h, from: from, stream: r, exempt: from.info.peer || from.info.forwarded}
}

// Begin implements [opstream.Quota].
func (q *streamQuota) Begin() error {
	limits := q.h.clientLimits()
	if q.exempt || limits == (ratelimit.Limits{}) {
		return nil
	}
	var s *sender
	if q.h.rules().Enforced() {
		s, _ = q.from.sender() // on error, the handler refuses the operation
	}
	place, err := q.h.limiter.Begin(clientOf(s, q.stream), ratelimit.Request, limits)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.places = append(q.places, place) // zero if refused; End is called for those too
	return err
}

// End implements [opstream.Quota].
func (q *streamQuota) End(count int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	keep := max(0, len(q.places)-count)
	for _, place := range q.places[keep:] {
		place.End()
	}
	q.places = q.places[:keep]
}

const (
	// smallBody is the size up to which bodies are not accounted for. The connection limit bounds
	// their total.
	smallBody = 4 << 10
	// memoryWait is how long a request waits for memory. An operation on a stream waits longer:
	// until its client has read the earlier results or is disconnected.
	memoryWait       = 500 * time.Millisecond
	resultMemoryWait = writeTimeout
)

// memory bounds the total size of request and response bodies in flight. A body that does not fit
// is not read.
type memory struct {
	limit int64
	free  *semaphore.Weighted
}

func newMemory(limit int64) memory {
	limit = max(limit, maxBodyCeiling) // otherwise the largest body would never fit
	return memory{limit, semaphore.NewWeighted(limit)}
}

// reserve waits until n bytes are available, and reserves them until the response is sent.
func (m memory) reserve(w *response, r *http.Request, n int) error {
	if n <= smallBody {
		return nil
	}
	size := min(int64(n), m.limit-w.held)
	if !m.free.TryAcquire(size) {
		timeout := memoryWait
		if w.isStreamResult() {
			timeout = resultMemoryWait
		}
		ctx, cancel := context.WithTimeout(r.Context(), timeout)
		defer cancel()
		if m.free.Acquire(ctx, size) != nil {
			return &failure{
				status: http.StatusServiceUnavailable, code: codeBusy, retry: true,
				detail: "the node has reached its memory limit for requests in flight; nothing was changed, try again soon",
			}
		}
	}
	w.held += size
	return nil
}

// release reduces the reservation of w to at most beyond bytes.
func (m memory) release(w *response, beyond int64) {
	if w.held > beyond {
		m.free.Release(w.held - beyond)
		w.held = beyond
	}
}

// finish releases the reservation of w. A stream result keeps it until the result is sent.
func (m memory) finish(w *response) {
	if result, is := w.ResponseWriter.(*recorder); is {
		result.held, w.held = w.held, 0
	}
	m.release(w, 0)
}
