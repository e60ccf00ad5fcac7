// Package raftguard is hashicorp/raft v1.7.3 as keyval uses it: [Raft] has its methods,
// and not its faults. A new version of raft is looked at here.
//
// Faults that need only the messages are mended in transport/guard, which this package
// puts around a node's transport, and those of a single log store in storage/guard. Each
// of the others has a file here, which says what goes wrong without it and when the file
// may be deleted, and a test beside it. That runs with hashicorp/raft as it is, too, and
// fails unless the fault shows there. With entries and snapshots:
//
//   - replacedlog.go: a log that a snapshot replaces is kept, or believed to be there
//   - uncutlog.go: a log outlives the snapshot that replaces it when the node is killed
//   - oldersnapshot.go: a damaged snapshot is passed over, and entries with it
//   - damagedsnapshot.go: a snapshot that is damaged on its way becomes the newest on disk
//   - logbytes.go: a log of large entries is not bounded
//   - leaderlog.go: a write waits for the disks of leader and followers, one after the other
//   - logcache.go: the entries in memory are not bounded by their size
//
// With elections:
//
//   - lateelection.go: a follower stands for election late
//   - removedleader.go: a leader that removes itself keeps the others from electing one
//   - forgottenleader.go: a voter that was killed forgets that it follows a leader
//
// With the rest:
//
//   - halfbootstrap.go: a node that is killed while it founds a cluster never starts again
//   - unsavedterm.go: a term that cannot be saved is a panic
//   - storepanic.go: an error of the log store at the start is one, too
//   - shutdown.go: Raft does not stop while another node is paused
//   - logger.go: the log repeats each attempt
//   - toldcommit.go, earlycommit.go: what a leader of keyval adds to its requests
package raftguard
