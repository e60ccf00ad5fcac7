package node

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// joinedKey is the key in the stable store of the cluster that the node entered with an empty log. A
// recovery changes the cluster's id, so the key does not apply to the survivor.
const joinedKey = "JoinedCluster"

// loadJoined notes whether the node needs its admission in order to vote. That is saved before the
// first entry arrives, because the start of a log does not tell its founder from a node that reuses
// the founder's id.
func (n *Node) loadJoined() error {
	cfg := &n.cfg
	if cfg.Bootstrap || cfg.Incarnation == 0 {
		return nil
	}
	stateful, err := HasState(cfg.Store, cfg.Snapshots)
	if err != nil {
		return err
	}
	if !stateful {
		n.unadmitted.Store(true)
		if err := cfg.Store.Set([]byte(joinedKey), []byte(cfg.ClusterID)); err != nil {
			return fmt.Errorf("record that this node is joining: %w", err)
		}
		return nil
	}
	joined, err := cfg.Store.Get([]byte(joinedKey))
	if err != nil && err.Error() != "not found" { // as hashicorp/raft recognizes a missing key
		return fmt.Errorf("read whether this node has joined: %w", err)
	}
	n.unadmitted.Store(len(joined) > 0 && string(joined) == cfg.ClusterID)
	return nil
}

// mayVote reports whether the configurations that list this node's id mean this incarnation. The
// leader promotes a node only after it has stored its admission, so no election needs an earlier vote.
func (n *Node) mayVote() bool {
	if n.unadmitted.Load() && n.hasAdmission() {
		n.unadmitted.Store(false)
	}
	return !n.unadmitted.Load() && !n.copied.Load() && !n.copies.isDisplaced()
}

// hasAdmission reports whether the state or the log has a record of this incarnation. After a restart,
// the log is not applied until there is a leader.
func (n *Node) hasAdmission() bool {
	own := func(m *pb.Member) bool { // a third party may have requested the join without the incarnation
		return m.GetId() == n.cfg.ID && (m.GetIncarnation() == n.cfg.Incarnation || m.GetIncarnation() == 0)
	}
	applied, _ := n.State().Index()
	if own(n.record(n.cfg.ID)) {
		return true
	}
	last, _ := n.raft.Log.LastIndex() // the next election tries again
	var decoder command.Decoder
	for i := applied + 1; i <= last; i++ {
		var l raft.Log
		if n.raft.Log.GetLog(i, &l) != nil || l.Type != raft.LogCommand {
			continue
		}
		commands, _ := decoder.Decode(l.Data) // the state machine reports a damaged entry
		for _, c := range commands {
			if own(c.GetSetMember().GetMember()) {
				return true
			}
		}
	}
	return false
}
