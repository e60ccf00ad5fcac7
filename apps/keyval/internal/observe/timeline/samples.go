package timeline

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

const (
	sampleSeconds = 10
	maxSamples    = 24 * 3600 / sampleSeconds

	// A longer gap between two readings than pauseGap means that the node did not run.
	readingInterval = 5 * time.Second
	pauseGap        = 8 * time.Second
	// clockJump is the least step of the wall clock that is an event.
	clockJump = 2 * time.Second
)

// bounds are the upper bounds of the latency buckets in milliseconds, those of the metric
// keyval_commit_seconds. A last bucket has the rest. Files and other members rely on them.
var bounds = [...]float64{0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10000}

const buckets = len(bounds) + 1

// Reading is the state of a node's counters and gauges. The counters began at 0 when it started.
type Reading struct {
	Writes    uint64
	Latencies []uint64 // commits by bucket, not cumulative

	LagEntries, DiskBytes, MemoryBytes, Revision uint64
	FreeBytes                                    *uint64 // nil if unknown
}

// sample holds the metrics of sampleSeconds. It is also a slot's layout in the file.
type sample struct {
	Number uint64 // counts all samples of a data directory, from 1
	Start  int64  // Unix seconds
	EndMS  int64  // Unix time of the last reading

	MeasuredMS, Writes, Refused, Failed uint32
	Latencies                           [buckets]uint32

	Lag, Disk, Memory, Revision uint64
	Free                        uint64 // unknownFree if unknown
}

const unknownFree = math.MaxUint64

// ring holds the newest samples, oldest first.
type ring struct {
	samples []sample
	unsaved int // how many of the newest are

	at              time.Time // of the last reading
	last            Reading
	refused, failed uint32 // since then
}

// Sample adds the difference between a reading and the last one to the samples. It must be called
// every five seconds, and may be called more often. Read must not call the Recorder.
func (r *Recorder) Sample(read func() Reading) {
	r.sampling.Lock() // keeps readings in order, without blocking events
	defer r.sampling.Unlock()
	reading := read()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sampleAt(time.Now(), reading)
}

func (r *Recorder) sampleAt(now time.Time, reading Reading) {
	var elapsed time.Duration
	if before := r.ring.at; !before.IsZero() {
		elapsed = now.Sub(before)
		r.noteGap(now, elapsed, now.Round(0).Sub(before.Round(0)))
	}
	r.ring.add(now, min(elapsed, pauseGap), reading)
	r.signal()
}

// noteGap records a pause of the process or a step of its clock, from the time between two readings
// by the monotonic and the wall clock.
func (r *Recorder) noteGap(now time.Time, elapsed, byWall time.Duration) {
	if !r.awake.IsZero() {
		r.noteAwake(now) // a query may arrive before the next tick
	} else if elapsed > pauseGap {
		r.notePause(now, elapsed)
	}
	if step := byWall - elapsed; step.Abs() >= clockJump {
		how := "forward by " + durationText(step) + ", or its machine was suspended"
		if step < 0 {
			how = "back by " + durationText(-step)
		}
		r.add(api.TimelineEvent{At: now, Kind: api.KindClockJumped, Severity: warning, Node: r.node, Message: "the clock of " + r.node + " jumped " + how})
	}
}

// add counts the time up to now in the sample that contains its middle.
func (r *ring) add(now time.Time, elapsed time.Duration, reading Reading) {
	s := r.open(now.Add(-elapsed/2).Unix() / sampleSeconds * sampleSeconds)
	s.EndMS, s.Revision = now.UnixMilli(), reading.Revision
	s.MeasuredMS += uint32(elapsed.Round(time.Millisecond).Milliseconds())
	s.Writes += uint32(reading.Writes - r.last.Writes)
	s.Refused += r.refused
	s.Failed += r.failed
	for i, n := range reading.Latencies[:min(buckets, len(reading.Latencies))] {
		if i < len(r.last.Latencies) {
			n -= r.last.Latencies[i]
		}
		s.Latencies[i] += uint32(n)
	}
	s.Lag, s.Disk, s.Memory = max(s.Lag, reading.LagEntries), max(s.Disk, reading.DiskBytes), max(s.Memory, reading.MemoryBytes)
	if reading.FreeBytes != nil {
		s.Free = min(s.Free, *reading.FreeBytes)
	}
	r.at, r.last, r.refused, r.failed = now, reading, 0, 0
}

