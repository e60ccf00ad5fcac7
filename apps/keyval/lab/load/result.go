package load

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Result holds the measurements of a run.
type Result struct {
	Took          time.Duration
	Reads, Writes Latency

	// Silence is the longest interval without an acknowledged write.
	Silence time.Duration

	// Failures counts the operations that failed, by the text of their error.
	Failures map[string]int
}

// Failed returns the number of failed operations.
func (r Result) Failed() int {
	n := 0
	for _, of := range r.Failures {
		n += of
	}
	return n
}

// Second holds the measurements of an interval of about one second.
type Second struct {
	At            time.Duration // since the start of the run
	Reads, Writes Latency
	Failures      int
}

// Latency summarizes the latency of successful operations. It is all zero if there were none.
type Latency struct {
	Count                          int64
	PerSecond                      float64
	Mean, P50, P90, P99, P999, Max time.Duration
}

// newLatency summarizes h. inTime of its operations were answered within took.
func newLatency(h *hdrhistogram.Histogram, inTime int64, took time.Duration) Latency {
	at := h.ValueAtPercentilesSlice([]float64{50, 90, 99, 99.9})
	return Latency{
		Count:     h.TotalCount(),
		PerSecond: float64(inTime) / took.Seconds(),
		Mean:      time.Duration(h.Mean()),
		P50:       time.Duration(at[0]), P90: time.Duration(at[1]), P99: time.Duration(at[2]), P999: time.Duration(at[3]),
		Max: time.Duration(h.Max()),
	}
}

// Latencies are recorded in nanoseconds, with three significant digits.
const (
	longest = 5 * time.Minute
	digits  = 3
)

func newHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(1, longest.Nanoseconds(), digits)
}

// recorder collects the clients' measurements. It is sharded to reduce lock contention.
type recorder struct {
	began  time.Time
	shards [16]shard
	acks   acks

	reads, writes *hdrhistogram.Histogram // merged from the shards
	inTime        [2]int64                // reads and writes that were answered before the end
	took          time.Duration
	failures      map[string]int
}

func newRecorder(began time.Time) *recorder {
	r := &recorder{began: began, reads: newHistogram(), writes: newHistogram(), failures: make(map[string]int)}
	for i := range r.shards {
		r.shards[i] = shard{rec: r, reads: newHistogram(), writes: newHistogram()}
	}
	return r
}

func (r *recorder) shard(client int) *shard { return &r.shards[client%len(r.shards)] }

type shard struct {
	rec           *recorder
	mu            sync.Mutex
	reads, writes *hdrhistogram.Histogram
	failures      []error
}

func (s *shard) done(read bool, from, now time.Time) {
	took := min(now.Sub(from), longest).Nanoseconds()
	s.mu.Lock()
	defer s.mu.Unlock()
	into := s.reads
	if !read {
		into = s.writes
		s.rec.acks.note(now.Sub(s.rec.began))
	}
	_ = into.RecordValue(took) // it is within the bounds
}

func (s *shard) failed(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failures = append(s.failures, err)
}

// acks tracks the longest interval without an acknowledged write.
type acks struct{ last, gap atomic.Int64 } // since the recorder began

func (a *acks) note(now time.Duration) {
	gap := int64(now) - a.last.Swap(int64(now))
	for {
		longest := a.gap.Load()
		if gap <= longest || a.gap.CompareAndSwap(longest, gap) {
			return
		}
	}
}

// take moves the shards' data into r, and returns what it moved.
func (r *recorder) take() (reads, writes *hdrhistogram.Histogram, failures int) {
	reads, writes = newHistogram(), newHistogram()
	for i := range r.shards {
		s := &r.shards[i]
		s.mu.Lock()
		reads.Merge(s.reads)
		writes.Merge(s.writes)
		s.reads.Reset()
		s.writes.Reset()
		failed := s.failures
		s.failures = nil
		s.mu.Unlock()
		for _, err := range failed {
			r.failures[err.Error()]++
		}
		failures += len(failed)
	}
	r.reads.Merge(reads)
	r.writes.Merge(writes)
	return reads, writes, failures
}

// watch returns after d or when ctx is done. Until then it calls tell, if not nil, once per second.
func (r *recorder) watch(ctx context.Context, d time.Duration, tell func(Second)) {
	end := time.NewTimer(time.Until(r.began.Add(d)))
	defer end.Stop()
	second := time.NewTicker(time.Second)
	defer second.Stop()
	last := r.began
	for ended := false; !ended; {
		select {
		case <-ctx.Done():
			ended = true
		case <-end.C:
			ended = true
		case <-second.C:
		}
		now := time.Now()
		reads, writes, failures := r.take()
		r.took = now.Sub(r.began)
		r.inTime[0] += reads.TotalCount()
		r.inTime[1] += writes.TotalCount()
		if tell != nil {
			tell(Second{
				At: r.took, Reads: newLatency(reads, reads.TotalCount(), now.Sub(last)),
				Writes: newLatency(writes, writes.TotalCount(), now.Sub(last)), Failures: failures,
			})
		}
		last = now
	}
	if r.inTime[1] > 0 {
		r.acks.note(r.took)
	}
}

// result returns the totals. Call it after all clients have stopped.
func (r *recorder) result() Result {
	r.take()
	return Result{
		Took:     r.took,
		Reads:    newLatency(r.reads, r.inTime[0], r.took),
		Writes:   newLatency(r.writes, r.inTime[1], r.took),
		Silence:  time.Duration(r.acks.gap.Load()),
		Failures: r.failures,
	}
}
