package flow

import (
	"sync"
	"time"
)

const (
	// atPeer is how many requests a peer should have at once. Two overlap sending with waiting. More
	// only queue up, each for its own sync, where entries that wait at the sender share one request
	// (hashicorp/raft#541).
	atPeer = 2

	// maxOnPath bounds the requests that are on their way in addition. An entry waits up to that
	// fraction of a round trip for its request. More would make a longer queue at a disk that slows down.
	maxOnPath = 64

	// firstOnPath is that bound before the first response. The contract of a transport asks for eight
	// requests in all.
	firstOnPath = 8 - atPeer

	// Shorter times are below the resolution of timers, and count as zero.
	resolution = time.Millisecond
)

// A Window limits the unanswered requests of a pipeline. It allows two, plus as many as the peer
// can handle during one round trip, and spaces them so that none queues at the peer.
//
// One goroutine may send while another calls Release.
type Window struct {
	path     *Path
	fixed    int
	released signal

	mu       sync.Mutex
	inFlight int
	answered time.Time     // when the last response arrived
	service  time.Duration // moving average of the time that the peer needs for a request
	samples  int           // responses in that average, up to maxOnPath
}

// NewWindow returns a window for a pipeline on p. If fixed is not zero, the window allows that many
// requests, whatever the path is like.
func NewWindow(p *Path, fixed int) *Window {
	return &Window{path: p, fixed: fixed, released: make(signal, 1)}
}

// limits returns how many requests may be in flight, and the time between two of them.
func (w *Window) limits() (requests int, gap time.Duration) {
	if w.fixed > 0 {
		return w.fixed, 0
	}
	trip := time.Duration(w.path.roundTrip.Load())
	if trip < resolution {
		return atPeer, 0
	}
	gap = max(w.service, trip/maxOnPath)
	// Slow start: the peer's disk is unknown at first, and each request that queues there costs a sync.
	onPath := min(int(trip/gap), firstOnPath+w.samples)
	// Sending a little slower than the peer works lets a queue drain.
	return atPeer + onPath, min(max(w.service*11/10, gap), trip)
}

// Acquire waits until a request may be sent, and counts it. It returns false if done is closed first.
func (w *Window) Acquire(done <-chan struct{}) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.awaitRoom(done) {
		return false
	}
	w.inFlight++
	return true
}

// awaitRoom is called with mu held. It returns false if done is closed first.
func (w *Window) awaitRoom(done <-chan struct{}) bool {
	for {
		if limit, _ := w.limits(); w.inFlight < limit {
			return true
		}
		if !w.released.wait(&w.mu, done) {
			return false
		}
	}
}

// Pace waits, after a request with the given number of entries was sent, until the next one is due
// and the window has room for it. Waiting only in Acquire would be too late: Raft has chosen the
// entries by then, so those that arrive during the wait would need another request, and another sync.
func (w *Window) Pace(entries int, done <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, gap := w.limits(); entries > 0 && w.inFlight >= atPeer && gap >= resolution {
		w.mu.Unlock()
		select {
		case <-time.After(gap):
		case <-done:
		}
		w.mu.Lock()
	}
	w.awaitRoom(done)
}

// Drain waits until the caller's own request is the only one counted. It returns false if done is
// closed first.
func (w *Window) Drain(done <-chan struct{}) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.inFlight > 1 {
		if !w.released.wait(&w.mu, done) {
			return false
		}
	}
	return true
}

// Release records the response to a request with the given number of entries.
func (w *Window) Release(sent time.Time, entries int) {
	now, trip := time.Now(), time.Duration(w.path.roundTrip.Load())
	w.mu.Lock()
	if entries > 0 { // an empty request needs no sync
		// The peer began when the request arrived, or when it had finished the previous one.
		took := min(now.Sub(sent)-trip, now.Sub(w.answered))
		// The bound lets the average recover soon from one very slow request.
		took = min(max(took, 0), 2*trip)
		w.service += (took - w.service) / 8
		w.samples = min(w.samples+1, maxOnPath)
	}
	w.inFlight--
	w.answered = now
	w.mu.Unlock()
	w.released.send()
}
