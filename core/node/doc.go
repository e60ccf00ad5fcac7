// Package node wires hashicorp/raft to keyval's state machine: proposals,
// reads, membership, leadership, shutdown.
//
// A node is given its log store, snapshot store and transport, and does not know their
// implementations. It deals only with Raft: HTTP, files and flags belong to other packages.
//
// # Members
//
// A member is identified by its id and its incarnation: a random number chosen when the node first
// used its data directory. A wiped directory is a new incarnation, because it may have lost votes
// and entries that the member promised to keep. The same incarnation at a new address is a move,
// which is refused only while the member still responds at the old one.
//
// An address identifies nothing: it may be an alias, be reused, or resolve to the wrong node for a
// while. A Raft connection therefore names its target node, and both ends check the id. A node that
// joins at a member's alias appears silent, and is removed.
//
// Members may take each other's addresses; see sharedaddress.go.
//
// A follower also closes its connection to the leader if another node responds on it.
//
// What a node knows about another member is in one record, in package peers. Every node compares the
// records with the membership once a second, and forgets a member that has left or was replaced. A member
// responds if it has acknowledged a request that the leader sent within the last heartbeat timeout.
//
// # Copies
//
// A copy of a data directory has its original's id and incarnation, and differs only in its address. It
// halts when the leader has heard the original after the copy's request arrived. Only a node whose own log
// records another address can halt, so a copy cannot silence its original.
//
// Copies may campaign before they are answered, or elect a leader in isolation. So the receiver of a
// request from an unrecorded address probes the recorded one, and refuses the sender if another process
// answers. If none does, the original may be rebooting: the receiver also waits until the others have had
// time to elect a leader.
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
// of their name. A node that replaces a member inherits its id, which an announcement holds between
// the two records.
//
// # Removal
//
// The leader removes the member from Raft's configuration, and then records a tombstone for its
// incarnation, so that it cannot rejoin. The last 1,024 are kept, which bounds the state. The node
// may never receive the change, so one that hears from no member asks the others over HTTP.
//
// For automatic removal, a leader measures silence only on its own clock. After a pause every
// member looks silent, so it waits three more heartbeat timeouts.
//
// # Recovery
//
// Recovery reads one member's newest snapshot and its whole log, committed or not, and writes a
// snapshot at the next index with that member alone and a new cluster id. The log is only read, so
// this works with every log store. Keeping the id and raising the term would not do: returning
// members could elect a leader in a still higher term, and overwrite the survivor. Two survivors
// cannot be merged, because their uncommitted tails may differ.
//
// # Purges
//
// After it applies a purge, a member takes a snapshot, removes the older ones, deletes its log up to
// the purge and has the log store erase those entries. Only then does it record the purge in the
// store, so it resumes after a crash. The log keeps a later entry, because a leader's must not be
// empty. A follower that still lacks the purge gets a snapshot.
//
// # Leases
//
// The leader keeps leases in a heap by deadline, and their revocations share log entries. It logs
// only a lease's first renewal in its term, and the first after an attempted revocation. Others
// reset the timer once a quorum has confirmed its leadership, in a round shared with linearizable
// reads. No lease expires early: the timer starts when the leader applies a grant or confirms a
// renewal, restarts with each leader, and excludes time during which the process was paused or
// the log was stalled. A renewal that arrives in time keeps its lease alive until it is answered.
//
// # Slow disks
//
// A node whose disk hangs acknowledges no entry and casts no vote, because both must be stored
// first. It continues when the write returns. A leader transfers leadership in the meantime if the
// disks of a majority work, which the members report in their responses to heartbeats. So does
// a leader whose disk is much slower than theirs. Until its disk has recovered, it campaigns like a
// drained voter, and other leaders avoid it as a successor.
//
// # Links that drop entries
//
// A leader also transfers leadership if its heartbeats reach a quorum and its entries do not. It waits for
// the transport to fail those requests, which distinguishes such a link from a thin one. The successor must
// first deliver a large probe to a quorum without the leader. The entries that did not arrive are lost,
// and their outcome is unknown to their proposers.
//
// # Members that are behind
//
// A leader keeps its log for every member that responds, from the end of the member's log or of the
// snapshot that it is receiving. A member that was already behind may be silent for a minute. The
// budget, the size of a snapshot plus the log between two snapshots, suffices whenever the member's
// link is faster than the writes. A purge overrides it, and a new leader knows nothing of it.
//
// # Divergence
//
// A node records its state's checksum at every 64th index, and compares it with the other members'
// at the newest common index.
package node
