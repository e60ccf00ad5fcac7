package fsm

import (
	"slices"
	"strconv"
	"strings"
)

// A lock or a leadership lasts as long as its key, and a fenced write compares that key's create revision.
// If a restore brought the key back, its former holder could write beside the present one.

// isLock reports whether a key with a lease is a place in the queue for a lock or an election: one of
// package recipes, or one of etcd's clients, which name it after the lease.
func isLock(key string, lease uint64) bool {
	return strings.HasPrefix(key, "_locks/") || strings.HasPrefix(key, "_elections/") ||
		strings.HasSuffix(key, "/"+strconv.FormatInt(int64(lease), 16))
}

// endedLocks returns the sorted keys of the locks in a backup that s no longer has.
func (s *State) endedLocks(backup *State) (keys []string) {
	add := func(at slot) bool {
		if rec := backup.space.entry(at).rec; isLock(rec.key(), rec.fields().lease) {
			if now, found := s.newest(bytesOf(rec.key())); !found || now.create() != rec.create() {
				keys = append(keys, rec.key())
			}
		}
		return true
	}
	for id := range backup.leases.keys {
		for _, at := range backup.leased(id) {
			add(at)
		}
	}
	for _, tree := range backup.leases.trees {
		tree.ascend("", add)
	}
	slices.Sort(keys)
	return keys
}
