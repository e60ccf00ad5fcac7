package membership

import (
	"context"
	"fmt"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
)

// A node writes no format below [command.OldestWritten]. As the leader, it would stop the members that
// cannot read that format, and end the hold of those that hold an older one. So it does not join such a
// cluster, and halts if it follows one.

// isOld reports whether a format is known, and older than this release writes.
func isOld(format uint32) bool { return format != 0 && format < command.OldestWritten }

// CheckFormat returns an error if the cluster at addr writes an old format. Only an old program is a
// [Refusal], because a cluster of a recent release also has an old format for its first moments.
func (c *Client) CheckFormat(ctx context.Context, addr string) error {
	s, err := c.Status(ctx, addr)
	if err != nil {
		return nil //nolint:nilerr // the join reports what is wrong with addr
	}
	why := fmt.Sprintf("the cluster writes format %d, and this node needs %d: first upgrade or remove its older members, and run all without -max-format",
		s.MinVersion, command.OldestWritten)
	switch {
	case isOld(s.CommandVersion):
		return &Refusal{at: addr, why: why}
	case isOld(s.MinVersion) && s.CaughtUp:
		return fmt.Errorf("%s: %s", addr, why)
	}
	return nil
}

// haltIfOldLeader halts the node if s is the status of a leader that runs an old program, and reports
// whether it did.
func (k *Keeper) haltIfOldLeader(s api.Status) bool {
	if s.Leader == nil || s.Leader.ID != s.Node.ID || !isOld(s.CommandVersion) {
		return false
	}
	k.haltBeside(s.Node.ID, s.CommandVersion)
	return true
}

// haltIfOldMember halts the node if another member keeps the cluster at an old format. The node must have
// caught up. Once the log has a newer format, an old member's record no longer matters.
func (k *Keeper) haltIfOldMember() {
	if !isOld(k.Node.Status().MinVersion) {
		return
	}
	for _, m := range k.Node.Cluster().Members {
		if record, found := k.Node.Registry().Member(m.ID); found && m.ID != k.Node.ID() && isOld(record.GetCommandVersion()) {
			k.haltBeside(m.ID, record.GetCommandVersion())
			return
		}
	}
}

func (k *Keeper) haltBeside(id string, format uint32) {
	err := fmt.Errorf("member %s uses format %d, and this release writes no format below %d: stop all nodes and start them with this release, or start this node with its previous release",
		id, format, command.OldestWritten)
	k.Client.Log.Error("this node has halted, because it cannot run beside an older member", "error", err)
	k.Node.Halt(err)
}
