package raftguard

import "github.com/hashicorp/raft"

// HasState reports whether the stores belong to a node that has run before. Leftovers of an
// interrupted bootstrap do not count.
func HasState(store Store, snapshots raft.SnapshotStore) (bool, error) {
	return raft.HasExistingState(store, withoutFirstTerm{store}, snapshots)
}

// withoutFirstTerm reads term 1 as no term. BootstrapCluster in hashicorp/raft's api.go
// saves that term, and then appends the first configuration. A node that is killed in
// between has state but no members: it cannot be bootstrapped again, and never holds an
// election. No promise is lost with term 1, since the first election is for term 2.
//
// This file can be deleted when BootstrapCluster can be repeated.
type withoutFirstTerm struct{ raft.StableStore }

// GetUint64 implements raft.StableStore.
func (s withoutFirstTerm) GetUint64(key []byte) (uint64, error) {
	n, err := s.StableStore.GetUint64(key)
	if n == 1 && string(key) == currentTermKey {
		n = 0
	}
	return n, err
}
