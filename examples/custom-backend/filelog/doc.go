// Package filelog is a small but complete Raft log store in a single file.
//
// Every write appends one record to the file and syncs it before returning: a batch of
// entries, a deleted range, or a value. Opening replays all records. A batch is one
// record, so a crash leaves all of it or none. When most of the file is garbage, the live
// data is written to a new file that replaces the old one.
//
// Each record has a checksum, as does each entry in it. A damaged record that is followed
// by a valid one was acknowledged, so the store refuses to open. A damaged last record
// may be a torn write, and is truncated; damage to an acknowledged last record is
// indistinguishable from that.
//
// The store keeps every entry's position in memory, and reads block while a write is
// synced. Use one of keyval's own stores if that matters.
package filelog
