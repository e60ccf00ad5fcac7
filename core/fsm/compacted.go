package fsm

import (
	"fmt"

	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// Clients of etcd expect a compaction to destroy the versions before it, but the journal keeps them.
// The setting hide_compacted reserves those for root.

// HiddenBefore returns the oldest revision that users other than root may read or revert to. It is 0
// unless the setting hide_compacted is on.
func (s *State) HiddenBefore() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.hiddenBefore()
}

func (s *State) hiddenBefore() uint64 {
	if s.cluster.settings.GetHideCompacted() == 0 {
		return 0
	}
	return s.history.compacted
}

// CheckHidden returns a [*access.DeniedError] if a revision is hidden from a user. hiddenBefore is a
// result of [State.HiddenBefore].
func CheckHidden(u *access.User, revision, hiddenBefore uint64) error {
	if revision >= hiddenBefore || u.IsRoot() {
		return nil
	}
	return &access.DeniedError{
		User:  u.Name(),
		Other: fmt.Sprintf("use versions from before the compaction at revision %d: the setting hide_compacted reserves them for the role root", hiddenBefore),
	}
}

// checkCompacted rejects a command that would reveal hidden versions to a user who is not root.
func (s *State) checkCompacted(u *access.User, c *pb.Command) error {
	switch op := c.GetOp().(type) {
	case *pb.Command_Revert:
		oldest := op.Revert.GetRevision()
		if expected := op.Revert.GetExpectedRevision(); expected > 0 { // a conflict names the keys of that time
			oldest = min(oldest, expected)
		}
		return CheckHidden(u, oldest, s.hiddenBefore())
	case *pb.Command_Configure:
		if to := op.Configure.GetSettings(); to != nil && to.HideCompacted != nil && to.GetHideCompacted() < s.cluster.settings.GetHideCompacted() {
			return &access.DeniedError{User: u.Name(), Other: "turn off hide_compacted: that requires the role root"}
		}
	}
	return nil
}
