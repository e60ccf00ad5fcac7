// Package leaderlink connects a follower to the leader, for every API on a node:
//
//   - [Link.Do] forwards an operation that only the leader can serve. Concurrent writes are sent
//     and proposed in batches. None is sent twice.
//   - [Link.ReadBarrier] lets this node serve reads at every level that a follower can, by asking
//     the leader for its read index.
//
// An error tells whether the operation may have taken effect: a [NotServedError] means that it
// did not, and [node.ErrUnknownOutcome] means that it may have.
//
// Operations are carried by POST /stream, which every release serves. Without TLS it has checksums, if
// the leader's release knows them. An operation that was damaged in transit is not served, and so is sent
// again. A damaged result leaves the outcome unknown.
package leaderlink
