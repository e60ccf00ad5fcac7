// Package offline implements the commands that work on a stopped node's data directory: keyval log,
// keyval recover and keyval rejoin.
//
// # Migrating a log
//
// Wherever keyval log migrate stops, the node must have exactly one current, complete log: a node
// that returns to an old log after it has voted breaks Raft's guarantees. The marker, keyval.json,
// alone determines the current log. Package datadir manages the files, and storage/migrate copies
// and compares. The steps are:
//
//  1. Open the log read-only, under the directory's lock. Only its newest contiguous part is
//     copied, so every log fits a store that forbids gaps. If no readable snapshot covers the
//     entries below a gap, the log is damaged and is not migrated.
//  2. Record the copy in migration.json, with a directory number higher than any existing one. The
//     file names the source and the node, so an unrelated copy is never resumed.
//  3. Copy the entries in batches, then the term and the vote. A partial copy from an earlier run
//     is compared with the log, which may have changed, and truncated where it differs. If its
//     store cannot continue, the copy starts over.
//  4. Close the copy, reopen it as a node would, and compare every field of every entry, the term
//     and the vote. Sync its files, because after a kill a readable page may not be on disk.
//  5. Replace the marker with one that names the copy's directory and store. This rename is the
//     only step that affects the node. The old log remains until -prune.
//
// A marker is written in the oldest format that can hold its content, so that older releases can
// still use the directory. A migration raises it from format 1 to 2.
//
// # Inspecting a log
//
// The subcommands inspect, verify and backup open everything read-only. They read snapshots directly,
// because hashicorp/raft's snapshot store writes a file to test its permissions. If a store panics
// on a damaged file, as bbolt does, they report it as a finding.
package offline
