// Package walstore is a Raft log store on hashicorp's raft-wal: append-only segment
// files, with the segment list and Raft's votes in a small bbolt file.
//
// Choose it for write speed: an append is one write and one sync. Prefer another store if
// indexes may have gaps (its log is contiguous, as IsMonotonic reports), if an entry may
// exceed 64 MiB, or on Windows (raft-wal syncs directories, which Windows refuses).
//
// Settings, as in -log-store=wal:segment=16MiB:
//
//   - segment=SIZE (default 8MiB): how large a segment file grows. Segments are
//     preallocated, and space is freed a file at a time, so smaller ones suit small disks
//     and short logs; larger ones mean fewer rotations. It applies to new segments only.
//     A segment grows beyond this size to hold its last append.
//
// [Store.Scrub] overwrites the deleted entries that share a segment with others.
//
// Opening and scrubbing write the newest segment again, in case its last sync failed. On a
// copy-on-write file system, that needs free space for one segment. If ext4 has already
// evicted the unwritten pages, the open may fail until the disk is mounted again.
//
// A read-only open changes nothing in the directory. After a crash, raft-wal would create
// a missing segment and remove leftover ones; here it gets a file system that keeps the
// new segment in memory and lists nothing to remove. A writer's lock is respected.
//
// The files are the same as with raft-wal's own metadata store, but three behaviors
// differ. A key that was never set is an error ("not found") rather than an empty value.
// Opening never waits for the metadata file's lock. And a log that lost power while
// sealing a segment is repaired, whereas raft-wal would open it and then reject all
// appends.
package walstore
