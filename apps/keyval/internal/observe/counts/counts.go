// Package counts counts the writes and requests that a node's status and timeline report. Unlike package
// metrics, it links no library.
package counts

import (
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/core/node"
)

// Buckets are the upper bounds of latencies in seconds, ranging from memory to a failing disk. The timeline
// stores counts by them, so they must not change.
var Buckets = [...]float64{0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10}

// Counts holds the counts of one node. The zero value is ready to use.
type Counts struct {
	writes           atomic.Uint64
	entries          [len(Buckets) + 1]atomic.Uint64
	requests, failed atomic.Uint64
}

// Commit records a committed log entry; see [node.Config].
func (n *Counts) Commit(c node.Commit) {
	if c.Writes > 0 {
		bucket, _ := slices.BinarySearch(Buckets[:], (c.Gathered + c.Replicated + c.Applied).Seconds())
		n.entries[bucket].Add(1)
		n.writes.Add(uint64(c.Writes))
	}
}

// Commits returns the number of writes that this node has committed, and of their log entries in
// each latency bucket. The last bucket has no upper bound. The node's own commands do not count.
func (n *Counts) Commits() (writes uint64, entries []uint64) {
	for i := range n.entries {
		entries = append(entries, n.entries[i].Load())
	}
	return n.writes.Load(), entries
}

// dataRoutes are the prefixes of the routes and etcd methods that read or write data.
var dataRoutes = []string{"/key", "/txn", "/history", "/diff", "/revert", "/leases", "/sessions", "/etcdserverpb.KV/", "/etcdserverpb.Lease/"}

// Request records a finished request.
func (n *Counts) Request(route string, status int, _ time.Duration) {
	if slices.ContainsFunc(dataRoutes, func(p string) bool { return strings.HasPrefix(route, p) }) {
		if n.requests.Add(1); status >= http.StatusInternalServerError {
			n.failed.Add(1)
		}
	}
}

// DataRequests returns the number of finished requests that read or write data, and how many of
// them failed with a status of 500 or above.
func (n *Counts) DataRequests() (total, failed uint64) { return n.requests.Load(), n.failed.Load() }
