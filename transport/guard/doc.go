// Package guard fixes message-handling faults of hashicorp/raft v1.7.3, for any program
// and any transport. [Wrap] wraps a raft.Transport, and [Guard.Attach] connects the guard
// to the Raft that uses it:
//
//	guarded, g := guard.Wrap(transport)
//	r, err := raft.NewRaft(config, fsm, logs, g.StableStore(stable), snapshots, guarded)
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
// the file can be deleted:
//
//   - commitbound.go: a follower commits entries that its leader does not have
//   - formerleader.go: a deposed leader sends a mix of its log and the next leader's
//   - latesnapshot.go: a delayed snapshot rolls the state back
//   - appliedprefix.go: a follower refuses the entries that directly follow a snapshot
//   - latetransfer.go: a delayed leadership transfer deposes a later leader
//   - heartbeatterm.go: a heartbeat returns a node to an earlier term
//   - unknowncandidate.go: a voter refuses a candidate that it does not know yet
//
// # Clusters in which not every node is guarded
//
// Guarded and unguarded nodes interoperate. Fixes on the sending side protect unguarded
// nodes, and fixes on the receiving side protect this node from unguarded ones. The table
// in docs/raft-guards.md lists which is which.
//
// # Limits
//
// Without [Guard.StableStore], a heartbeat can still return a node to an earlier term in
// one case: when it is handled just as the node starts an election on its own, or learns
// of a later term from a response.
//
// A request is already read and decoded when the guard sees it. So the transport itself
// must bound how much memory a peer can make a node allocate, as transport/tcp does.
package guard
