// Package members changes a cluster's membership, on the leader. Only core/node imports it.
//
// # Joining
//
//  1. The node saves the cluster id, and listens on its Raft address without starting Raft.
//  2. It asks to join. The leader rejects an id or address that a live member uses, removes a dead
//     member with the same id and another incarnation, and adds the node as a nonvoter.
//  3. Only then does the node start Raft. As the id's previous voter with an empty log, it could
//     have helped to elect a leader that lacks acknowledged entries. It votes in no election until
//     its log has its own admission: older configurations mean the id's previous member.
//  4. The leader sends the log in rounds. When a round takes less than an election timeout, the
//     node has caught up (Raft thesis, 4.2.1), and becomes a voter unless it asked not to.
//
// A joining node that is silent for ten seconds is removed. It never voted, so a wrong address
// cannot cost the quorum.
//
// Changes run one at a time, and every step can be retried. If the leader fails midway, the next
// one's reconciliation, which runs once a second, resumes. A new leader handles joins and removals
// only after it has applied a command of its own term; before that, it could mistake a wiped or
// removed directory for a new member. A promotion rechecks the node's address and incarnation under
// the membership lock.
//
// # Roles
//
// A role is stored in the member's replicated record and in Raft's configuration. If they differ,
// the leader makes the configuration match the record. A demotion checks the majority and writes
// the record first; a promotion writes it last. A leader transfers leadership before it is demoted,
// because hashicorp/raft would step down and leave the others to time out. A node that joins under
// a member's id inherits its role.
//
// A drained voter is elected only if no other can be, and then transfers leadership as soon as an
// eligible member responds. After a restart it learns from its own log that it is drained. The
// alternatives are worse: a longer timeout would delay every election, since voters reject
// candidates until their own expires; letting it win would pause writes twice; never voting for it
// might leave no leader.
//
// # Announcements
//
// etcd's API adds a member before it runs. Such an announcement is replicated, but is neither in
// Raft's configuration nor a member record, so it delays no commit, upgrade or encryption step. A
// node that joins at an announced URL takes the announcement's id and role. The announcement stays
// until the node has caught up, so a node that is removed for its silence gets the same id again.
//
// Any other new member gets a random id. Founders, and members from before version 9, have the hash
// of their name. A node that replaces a member inherits its id. An announcement holds the id and the role
// until that node has caught up; see replace.go.
//
// # Removal
//
// The leader removes the member from Raft's configuration, and records a tombstone for its
// incarnation, so that it cannot rejoin. The last 1,024 are kept, which bounds the state. The node
// may never receive the change, so one that hears from no member asks the others over HTTP.
//
// For automatic removal, a leader measures silence only on its own clock. After a pause every
// member looks silent, so it waits three more heartbeat timeouts.
package members
