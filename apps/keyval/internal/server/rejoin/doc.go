// Package rejoin sets a node's data aside, so that it joins a cluster again as a new member. It serves
// keyval rejoin and -auto-rejoin.
//
//  1. A running node keeps a [Record] of its peers outside its log, which may be what gets damaged.
//  2. [Find] confirms that a leader has a quorum without the stopped node, and that the node will be able
//     to prove who it is. Without such a leader, the node's files may hold the only copy of a write.
//  3. [Target.Apply] has package datadir move the files. The marker gets a new incarnation, so the votes
//     that the node forgets are harmless.
//  4. At its next start, the node finds in its record which cluster to join, and where.
package rejoin
