// Package datadir manages a node's data directory. It creates the directory, locks it against other
// processes, records which node owns it, and rejects a directory that this node must not use.
//
//	DIR/keyval.json     the marker: which node owns this directory
//	DIR/LOCK            locked by the process that uses the directory
//	DIR/log/            the log store's files; DIR/log.2/ and so on after a migration
//	DIR/owner.json      which log the node last ran with, see package logcheck
//	DIR/migration.json  describes an unfinished migration
//	DIR/snapshots/      managed by hashicorp/raft's FileSnapshotStore
//	DIR/security/       certificates and keys of a secured cluster's node, see package authority
//	DIR/peers.json      how to reach the other members, for keyval rejoin
//	DIR/recovered       the log entry from which keyval recover made the node's cluster
//	DIR/set-aside/TIME/ the data that keyval rejoin has moved, as a data directory of its own
//	DIR/rejoin.json     describes an unfinished move
//
// A node that is started with etcd's flags keeps all of that in the folder that etcd's operators move,
// replace and delete. This package finds it there when it is given DIR.
//
//	DIR/member/keyval/         the files above, unless DIR had them before
//	DIR/member/wal/keyval.wal  the guard, which keeps etcd from starting without keys
//	DIR/member/etcd/           etcd's own snap/ and wal/, after a conversion
//
// Every error is one line that names the directory and the fix. In-memory nodes do not use this
// package.
package datadir
