// Package crashfs is a file system that loses unsynced data. It lets logstoretest
// simulate power loss for any log store, without support from the store.
//
// For each file, a [Disk] tracks the data that fsync or fdatasync made durable, plus
// every later write and resize in order. For each directory, it tracks the durable names,
// plus every later creation, rename and removal. An [Image] is a snapshot of the disk.
// One image can yield many post-crash disks: [Keep] selects whether none of the unsynced
// changes survive, all of them, all up to a torn write, or a random subset.
//
// A power cut therefore does not have to stop the store. What a power loss leaves does
// not depend on what would have happened next, and letting the store run on to the next
// cut is cheaper than restarting it for each.
//
// A failed sync behaves as on Linux: the unwritten data is lost but stays readable until
// the power fails, and the next sync succeeds without it.
//
// [Mount] serves disks over FUSE, each in a directory of the mount. A process must not
// map a file that it serves itself into memory, because a page fault that waits for its
// own process can deadlock. Stores therefore run in a child process.
package crashfs
