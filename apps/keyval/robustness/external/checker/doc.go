// Package checker judges keyval with the traffic, model and validation of etcd's own robustness
// tests, which it imports unchanged. Package process starts three nodes and injects the faults: kills,
// pauses, power cuts, partitions, slow and thin links, slow, full and damaged disks, and replaced
// members. make etcd-checker ROUNDS=200 runs more rounds than CI does.
//
// A round sends one of six kinds of traffic, with watches and compactions. Its number selects the
// traffic, the faults, the log store and the transport, but not the timing. A round that fails or is
// undecided keeps its history and the nodes' files.
//
// # Without etcd's log
//
// The checker needs the list of persisted requests, and reads it from etcd's log. Here it is derived: an
// acknowledged write names its revision, and any other revision belongs to the unanswered request whose
// change the clients saw. That list only rules out orders, so it does not weaken linearizability.
// Watches and reads of past revisions are compared with the model's replay of it. The order of the
// revisions is tried before the search for another. A round is undecided, and another is run, if nothing
// shows what happened at some revision, or that search times out.
//
// Instead of the logs on disk, the nodes' hashes are compared. Whether an unanswered request without a
// visible effect was stored is not checked. In addition to etcd's checks, no node may exit by itself,
// history may be missing only where a client compacted it, no read may find an acknowledged revision in
// the future, no call may get an older revision than a watch reported before it, and a put that is refused
// with "no leader" must have no effect.
//
// # Controls
//
// TestControls puts a proxy that breaks a promise in front of the nodes, and the checker must notice.
package checker
