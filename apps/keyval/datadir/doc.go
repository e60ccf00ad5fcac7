// Package datadir manages a node's data directory. It creates the directory, locks it against other
// processes, records which node owns it, and rejects a directory that this node must not use.
//
//	DIR/keyval.json     the marker: which node owns this directory
//	DIR/LOCK            locked by the process that uses the directory
//	DIR/log/            the log store's files; DIR/log.2/ and so on after a migration
//	DIR/migration.json  describes an unfinished migration
//	DIR/snapshots/      managed by hashicorp/raft's FileSnapshotStore
//	DIR/security/       certificates and keys of a secured cluster's node, see package authority
//
// Every error is one line that names the directory and the fix. In-memory nodes do not use this
// package.
package datadir
