package bootstrap

import (
	"cmp"
	"fmt"
)

// Data describes what a node has from the etcd member that it replaces.
type Data struct {
	Cluster  uint64 `json:"cluster"` // etcd's id
	Term     uint64 `json:"term"`    // of the newest entry
	Index    uint64 `json:"index"`
	Checksum uint64 `json:"checksum"` // of the keys, the users and the revision as of that entry
	Learner  bool   `json:"learner,omitempty"`
}

// restoredTerm is the term of a directory that was restored from a snapshot, until etcd elects a
// leader on it.
const restoredTerm = 1

// compareData orders first the data to found the cluster from. The voter with the newest log has every
// acknowledged write, by Raft's rule for elections.
func compareData(a, b Data) int {
	switch {
	case a.Learner && !b.Learner:
		return 1
	case b.Learner && !a.Learner:
		return -1
	}
	return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index))
}

// conflict returns why two nodes' data is not of one etcd cluster, or "".
func conflict(a, b Greeting) string {
	const restoreAll = "restore the same snapshot on all members, with the same --initial-cluster and --initial-cluster-token"
	const orForce = ", or start the member with the right data with --force-new-cluster, and run keyval rejoin -join ADDR DIR on the others"
	x, y := a.Data, b.Data
	switch {
	case x == y:
		return ""
	case x == Data{}:
		return conflict(b, a)
	case y == Data{}:
		return fmt.Sprintf("node %s has etcd's data, but node %s has none: %s%s", a.ID, b.ID, restoreAll, orForce)
	case x.Cluster != y.Cluster:
		return fmt.Sprintf("nodes %s and %s have the data of different etcd clusters: %s%s", a.ID, b.ID, restoreAll, orForce)
	case x.Term != y.Term && min(x.Term, y.Term) == restoredTerm: // the older data would win
		return fmt.Sprintf("only one of nodes %s and %s was just restored from a snapshot: %s%s", a.ID, b.ID, restoreAll, orForce)
	case x.Term == y.Term && x.Index == y.Index && x.Checksum != y.Checksum:
		return fmt.Sprintf("nodes %s and %s have different keys or users after the same entry of etcd's log: %s%s", a.ID, b.ID, restoreAll, orForce)
	}
	return ""
}

// conflicts returns the first conflict between any two nodes, or "".
func conflicts(all []Greeting) string {
	for i, a := range all {
		for _, b := range all[:i] {
			if why := conflict(b, a); why != "" {
				return why
			}
		}
	}
	return ""
}
