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
// These overlap: kills, power loss, pauses, busy CPUs and slow applies; partitions that heal
// at any time, mostly after another node has become the leader; thin and distant links;
// slow, paused, stalled, failing and damaged disks, and new leaders whose first write is slow;
// deposed leaders that return during the election; elections that one node misses; leadership
// transfers whose message arrives late; and members that are replaced, drained or temporarily
// demoted. Purges make every member drop its log and older snapshots in the middle of all that.
// Name lookups fail, and members restart at new, earlier or each other's addresses.
// Connections are reset or stay half-open, and a leader that serves reads looks dead to the others.
// Forwarded writes arrive in a later term, or their follower learns of them only from the next leader.
// A rolling restart shortens the heartbeat timeout.
//
// Copies of machines start only while no other fault is active, because a copy whose original is
// unreachable looks like a move. They either reach the cluster and must halt, or first elect a leader
// of their own, which then sends its log to real machines.
//
// # Liveness
//
// A run with [Config.Slow] consists of episodes in which up to three things are slow while a
// majority is healthy: the leader's disk, a follower's or all disks; a follower's link, which
// is thin or late; the distances between all nodes; applies; and large or many writes.
// Meanwhile a follower may restart, and the leader may hand over or be killed. Connections may
// be reset, one link may break, and a proxy may restart. The run's clients check that:
//
//   - writes through the healthy nodes succeed at their usual latency, within 15 s of the
//     leader's disk becoming slow, 5 s of its hanging, and 2 s of the end of a pause of all disks;
//   - a lease expires only when its renewals stop;
//   - a member catches up at 70 % of its link's rate, with one snapshot from each leader;
//   - a member on a late link keeps up, and one that returns gets its entries at once;
//   - there is no election unless the leader goes or its own disk is slow, and then only a few;
//   - no read is staler than it allows, and all nodes have the same state afterwards.
//
// The thin link of such a run is a model of the TCP and gRPC transports, and tests neither.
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
//   - Replication: a leader counts itself for an entry that is not on its own disk, commits
//     without that disk on too few followers, or announces the commit of an entry that it failed
//     to store; a follower commits entries that the request does not prove to match; a former
//     leader can trigger an election; a node applies something different from the others.
//   - Early elections: a voter ignores a lease that it has granted, trusts a reset without a
//     probe, campaigns without a majority, or blames the leader when it reaches no other node.
//   - Leader leases: a lease outlasts the timeout of a follower; a follower forgets a longer lease when it
//     restarts with a shorter timeout.
//   - Copies: a copy runs on beside its original; a node follows the leader of copies.
//   - Retries: a write that may still be applied is reported as rejected; a retried request
//     is applied again, immediately or after its response is forgotten.
//   - Leases: a renewed lease keeps its old expiry; a new leader expires leases immediately, or
//     renews an inherited one without the log; logged time outlasts a renewal, counts against a
//     renewed lease, or counts in a later term; an expiry hits a new lease with the same id.
//   - Lost responses: a forwarded write is valid in a later term; a node sends a write again although
//     it has applied it, as a follower or as a deposed leader; it does so before it has applied an
//     entry of the next term, or after a snapshot.
//   - Slowness: a leader stays although its disk is slow, or hangs; a node exits when its disk
//     pauses; leases expire while the leader cannot serve renewals; the log is truncated while a
//     member needs it; a follower ignores how long the leader's messages took; heartbeats wait
//     for an entry that is being applied; a candidate gives up before slow disks have voted;
//     requests carry a fixed number of entries; a leader backs off from a member that is away.
package sim
