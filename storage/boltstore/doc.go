// Package boltstore is a Raft log store on bbolt, through hashicorp's raft-boltdb: one
// file, a B+tree, with copy-on-write pages.
//
// Choose it if you want the store that most hashicorp/raft programs have run for years,
// and whose file (raft.db) their tools can read. An append costs two syncs, which makes
// it the slowest durable store; walstore takes about half the time.
//
// Settings, as in -log-store=bolt:freelist=array,nofreelistsync=false:
//
//   - freelist=map|array (default map): how free pages are kept in memory. The map
//     allocates in constant time; the array needs a search, which is slow after a large
//     log has been truncated.
//   - nofreelistsync=true|false (default true): whether to omit the freelist from the
//     file. This is safe because the freelist can be rebuilt from the tree. It saves at
//     least a page per append, at the cost of scanning the file on open.
//
// With both defaults, a synced append of one 256 B entry took 0.88 times as long as with
// neither (median of 4,000 appends, with the head truncated as after a snapshot).
// nofreelistsync alone gives 0.89, the map alone 0.92. Run BenchmarkAppend in package
// storage on your own disk.
//
// Every write is synced before it returns; no setting changes that. After a failed
// write, all writes fail until the store is reopened.
//
// This package adds to raft-boltdb as follows. A new store is created under a temporary
// name and then renamed, and the directory is synced, so a power failure on first start
// neither leaves a partial file nor loses the file of an acknowledged entry. A second
// open fails immediately. A number that is not eight bytes long is an error rather than a
// panic. GetLog never writes into a buffer that it returned earlier.
package boltstore
