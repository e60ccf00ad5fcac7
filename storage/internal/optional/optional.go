// Package optional gives a wrapper exactly the optional hashicorp/raft interfaces of the
// store it wraps.
package optional

import (
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/storage"
)

// Forward returns wrapper, adding IsMonotonic if inner has it; in v1.7.3 that is the only
// optional interface. Always providing the method and sometimes returning false is not
// equivalent, because Raft checks for the method itself.
func Forward(wrapper, inner storage.Store) storage.Store {
	if m, ok := inner.(raft.MonotonicLogStore); ok {
		return &monotonic{Store: wrapper, inner: m}
	}
	return wrapper
}

type monotonic struct {
	storage.Store
	inner raft.MonotonicLogStore
}

func (m *monotonic) IsMonotonic() bool { return m.inner.IsMonotonic() }

// IsMonotonic reports whether s rejects gaps in the log.
func IsMonotonic(s storage.Store) bool {
	m, ok := s.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}
