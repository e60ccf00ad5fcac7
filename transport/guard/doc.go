// Package guard fixes message-handling faults of hashicorp/raft v1.7.3, for any program
// and any transport. [Wrap] wraps a raft.Transport, and [Guard.Attach] connects the guard
// to the Raft that uses it:
//
//	guarded, g := guard.Wrap(transport)
//	r, err := raft.NewRaft(config, fsm, g.LogStore(logs), g.StableStore(stable), snapshots, guarded)
//	if err != nil {
//		return err
//	}
//	g.Attach(r)
//
// Until Attach is called, incoming requests wait and outgoing ones fail with an error
// that names the cause. A guard serves one Raft. Raft closes the transport, and with it
// the guard, on shutdown.
//
// Each fault has its own file, which explains what goes wrong without the fix and when
// the file can be deleted. Its test shows the fault with plain hashicorp/raft, and its
// absence with the guard. The parentheses say which end applies the fix:
//
//   - commitbound.go (both): a follower commits entries that its leader does not have
//   - formerleader.go (sender): a deposed leader sends a mix of its log and the next leader's
//   - latesnapshot.go (receiver): a delayed snapshot rolls the state back
//   - appliedprefix.go (receiver): a follower refuses the entries that directly follow a snapshot
//   - replacedlog.go (receiver, with [Guard.LogStore]): a log that a snapshot replaces is kept,
//     or assumed to exist
//   - latetransfer.go (receiver; the sender adds its term): a delayed leadership transfer
//     deposes a later leader
//   - heartbeatterm.go (receiver): a heartbeat returns a node to an earlier term
//   - unknowncandidate.go (sender): a voter refuses a candidate that it does not know yet
//
// TestHourOfFaults runs a guarded and a plain cluster for an hour of virtual time on a
// network that drops, duplicates and delays messages.
//
// # Clusters in which not every node is guarded
//
// Guarded and unguarded nodes interoperate. Fixes on the sending side protect unguarded
// nodes, and fixes on the receiving side protect this node from unguarded ones.
//
// # Limits
//
// Without [Guard.StableStore], a heartbeat can still return a node to an earlier term in
// one case: when it is handled just as the node starts an election on its own, or learns
// of a later term from a response.
//
// A node that is killed after it has installed a snapshot, but before it has dropped its log,
// restarts with both. [Guard.LogStore] does not repair that.
//
// A request is already read and decoded when the guard sees it. So the transport itself
// must bound how much memory a peer can make a node allocate, as transport/tcp does.
package guard
