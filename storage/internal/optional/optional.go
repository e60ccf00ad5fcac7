// Package optional gives a wrapper exactly the optional interfaces of the store it wraps.
package optional

import (
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// Forward returns wrapper, adding IsMonotonic and Scrub if inner has them. In v1.7.3 the
// former is hashicorp/raft's only optional interface. Always providing the method and
// sometimes returning false is not equivalent, because Raft checks for the method itself.
//
// Scrub bypasses the wrapper: it changes no entry, may take long, and may be retried.
func Forward(wrapper, inner logstore.Store) logstore.Store {
	s, _ := inner.(logstore.Scrubber)
	return ForwardWith(wrapper, inner, s)
}

// ForwardWith is like [Forward], but Scrub is that of s. There is none if s is nil.
func ForwardWith(wrapper, inner logstore.Store, s logstore.Scrubber) logstore.Store {
	m, isMonotonic := inner.(raft.MonotonicLogStore)
	switch scrubs := s != nil; {
	case isMonotonic && scrubs:
		return &monotonicScrubber{monotonic{wrapper, m}, s}
	case isMonotonic:
		return &monotonic{wrapper, m}
	case scrubs:
		return &scrubber{wrapper, s}
	}
	return wrapper
}

type scrubber struct {
	logstore.Store
	logstore.Scrubber
}

type monotonicScrubber struct {
	monotonic
	logstore.Scrubber
}

type monotonic struct {
	logstore.Store
	inner raft.MonotonicLogStore
}

func (m *monotonic) IsMonotonic() bool { return m.inner.IsMonotonic() }

// IsMonotonic reports whether s rejects gaps in the log.
func IsMonotonic(s logstore.Store) bool {
	m, ok := s.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}
