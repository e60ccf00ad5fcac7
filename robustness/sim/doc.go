// Package sim runs whole clusters in virtual time under random, overlapping faults, and
// verifies the clients' history with package check.
//
// The nodes are real core nodes with everything that the keyval program adds: the guard
// and stall detection of the log store, the HTTP API, joining and membership maintenance,
// and the Go client. Only their environment is simulated: a disk that loses unsynced
// writes, the Raft network (memtransport) and the HTTP network. Everything runs in a
// testing/synctest bubble, where half an hour takes seconds.
//
// The seed of a run selects its faults and the clients' operations. It does not make a run
// deterministic, because it does not control goroutine scheduling. A failed run therefore
// saves its events, and its seed is worth running many times.
//
// # Faults
//
// These overlap: kills, power loss, pauses and busy CPUs; partitions that heal at any time,
// mostly after another node has become the leader; slow, paused, stalled and damaged disks,
// and new leaders whose first write is slow; deposed leaders that return during the election;
// elections that one node misses; leadership transfers whose message arrives late; and
// members that are replaced, drained or temporarily demoted. Purges make every member drop
// its log and older snapshots in the middle of all that.
//
// # Controls
//
// make controls checks that the simulation fails with each of these bugs:
//
//   - Storage: a disk falsely reports a sync; votes are forgotten; an unguarded log store is
//     damaged; a store accepts writes after a failed one.
//   - Snapshots: a damaged snapshot is taken for a later one; a late snapshot replaces a
//     newer state.
//   - Reads: a read does not wait for the state that it must see; a leader answers without
//     confirming its leadership, or before it knows what its predecessor committed.
//   - Replication: a leader acknowledges an entry that is not on its own disk; a follower
//     commits entries that the request does not prove to match; a former leader can trigger
//     an election; a node applies something different from the others.
//   - Retries: a write that may still be applied is reported as rejected; a retried request
//     is applied again, immediately or after its response is forgotten.
//   - Leases: a renewed lease keeps its old expiry; a new leader expires leases immediately.
package sim
