// Package raftguard wraps hashicorp/raft v1.7.3 for keyval: [Raft] has its methods but not its
// faults. Review this package when upgrading hashicorp/raft.
//
// Faults that can be fixed in the messages alone are fixed in transport/guard, which this package
// wraps around a node's transport, and faults of a single log store in storage/guard. Every other
// fault has a file here, which explains what goes wrong without it and when it can be deleted, and
// a test beside it. The test also runs against unmodified hashicorp/raft, and fails unless the
// fault shows there. Faults with entries and snapshots:
//
//   - replacedlog.go: a log that a snapshot replaces is kept, or assumed to exist
//   - uncutlog.go: a log outlives the snapshot that replaces it when the node is killed
//   - oldersnapshot.go: a damaged snapshot is skipped, and entries are lost
//   - damagedsnapshot.go: a snapshot that is damaged in transit becomes the newest on disk
//   - logbytes.go: a log of large entries is not bounded
//   - leaderlog.go: a write waits for the disks of leader and followers, one after the other
//   - logcache.go: the entries in memory are not bounded by their size
//
// Faults with elections:
//
//   - lateelection.go: a follower stands for election late
//   - removedleader.go: a leader that removes itself keeps the others from electing one
//   - forgottenleader.go: a voter that was killed forgets that it follows a leader
//
// Other faults:
//
//   - halfbootstrap.go: a node that is killed during bootstrap never starts again
//   - unsavedterm.go: a term that cannot be saved is a panic
//   - storepanic.go: an error of the log store at startup is a panic
//   - shutdown.go: Raft does not stop while another node is paused
//   - logger.go: the log repeats each attempt
//   - toldcommit.go, earlycommit.go: what a keyval leader adds to its requests
package raftguard
