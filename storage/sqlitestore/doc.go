// Package sqlitestore is a Raft log store in an SQLite database: a log that any tool can
// open and query, also while the node runs.
//
// Choose it to inspect a log with SQL. An append costs one sync, as with keyval's other
// stores, but more CPU time. The file is log.db:
//
//	sqlite3 log.db 'SELECT "index", term, type, length(data), appended_at FROM log'
//
// The log table has one row per entry. The stable table holds Raft's other state, such as
// its vote.
//
// The setting checkpoint=SIZE (default 4MiB) is how large the write-ahead log log.db-wal
// grows before it is checkpointed into log.db. A checkpoint takes two more syncs.
//
// What SQLite's documentation promises, and what this package adds:
//
//   - journal_mode=WAL with synchronous=FULL syncs the write-ahead log in each commit, so
//     acknowledged writes survive a power loss. The database is created under a temporary
//     name, and the directory synced, before it is used.
//   - fullfsync makes commits and checkpoints flush the drive's cache on macOS too.
//   - In read-only mode, SQLite either writes to the directory or ignores the write-ahead
//     log (immutable=1). Here it gets a read-only file system and sees everything that
//     was committed.
//   - After a failed write, all writes fail until the store is reopened.
//
// Tools that only read are harmless. A tool that writes can damage the log, and one that
// holds a write lock for more than five seconds makes an append fail.
//
// [Open] changes two settings of modernc.org/sqlite for the whole process, where the
// platform has them: it syncs with fdatasync, as SQLite itself does on Linux, and its
// locks belong to open files, so that closing the file elsewhere in the process does not
// release them.
package sqlitestore
