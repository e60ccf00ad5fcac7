package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/forkbikash/keyval/core/ratelimit"
)

// begin counts a request against the limits of who sends it, and takes a place for it. The
// node that a client talks to counts: what another one has passed on was counted there, and a
// node itself is never limited.
func (h *Handler) begin(w *answer, r *http.Request, asked rule) (ratelimit.Place, error) {
	limits := h.clientLimits()
	if limits == (ratelimit.Limits{}) || w.isResult() || isProbe(r) || h.fromNode(r, asked) {
		return ratelimit.Place{}, nil
	}
	kind := ratelimit.Request
	if r.URL.Path == pathWatch {
		kind = ratelimit.Watch
	}
	place, err := h.limiter.Begin(clientOf(w.sender, r), kind, limits)
	if r.URL.Path == pathStream { // its operations have places, and it waits for them for as long as its client likes
		place.End()
		place = ratelimit.Place{}
	}
	return place, err
}

func (h *Handler) clientLimits() ratelimit.Limits {
	l := h.node.Limits()
	return ratelimit.Limits{PerSecond: l.RequestsPerSecond, AtOnce: l.RequestsAtOnce}
}

// clientOf is who sends r: the user, or the address where that need not be known.
func clientOf(s *sender, r *http.Request) ratelimit.Client {
	if s != nil && s.user != nil {
		return ratelimit.Client{User: s.user.ID()}
	}
	at, _ := netip.ParseAddrPort(r.RemoteAddr) // those without one are one client
	return ratelimit.At(at.Addr())
}

// isProbe says whether r only asks whether the node lives or is ready.
func isProbe(r *http.Request) bool { return r.URL.Path == "/healthz" || r.URL.Path == "/readyz" }

// fromNode says whether a node sends r. Where nodes have no certificates, they are known by what
// they ask for, and by what they say of themselves.
func (h *Handler) fromNode(r *http.Request, asked rule) bool {
	if h.isPeer(r) || h.rules().Enforced() {
		return h.isPeer(r)
	}
	return forwarded(r) || asked == nodes || asked == members || r.URL.Path == "/status"
}

// exceeded is the answer to a client that sends too much.
func exceeded(err *ratelimit.ExceededError) *failure {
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
	from   *lasting
	stream *http.Request
	free   bool // a node sends them

	mu     sync.Mutex
	places []ratelimit.Place // of the operations that have one; whose it is does not matter
}

func (h *Handler) quotaOf(r *http.Request, from *lasting) *streamQuota {
	return &streamQuota{h: h, from: from, stream: r, free: from.shows.peer || from.shows.passedOn}
}

// Begin implements [opstream.Quota].
func (q *streamQuota) Begin() error {
	limits := q.h.clientLimits()
	if q.free || limits == (ratelimit.Limits{}) {
		return nil
	}
	var s *sender
	if q.h.rules().Enforced() {
		s, _ = q.from.sender() // who is not known any more is told so by the handler
	}
	place, err := q.h.limiter.Begin(clientOf(s, q.stream), ratelimit.Request, limits)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.places = append(q.places, place) // none if it is refused, and that ends too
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
	// smallBody is how long a body or an answer can be that does not count. The number of
	// connections bounds those.
	smallBody = 4 << 10
	// memoryPatience is how long a request waits for the memory that it needs. Operations on a
	// stream wait for its client to take the results before theirs, or to be cut.
	memoryPatience = 500 * time.Millisecond
	resultPatience = writeTimeout
)

// memory bounds what bodies and answers take that are under way. What does not fit is not
// read.
type memory struct {
	most int64
	free *semaphore.Weighted
}

func newMemory(most int64) memory {
	most = max(most, mostBody) // or the largest would never fit
	return memory{most, semaphore.NewWeighted(most)}
}

// hold returns once there are n bytes for a request, which has them until it is answered.
func (m memory) hold(w *answer, r *http.Request, n int) error {
	if n <= smallBody {
		return nil
	}
	size := min(int64(n), m.most-w.held)
	if !m.free.TryAcquire(size) {
		patience := memoryPatience
		if w.isResult() {
			patience = resultPatience
		}
		ctx, cancel := context.WithTimeout(r.Context(), patience)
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

// letGo gives back what w holds beyond some bytes.
func (m memory) letGo(w *answer, beyond int64) {
	if w.held > beyond {
		m.free.Release(w.held - beyond)
		w.held = beyond
	}
}

// answered gives back what w holds, unless it is a result, which waits to be sent.
func (m memory) answered(w *answer) {
	if result, is := w.ResponseWriter.(*recorder); is {
		result.held, w.held = w.held, 0
	}
	m.letGo(w, 0)
}
