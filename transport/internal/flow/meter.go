package flow

import (
	"cmp"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Large is the size from which a request is sent through a [Meter] on any path.
const Large = 64 << 10

// SizeOf returns an upper bound of the encoded size of a request.
func SizeOf(r *raft.AppendEntriesRequest) int64 {
	const requestOverhead, entryOverhead = 160, 100
	n := requestOverhead + len(r.ID) + len(r.Addr) + len(r.Leader) //nolint:staticcheck // deprecated, and still sent
	for _, l := range r.Entries {
		n += entryOverhead + len(l.Data) + len(l.Extensions)
	}
	return int64(n)
}

// Metered reports whether a request of the given size should be sent through a [Meter].
func (p *Path) Metered(size int64) bool { return size >= Large || size > p.limit() }

func (p *Path) limit() int64 { return cmp.Or(p.bytes.Load(), firstBytes) }

// MaxPiece is the most that [Meter.Reserve] allows at once.
const MaxPiece = 256 << 10

const (
	// The bounds of a Meter's limit. The upper one fills 1 Gbit/s at a round trip of 130 ms.
	minBytes = 2 << 10
	maxBytes = 16 << 20

	// firstBytes is the limit on an unknown path.
	firstBytes = 8 << 10

	// A shaper lets a burst pass at any speed, so a thin link first looks like a fast one. Where round
	// trips are cheap, a limit below cautiousBytes therefore grows by only an eighth in each.
	cautiousBytes = 64 << 10

	// reportTime is what a report may take beyond the round trip of a heartbeat, on an empty path.
	reportTime = 10 * time.Millisecond

	// minQueue is the delay that a transfer may cause on a short path. On a long one, it is half of
	// the round trip.
	minQueue = 50 * time.Millisecond
)

// SnapshotTimeout returns how long the receiver of a snapshot may be silent, given how much of it
// has arrived. A transfer survives a longer pause than a request, because it would start anew. In
// the end the peer restores the snapshot, for which it gets what Raft's own transport allows for the
// whole transfer.
func SnapshotTimeout(timeout time.Duration, size int64) func(received int64) time.Duration {
	const pauses = 3
	return func(received int64) time.Duration {
		times := max(1, size/raft.DefaultTimeoutScale)
		if received < size {
			times = min(times, pauses)
		}
		return time.Duration(min(int64(timeout), math.MaxInt64/2/times) * times)
	}
}

// A Meter limits the bytes that a peer has not reported as received yet. The limit is what the path
// carries in a round trip, plus a short queue. TCP alone fills any buffer on the way, and heartbeats
// and the entries for other members then wait behind that data, for seconds on a thin link.
//
// One goroutine may send while another calls Received.
type Meter struct {
	path     *Path
	reported signal

	mu       sync.Mutex
	pieces   []piece // not received completely, oldest first
	inFlight int64
	base     time.Duration // the delay of a piece on an empty path; 0 if unknown
	wide     time.Time     // when the limit was last cautiousBytes or more
}

type piece struct {
	sent     time.Time
	size     int64
	left     int64 // not reported yet
	inFlight int64 // when it was sent, including itself
}

// NewMeter returns a meter for one connection or stream on p. It starts with the limit that earlier
// meters have found.
func NewMeter(p *Path) *Meter { return &Meter{path: p, reported: make(signal, 1)} }

// Reserve waits until some of n bytes may be sent, and returns how many. It returns 0 if done is
// closed first.
func (m *Meter) Reserve(n int64, done <-chan struct{}) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.inFlight >= m.path.limit() {
		if !m.reported.wait(&m.mu, done) {
			return 0
		}
	}
	n = min(n, max(m.path.limit()/8, minBytes/2), MaxPiece)
	m.inFlight += n
	m.pieces = append(m.pieces, piece{time.Now(), n, n, m.inFlight})
	return int(n)
}

// Received records the peer's report of n more bytes. It returns an error if they were never sent.
func (m *Meter) Received(n int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n <= 0 || n > m.inFlight {
		return fmt.Errorf("the peer reports %d received bytes, but %d are on their way", n, m.inFlight)
	}
	m.inFlight -= n
	for n > 0 {
		p := &m.pieces[0]
		got := min(n, p.left)
		if n, p.left = n-got, p.left-got; p.left == 0 {
			m.adjust(p, max(time.Since(p.sent), 1))
			m.pieces = m.pieces[1:]
		}
	}
	m.reported.send()
	return nil
}

// adjust changes the limit after a piece has taken delay.
func (m *Meter) adjust(p *piece, delay time.Duration) {
	limit, trip := m.path.limit(), time.Duration(m.path.roundTrip.Load())
	switch {
	case m.base == 0 && trip > 0: // the first piece may have waited behind another member's
		m.base = min(delay, trip+reportTime)
	case m.base == 0 || delay < m.base:
		m.base = delay
	case limit == minBytes && delay >= m.base+minQueue/8 && m.path.uplink.drained():
		if delay > m.base+minQueue { // the route is longer now, and no queue starved this transfer
			m.path.uplink.endDrain()
		}
		m.base = delay
	case limit == minBytes && !m.path.uplink.queues():
		m.base = delay // the delay is not this node's doing, and yielding to it would stop the transfer
		m.path.uplink.noteQueue()
	}
	queue := max(minQueue, m.base/2)
	if limit == minBytes && p.inFlight <= minBytes*3/2 && delay > m.base+queue {
		m.path.uplink.noteStarved(delay)
	}
	fits, grown := int64(float64(p.inFlight)*float64(m.base+queue)/float64(delay)), 2*p.inFlight
	if limit >= cautiousBytes {
		m.wide = p.sent
	} else if m.base < minQueue && p.sent.Sub(m.wide) > time.Second { // a fast path recovers at once from a pause
		grown = min(grown, limit+p.size/8)
	}
	drains := m.path.uplink.drains()
	switch {
	case drains && delay >= m.base+queue/8:
		limit = min(limit, int64(float64(p.inFlight)*float64(m.base)/float64(delay)))
	case drains && limit > minBytes: // growing would refill the queue
	case delay <= m.base+queue:
		limit = max(limit, min(fits, grown))
	default:
		limit = min(limit, fits)
	}
	if p.inFlight > minBytes*3/2 && delay >= m.base+queue/4 {
		m.path.uplink.noteQueue()
	}
	m.path.bytes.Store(min(max(limit, minBytes), maxBytes))
}
