package timeline

import (
	"log/slog"
	"slices"
)

// AppliedRevision returns the revision above floor that the node with the records in dir last had, or
// floor. A node applies only committed writes, so that revision is committed. It changes no file.
//
// Floor is the revision of the node's snapshot, to which a restart without a leader sets it back.
func AppliedRevision(dir string, floor uint64) uint64 {
	f := &fileSet{dir: dir, log: slog.New(slog.DiscardHandler)}
	for _, s := range slices.Backward(f.readSamples()) {
		if s.Revision > floor {
			return s.Revision
		}
	}
	return floor
}
