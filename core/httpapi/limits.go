package httpapi

import (
	"context"
	"net/http"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/ratelimit"
	"github.com/forkbikash/keyval/core/service"
)

// streamQuota counts the operations of a stream as requests.
type streamQuota struct {
	from *service.Caller

	mu     sync.Mutex
	places []ratelimit.Place // one for each operation in flight; they are interchangeable
}

// Begin implements [opstream.API.Begin].
func (q *streamQuota) Begin() error {
	place, err := q.from.Begin(ratelimit.Request)
	if place == (ratelimit.Place{}) && err == nil { // it is not limited
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.places = append(q.places, place) // zero if refused; End is called for those too
	return err
}

// End implements [opstream.API.End].
func (q *streamQuota) End(count int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	keep := max(0, len(q.places)-count)
	for _, place := range q.places[keep:] {
		place.End()
	}
	q.places = q.places[:keep]
}

// resultMemoryWait is how long an operation on a stream waits for memory: until its client has read the
// earlier results or is disconnected.
const resultMemoryWait = writeTimeout

// memory is the node's budget, with the shares for which this API's large transactions take turns.
type memory struct {
	service.Budget
	decoding  *semaphore.Weighted // see beginDecoding
	answering *semaphore.Weighted // see admitAnswer
}

func newMemory(b service.Budget) memory {
	return memory{b, semaphore.NewWeighted(b.Limit / decodingShare), semaphore.NewWeighted(b.Limit / answeringShare)}
}

// reserve waits until n bytes are available, and reserves them until the response is sent.
func (m memory) reserve(w *response, r *http.Request, n int) error {
	if n <= service.SmallBody {
		return nil
	}
	size := min(int64(n), m.Limit-w.reserved)
	if !m.Free.TryAcquire(size) {
		timeout := service.MemoryWait
		if w.isStreamResult() {
			timeout = resultMemoryWait
		}
		ctx, cancel := context.WithTimeout(r.Context(), timeout)
		defer cancel()
		if m.Free.Acquire(ctx, size) != nil {
			return &failure{
				status: http.StatusServiceUnavailable, code: api.CodeBusy, retry: true,
				detail: "the node has reached its memory limit for requests in flight; nothing was changed, try again soon",
			}
		}
	}
	w.reserved += size
	return nil
}

// entryMemory estimates what a key of a write or an entry of a transaction takes until it is answered.
const entryMemory = 320

// reserveEntries enlarges the reservation for a body whose entries will take more memory than its text.
func (m memory) reserveEntries(w *response, r *http.Request, body []byte, entries int) error {
	size, needed := int64(len(body)), int64(entries)*entryMemory
	if needed <= max(size, service.SmallBody) {
		return nil
	}
	// Requests that wait while they hold memory could block each other. A stream does hold its bodies, so
	// no request asks for everything.
	held := w.reserved
	m.release(w, 0)
	return m.reserve(w, r, int(held+min(needed, (m.Limit-size)/3*2)))
}

// Bodies above largeBody are decoded only while they add up to at most 1/decodingShare of the limit. Such
// answers to the writes on clients' streams add up to 1/answeringShare.
const (
	largeBody      = 64 << 10
	decodingShare  = 8
	answeringShare = 2
)

// beginDecoding makes a large transaction wait for its turn, because decoding may copy its text several
// times for each level of nesting. Decoding waits for nothing else, so the queue always moves.
func (m memory) beginDecoding(body []byte) (end func()) {
	if len(body) <= largeBody {
		return func() {}
	}
	size := min(int64(len(body)), m.Limit/decodingShare)
	_ = m.decoding.Acquire(context.Background(), size) // fails only if its context ends
	return func() { m.decoding.Release(size) }
}

// release reduces the reservation of w to at most beyond bytes.
func (m memory) release(w *response, beyond int64) {
	if w.reserved > beyond {
		m.Free.Release(w.reserved - beyond)
		w.reserved = beyond
	}
}

// finish releases the reservations of w. A stream result keeps them until the result is sent.
func (m memory) finish(w *response) {
	reserved, answering := w.reserved, w.answering
	if reserved+answering == 0 {
		return
	}
	release := func() {
		m.Free.Release(reserved)
		m.answering.Release(answering)
	}
	if result, is := w.ResponseWriter.(*recorder); is {
		result.release = release
	} else {
		release()
	}
}
