// Package pebblestore is a Raft log store on CockroachDB's pebble, a log-structured merge
// tree.
//
// An append is one synced write to pebble's own log, a truncated head costs one range
// tombstone, and every block is checksummed. Its log may have gaps. Each entry is written
// a second time, to a table, so large entries cost twice the disk bandwidth of walstore.
//
// Settings, as in -log-store=pebble:memtable=32MiB,cache=16MiB:
//
//   - memtable=SIZE (default 1MiB): how much is held in memory before it is written to a
//     table. pebble keeps up to four write-ahead logs of that size for reuse, regardless
//     of the log's size. Keep it above twice the size of an append, or each one costs a
//     table, a new write-ahead log and their syncs.
//   - cache=SIZE (default 8MiB): the cache of table blocks. Raft reads old entries only
//     for followers that lag.
//
// The space of truncated entries is reclaimed in the background within seconds. On disk,
// the log takes less than twice the size of its entries, plus the write-ahead logs.
//
// Every write is committed with pebble.Sync. Entries use our own versioned encoding (see
// entry.go); an entry with an unknown version is rejected.
//
// The store uses a pebble format (FormatTableFormatV6) that records sync points in the
// write-ahead log, so damage in the middle of it fails the open instead of being mistaken
// for a torn tail. The format also checksums table footers. There is one limit: pebble
// v2.1.7 looks for sync points only in later 32 KiB blocks, so damage in the last block
// of the newest write-ahead log still looks like a torn tail, and the entries from there
// on are silently dropped. The high-water mark of package guard detects that.
//
// # When a write fails
//
// When pebble cannot commit, it calls its logger's Fatalf instead of returning an error,
// because a retry could not tell what is on disk. When it cannot write a table, for
// example on a full disk, it retries forever. This package ends the process in both
// cases: Fatalf logs the reason and panics. Do not recover from that panic: pebble's
// locks are held and the state of its files is unknown. The panic may occur on one of
// pebble's goroutines, in which case the process exits with a nonzero code whatever its
// callers do. A wrapper's onFail is not called.
//
// A damaged table does not end the process. Reads of it fail, and so do all writes once
// background work has met it.
//
// A read-only open changes nothing in the directory: data that is only in the write-ahead
// log is replayed in memory.
package pebblestore