// open returns the newest sample, which it adds unless that has the given start.
func (r *ring) open(start int64) *sample {
	var newest sample
	if len(r.samples) > 0 {
		newest = r.samples[len(r.samples)-1]
	}
	if newest.Number == 0 || newest.Start != start {
		if len(r.samples) == maxSamples {
			r.samples = r.samples[1:]
		}
		r.samples = append(r.samples, sample{Number: newest.Number + 1, Start: start, Free: unknownFree})
		r.unsaved++
	}
	r.unsaved = min(max(r.unsaved, 1), len(r.samples))
	return &r.samples[len(r.samples)-1]
}

// stepOf returns the seconds that each point covers. All members derive the same from a query.
func stepOf(q api.TimelineQuery) int64 {
	points := int64(max(q.Points, 1))
	step := max(int64(q.StepSeconds), (q.Until.Unix()-q.Since.Unix()+points-1)/points, 1)
	return (step + sampleSeconds - 1) / sampleSeconds * sampleSeconds
}

// points returns the samples of a period, combined by step.
func (r *ring) points(q api.TimelineQuery) []api.Point {
	step, byStart := stepOf(q), pointSet{}
	var latencies [buckets]uint64
	for i := range r.samples {
		s := &r.samples[i]
		if s.Start+sampleSeconds <= q.Since.Unix() || s.Start > q.Until.Unix() || s.MeasuredMS == 0 && s.Writes+s.Refused+s.Failed == 0 {
			continue
		}
		for i, n := range s.Latencies {
			latencies[i] = uint64(n)
		}
		p := api.Point{
			Writes: uint64(s.Writes), Refused: uint64(s.Refused), Failed: uint64(s.Failed), Latencies: latencies[:],
			LagEntries: s.Lag, DiskBytes: s.Disk, MemoryBytes: s.Memory, Revision: s.Revision,
		}
		if s.Free != unknownFree {
			p.FreeBytes = &s.Free
		}
		sum := byStart.at(s.Start / step * step)
		combine(sum, p)
		sum.Seconds += float64(s.MeasuredMS) / 1000
	}
	return byStart.sorted()
}

// pointSet holds points by their start in Unix seconds.
type pointSet map[int64]*api.Point

func (s pointSet) at(start int64) *api.Point {
	if s[start] == nil {
		s[start] = &api.Point{At: time.Unix(start, 0).UTC()}
	}
	return s[start]
}

// sorted returns the points with their percentiles, oldest first.
func (s pointSet) sorted() []api.Point {
	points := make([]api.Point, 0, len(s))
	for _, start := range slices.Sorted(maps.Keys(s)) {
		p := s[start]
		p.P50MS, p.P99MS = percentile(p.Latencies, 0.5), percentile(p.Latencies, 0.99)
		p.Seconds = max(math.Round(p.Seconds*1000), 1) / 1000 // a divisor
		points = append(points, *p)
	}
	return points
}

// combine adds the counts of p to sum, and keeps the worse of each gauge. It leaves the times and
// the percentiles to the caller.
func combine(sum *api.Point, p api.Point) {
	sum.Writes += p.Writes
	sum.Refused += p.Refused
	sum.Failed += p.Failed
	for i, n := range p.Latencies[:min(buckets, len(p.Latencies))] {
		if n == 0 {
			continue
		}
		if sum.Latencies == nil {
			sum.Latencies = make([]uint64, buckets)
		}
		sum.Latencies[i] += n
	}
	sum.LagEntries, sum.Revision = max(sum.LagEntries, p.LagEntries), max(sum.Revision, p.Revision)
	sum.DiskBytes, sum.MemoryBytes = max(sum.DiskBytes, p.DiskBytes), max(sum.MemoryBytes, p.MemoryBytes)
	if p.FreeBytes != nil && (sum.FreeBytes == nil || *p.FreeBytes < *sum.FreeBytes) {
		sum.FreeBytes = new(*p.FreeBytes)
	}
}

// percentile estimates a quantile in milliseconds by interpolating within its bucket, as
// Prometheus does. It returns 0 for an empty histogram.
func percentile(counts []uint64, quantile float64) float64 {
	var total uint64
	for _, n := range counts {
		total += n
	}
	if total == 0 {
		return 0
	}
	rank, lower := quantile*float64(total), 0.0
	for i, upper := range bounds {
		n := float64(counts[i])
		if rank <= n {
			return math.Round((lower+(upper-lower)*rank/n)*1000) / 1000
		}
		rank, lower = rank-n, upper
	}
	return lower
}
