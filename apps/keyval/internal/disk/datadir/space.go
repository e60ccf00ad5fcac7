package datadir

// minFree is the disk space for the log to grow until the next snapshot, not counting that
// snapshot.
const minFree = 256 << 20

// SpaceNeeded returns the free disk space that a node should have, given the total size of its two
// snapshots.
func SpaceNeeded(snapshots uint64) uint64 { return minFree + snapshots/2 }
