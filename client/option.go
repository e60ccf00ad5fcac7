package client

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// ReadOption configures a read. By default, a read is [Linearizable]. A node that runs with
// -consistency=stale answers it from its local state instead, once that includes everything this
// client has seen.
type ReadOption func(query url.Values)

const (
	paramConsistency = "consistency"
	paramMinRevision = "min_revision"
	paramMaxStale    = "max_stale"
	paramRevision    = "rev"

	levelStale = "stale"
)

// Linearizable makes the read see every write, from any client, that was acknowledged before
// the read began.
func Linearizable() ReadOption {
	return func(q url.Values) { q.Set(paramConsistency, "linearizable") }
}

// Strong is like [Linearizable], but goes through the Raft log as a write does.
func Strong() ReadOption {
	return func(q url.Values) { q.Set(paramConsistency, "strong") }
}

// FromLeader makes the leader answer under its leader lease, without confirming its leadership
// with the other nodes. It is as strong as [Linearizable] as long as clocks run at the same
// rate.
func FromLeader() ReadOption {
	return func(q url.Values) { q.Set(paramConsistency, "leader") }
}

// Stale accepts the node's current state, which may be older than what this client has seen. A
// state older than maxAge is rejected; 0 accepts any age.
func Stale(maxAge time.Duration) ReadOption {
	return func(q url.Values) {
		q.Set(paramConsistency, levelStale)
		if maxAge > 0 {
			q.Set(paramMaxStale, maxAge.String())
		}
	}
}

// MinRevision makes the read see at least the given revision, such as that of another client's
// write. Without a level, the read is otherwise stale.
func MinRevision(revision uint64) ReadOption {
	return func(q url.Values) { q.Set(paramMinRevision, strconv.FormatUint(revision, 10)) }
}

// AtRevision reads the store as it was at a revision. The cluster keeps a limited history: see
// [ErrCompacted].
func AtRevision(revision uint64) ReadOption {
	return func(q url.Values) { q.Set(paramRevision, strconv.FormatUint(revision, 10)) }
}

// KeysOnly omits the values from a listing.
func KeysOnly() ReadOption {
	return func(q url.Values) { q.Set("keys_only", "true") }
}

// NewestBefore lists the most recent keys created before a revision, newest first, instead of
// in key order. It returns one key, or up to 10 with [PageSize]. Use it with [KeysOnly].
func NewestBefore(revision uint64) ReadOption {
	return func(q url.Values) { q.Set("newest_before", strconv.FormatUint(revision, 10)) }
}

// PageSize sets the maximum number of keys per page of a listing, from 1 to 10,000.
func PageSize(keys int) ReadOption {
	return func(q url.Values) { q.Set("limit", strconv.Itoa(keys)) }
}

// read builds a read request from a path, a query and options.
func (c *Client) read(path string, q url.Values, options []ReadOption) *call {
	for _, o := range options {
		o(q)
	}
	r := &call{method: http.MethodGet, state: c.state.Load(), base: path, query: q}
	if q.Has(paramMaxStale) {
		maxAge, _ := time.ParseDuration(q.Get(paramMaxStale)) // Stale has formatted it
		r.invalid = checkDuration("the age of a stale read", maxAge)
	}
	r.bound = q.Has(paramMinRevision) || q.Has(paramRevision) || namesRevision(q)
	level := q.Get(paramConsistency)
	switch {
	case q.Has(paramMinRevision), level != "" && level != levelStale: // these need no min_revision added
	case q.Has(paramRevision):
		q.Set(paramMinRevision, q.Get(paramRevision)) // the node may not have it yet
	case level == "":
		r.fresh, r.byDefault = true, true
		Linearizable()(q)
	}
	r.minRevision = parseRevision(q.Get(paramMinRevision))
	r.buildPath()
	return r
}

// checkDuration refuses a duration that was probably meant as seconds.
func checkDuration(what string, d time.Duration) error {
	if 0 < d && d < time.Millisecond {
		return fmt.Errorf("keyval: %s is %v: a time.Duration counts nanoseconds, so write %d*time.Second for seconds", what, d, int64(d))
	}
	return nil
}

// buildPath sets the path of a read from its base and query.
func (c *call) buildPath() {
	if c.fresh {
		c.query.Del(paramMinRevision)
		if c.minRevision = c.state.seen.Load(); c.minRevision > 0 {
			MinRevision(c.minRevision)(c.query)
		}
	}
	c.path = c.base
	if len(c.query) > 0 {
		c.path += "?" + c.query.Encode()
	}
}

// PutOption is a [Condition], or [WithLease].
type PutOption interface{ apply(r *call) }

// Condition is a precondition on the key of a write. If it does not hold, nothing is changed
// and the write returns [ErrConflict].
type Condition func(http.Header)

func (c Condition) apply(r *call) {
	if r.header == nil {
		r.header = make(http.Header)
	}
	c(r.header)
	if tag := r.header.Get("If-Match"); tag != "" && tag != "*" {
		r.bound = true
	}
}

type withLease string

func (id withLease) apply(r *call) {
	r.path += "?lease=" + url.QueryEscape(string(id))
	r.bound = true
}

// WithLease attaches the key to the lease with the given ID, so that the key is deleted when
// the lease ends. The write returns [ErrLeaseNotFound] if the lease has already ended. Writing
// the key again without a lease detaches it.
func WithLease(id string) PutOption { return withLease(id) }

// IfAbsent requires that the key does not exist.
func IfAbsent() Condition {
	return func(h http.Header) { h.Set("If-None-Match", "*") }
}

// IfPresent requires that the key exists.
func IfPresent() Condition {
	return func(h http.Header) { h.Set("If-Match", "*") }
}

// IfUnchanged requires that the key was last written at modRevision, the ModRevision of an
// earlier read. That of a missing key is 0, which requires that it is still missing.
func IfUnchanged(modRevision uint64) Condition {
	if modRevision == 0 {
		return IfAbsent()
	}
	return func(h http.Header) { h.Set("If-Match", strconv.Quote(strconv.FormatUint(modRevision, 10))) }
}
