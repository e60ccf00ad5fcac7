// Package snapshots stores a data directory's snapshots in hashicorp/raft's layout, and also
// detects damaged metadata, which raft does not. [Open] is for a running node. [Read] is for a
// stopped one, and writes nothing.
//
// # Shared blocks
//
// A snapshot of 64 MiB or more shares unchanged blocks with the previous one. A hash of the last
// key decides where a block ends (content-defined chunking), so unchanged blocks are identical in
// both. The snapshot's directory has its new blocks, hard links to the files with the others, and
// an ordered list of all.
//
//   - Sharing blocks, unlike merging deltas, gives the stream that older releases understand. The
//     cost: writes scattered over small values change most blocks.
//   - Hard links, unlike reference counts, keep each directory self-contained, so a crash leaves
//     nothing to repair. Without hard links, blocks are copied.
//   - A block is read and compared before it is shared, and rewritten if it is damaged.
//   - A file is dropped if less than four fifths of it is needed, so unused blocks take at most a
//     quarter of the state's size.
//   - After a purge no older file is shared, because its unused blocks may hold purged versions.
//   - The data directory is marked only while files are shared. Older releases refuse it then.
//
// A damaged file affects all snapshots that share it. A node reads the whole snapshot at each
// start. If its log does not reach back to before the damaged snapshots, it must rejoin the cluster.
//
// # Cached blocks
//
// Compression is most of a snapshot's CPU time. The store therefore remembers a digest of each
// block's uncompressed contents, and gives the state machine the compressed block from the previous
// snapshot, whatever that snapshot's size. An unchanged block is only hashed, read and verified. The
// digests are in memory, so the first snapshot after a start or an installation compresses everything.
package snapshots
