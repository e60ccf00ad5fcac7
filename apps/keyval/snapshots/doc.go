// Package snapshots stores a data directory's snapshots in hashicorp/raft's layout, and also
// detects damaged metadata, which raft does not. [Open] is for a running node. [Read] is for a
// stopped one, and writes nothing.
package snapshots
