// Package raftguard wraps hashicorp/raft v1.7.3 for keyval: [Raft] has its methods but not its
// faults. Review this package when upgrading hashicorp/raft.
//
// Faults that can be fixed in the messages alone are fixed in transport/guard, which this package
// wraps around a node's transport, and faults of a single log store in storage/guard. Every other
// fault has a file here, which explains what goes wrong without it and when it can be deleted, and
// a test beside it. The test also runs against unmodified hashicorp/raft, and fails unless the
// fault shows there. Faults with entries and snapshots:
//
//   - replacedlog.go: a log that a snapshot replaces is kept, or assumed to exist (fixed in transport/guard)
//   - uncutlog.go: a log outlives the snapshot that replaces it when the node is killed
//   - oldersnapshot.go: a damaged snapshot is skipped, and entries are lost
//   - damagedsnapshot.go: a snapshot that is damaged in transit becomes the newest on disk
//   - unreadablesnapshot.go: a leader keeps trying to send a snapshot that it cannot read
//   - logbytes.go: a log of large entries is not bounded
//   - timedsnapshots.go: a large state is rewritten after a few small entries
//   - retainedlog.go: the log is truncated while a follower needs it, which then gets snapshot after snapshot
//   - droplog.go: the log cannot be truncated at a given index
//   - leaderlog.go: a write waits for the disks of leader and followers, one after the other
//   - followerquorum.go: nothing is committed without the leader's disk (tested in core/node)
//   - requestsize.go: a request is not bounded by its size, and too small for a distant follower
//   - catchup.go: the link to a follower that catches up is idle between requests
//   - logcache.go: the entries in memory are not bounded by their size
//
// Faults with elections:
//
//   - lateelection.go: a follower stands for election late
//   - deadleader.go, earlyelection.go, grantedlease.go: a dead leader is replaced only after a timeout
//     (tested in core/node)
//   - splitvote.go: voters that campaign at once each vote for themselves
//   - slowelection.go: on slow disks, every candidate gives up before its votes arrive
//   - removedleader.go: a leader that removes itself keeps the others from electing one
//   - forgottenleader.go: a voter that was killed forgets that it follows a leader
//   - reusedid.go: a joining node votes as the earlier member with its id (tested in core/node)
//   - reusedaddress.go: a vote is granted again to another candidate at the same address
//   - disk.go: a leader whose disk hangs cannot tell whether another member would do better
//   - linktest.go: a leader whose entries do not arrive stays the leader (tested in core/node)
//
// Other faults:
//
//   - sender.go: a request is obeyed wherever it comes from (tested in core/node)
//   - othercluster.go: a request of another cluster is obeyed (tested in core/node)
//   - halfbootstrap.go: a node that is killed during bootstrap never starts again
//   - unsavedterm.go: a term that cannot be saved is a panic
//   - storepanic.go: an error of the log store at startup is a panic
//   - shutdown.go: Raft does not stop while another node is paused
//   - logger.go: the log repeats each attempt
//   - sendtime.go, wallclock.go, earlycommit.go: what keyval adds to requests and responses
//
// wire.go has the bytes of all that keyval sends in the unused fields of Raft's messages.
//
// # Faults that other packages fix
//
// Each entry names the function of hashicorp/raft. "Thesis" is Ongaro's 2014 dissertation.
//
//   - replicate: followers learn late that a lone write is committed. A node announces it
//     immediately.
//   - pickServer: leadership goes to the first server that was up to date at its last response,
//     which may be dead. A node picks the responsive voter with the newest log.
//   - leadershipTransfer: it may hang, and the node then rejects all writes when it leads again
//     (hashicorp/raft#696). A node waits for it with a timeout, as for every call into Raft.
//   - VerifyLeader: nonvoters count, and so do responses to earlier requests (thesis, 6.4). A node
//     uses it only to trigger heartbeats.
//   - NewRaft: a transport without pre-vote silently disables it. Every transport wrapper offers it
//     if the wrapped transport does.
//   - updateLastAppended: it reads a follower's id without the lock under which a change of address
//     rewrites it. The id stays the same, so this is not fixed, but the race detector can report it
//     when a member that responds gets a new address.
//   - NotifyCh: a full channel blocks Raft. A node drains it immediately and works elsewhere.
//   - runFSM: at shutdown it drops queued entries, and their callers wait forever. A closing node
//     first waits for its results, with a timeout.
//   - BatchApplyCh: it breaks the guarantee of Apply's timeout, so it stays off.
//   - InmemSnapshotStore: it exposes a snapshot that is still being written. node.MemorySnapshots
//     replaces it.
//   - getSnapshots: it skips a snapshot whose meta.json is unreadable, and that file has no
//     checksum. apps/keyval/internal/disk/snapshots takes the term and index from the directory name, and meta.sum
//     is a checksum of these and the members.
//   - The main loop: a hung disk blocks it while heartbeats continue. A leader then asks another
//     node to start an election, and storage/stall ends a node whose disk does not return.
//   - getConn: it pools connections by address and ignores the node id, so through an alias a leader
//     could depose itself or count one disk twice. transport/tcp embeds the id in the address.
//   - pipelineReplicate, netPipeline: Raft stops reading responses at the first failure, while the
//     sender may block until they are read. The follower receives nothing more, and Raft cannot shut
//     down. transport/tcp has its own pipeline, and the kit checks every transport for this.
//   - pipelineDecode: it waits indefinitely. Every transport times out unanswered requests.
//   - handleCommand: requests are read without a size limit or deadline, and go-msgpack trusts the
//     length of a timestamp. 30 bytes can allocate 4 GiB, and a member that stalls in a snapshot
//     blocks Raft's loop. transport/tcp closes a connection that exceeds its limits.
//
// The log store packages in storage describe the faults of bbolt, raft-wal and pebble.
//
// # Faults that need no fix
//
//   - replicateTo: the leader steps back one entry per rejection. A deposed leader's tail is short,
//     because a leader stops accepting writes after half a heartbeat timeout without a quorum.
//   - heartbeat, checkLeaderLease: the term in a heartbeat response is ignored, and contact counts
//     from when a response arrives (thesis, 3.3 and 6.4.1). A deposed leader steps down at the next
//     response to a request with entries, and reads use the node's own record of acknowledgements.
//   - appendConfigurationEntry: the old configuration may commit the new one's entry (thesis, 4.1).
//     A server without the entry could be elected only by a majority of the old one, which has it.
//   - updateLastAppended: a removed member's acknowledgements may count for a new member with the
//     same id. A member votes again only once its log is past those entries.
//
// # Rules that hashicorp/raft follows
//
// Other implementations have violated these. core/node/raft_test.go covers those that only
// hashicorp/raft can enforce:
//
//   - Duplicate or late entries do not truncate later ones.
//   - A new leader changes the membership only after it commits an entry of its own term.
//   - An uncommitted membership change is undone with its entry, even after a restart.
//   - A member that advanced to a later term on its own participates again, despite pre-vote.
//   - A leader counts replicas only for entries of its own term. It never counts nonvoters, or
//     itself once it is removed.
//
// # Before an upgrade
//
// Five fixes depend on the order of statements in v1.7.3, so TestRaftVersion fails on any other
// version, and a node warns of it (version.go). Read the functions that each fix names, and run the
// simulation. It checks these assumptions, as every build with the race detector does (package
// invariants):
//
//   - StoreLogs may return early: a leader stores only its own new entries (checkQueued).
//   - GetLog may return placeholders: they are never replicated (checkNoPlaceholders).
//   - A transport may change a request: Raft continues after its final entries (checkContinues).
//   - ReloadConfig interrupts a follower's heartbeat timer (checkInterrupts).
//   - A vote that cannot be saved is neither granted nor counted (checkVoteSaved).
//
// v1.8.0 fixes none of the deviations from the Raft algorithm. If a later version does, the test of
// that fault fails, here or in transport/guard, and the file with the fix can be deleted.
//
// Keep the v1.8 option RestoreCommittedLogs off. With it, NewRaft applies committed entries before
// anything consumes them: it never returns if there are more than 128 batches, and it skips the
// configuration entries among them.
package raftguard
