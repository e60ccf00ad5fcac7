package bootstrap

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Data describes what a node has from the etcd member that it replaces.
type Data struct {
	Cluster  uint64 `json:"cluster"` // etcd's id
	Term     uint64 `json:"term"`    // of the newest entry
	Index    uint64 `json:"index"`
	Checksum uint64 `json:"checksum"` // of the keys, the users and the revision as of that entry
	Learner  bool   `json:"learner,omitempty"`

	// The other fields are zero if the node runs an earlier release.

	Voters    int        `json:"voters,omitempty"` // of the members that take part
	Committed Checkpoint `json:"committed,omitzero"`
	// AccessChecksum covers the users and roles after AccessRevision changes.
	AccessRevision uint64 `json:"access_revision,omitempty"`
	AccessChecksum uint64 `json:"access_checksum,omitempty"`
}

// A Checkpoint describes a member's state after an entry of etcd's log that is committed.
type Checkpoint struct {
	Index    uint64 `json:"index"`
	Revision uint64 `json:"revision"`
	Checksum uint64 `json:"checksum"`
	Leases   uint64 `json:"leases,omitempty"`
	Access   uint64 `json:"access,omitempty"`
}

// Supersedes reports whether d has entries that other lacks, of the same run of the same cluster.
func (d Data) Supersedes(other Data) bool {
	related := d.Cluster == other.Cluster && other.Term != restoredTerm
	return related && cmp.Or(cmp.Compare(d.Term, other.Term), cmp.Compare(d.Index, other.Index)) > 0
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

// What a node that converts etcd's data says while it waits. Its data names the others, not its flags.
const (
	startEtcdAgain = "start etcd on all members once more, until they are up to date"
	missedChange   = "the members' data name different members, because one has missed a change: " + startEtcdAgain
	startAll       = "every member must start on its own data, not only a majority. If that one was removed while this one was down, " + startEtcdAgain +
		". If it has lost its data, start the member that logs the highest etcd_term and etcd_index with --force-new-cluster, and run keyval rejoin -join ADDR DIR on the others"
)

// inOwnTerms chooses the text for g's operator, by whether g converts etcd's data.
func (g Greeting) inOwnTerms(usual, converting string) string {
	if g.Data == (Data{}) {
		return usual
	}
	return converting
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
	case x.AccessRevision != 0 && x.AccessRevision == y.AccessRevision && x.AccessChecksum != y.AccessChecksum:
		return fmt.Sprintf("nodes %s and %s have different users or roles after the same number of changes: %s%s", a.ID, b.ID, restoreAll, orForce)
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

// objection returns why the node must not found a cluster from its data, or "". all are the nodes by
// precedence, and the node is the first. Only it can compare itself with the others, since only its log
// has all their committed entries.
func (n *Node) objection(all []Greeting) string {
	var differ []string
	voters := 0
	for _, g := range all {
		if c := g.Data.Committed; n.contradicts != nil && c != (Checkpoint{}) && g.ID != n.self.ID && n.contradicts(c) {
			differ = append(differ, g.ID)
		}
		if !g.Data.Learner {
			voters++
		}
	}
	switch {
	case len(differ) > 0:
		return fmt.Sprintf("the members have diverged: node %s has the newest log, but its keys, leases or users differ from those of %s after an entry that they share: "+
			"start etcd on all members once more, and replace the one that differs from the majority; etcdctl endpoint hashkv --cluster compares their keys",
			n.self.ID, strings.Join(differ, " and "))
	case len(all) == n.self.Expect && voters < n.self.Data.Voters:
		return "a member has missed that it was promoted: start etcd on all members once more, until they are up to date"
	}
	return ""
}

// Predict returns the index of the node that would found a cluster of the given ones, and the reason
// why they would wait instead, if there is one. It does not mind that some expected nodes are missing.
func Predict(nodes []Config) (first int, why string) {
	var all []Greeting
	for _, c := range nodes {
		all = append(all, New(c).self)
	}
	first = slices.Index(all, slices.MinFunc(all, precedence))
	slices.SortStableFunc(all, precedence)
	return first, cmp.Or(mismatch(all[0], all), New(nodes[first]).objection(all))
}
