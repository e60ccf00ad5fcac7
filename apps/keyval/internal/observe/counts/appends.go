package counts

import (
	"fmt"
	"math"
	"net/http"
	"slices"
	"sync/atomic"
	"time"
)

// Appends is the latency of a log store's appends, for a node without package metrics. The zero value is ready
// to use.
type Appends struct {
	buckets [len(Buckets) + 1]atomic.Uint64
	total   atomic.Int64 // nanoseconds
}

// Add records an append.
func (a *Appends) Add(took time.Duration) {
	bucket, _ := slices.BinarySearch(Buckets[:], took.Seconds())
	a.buckets[bucket].Add(1)
	a.total.Add(int64(took))
}

// ServeHTTP writes the histogram as package metrics does.
func (a *Appends) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	const name, label = "keyval_log_store_seconds", `call="append"`
	text, count := fmt.Appendf(nil, "# TYPE %s histogram\n", name), uint64(0)
	for i, upper := range append(Buckets[:], math.Inf(1)) {
		count += a.buckets[i].Load()
		text = fmt.Appendf(text, "%s_bucket{%s,le=\"%g\"} %d\n", name, label, upper, count)
	}
	text = fmt.Appendf(text, "%s_sum{%s} %g\n%[1]s_count{%[2]s} %[4]d\n", name, label, time.Duration(a.total.Load()).Seconds(), count)
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	_, _ = w.Write(text) // the client may be gone
}
