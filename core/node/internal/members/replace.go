package members

import (
	"context"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// A replacement deletes one record before it writes the next, and that one is deleted too if the new
// node falls silent. Until the node has caught up, an announcement therefore holds what it inherits.

// unlistedTimeout is how long an announcement without peer URLs waits for the node to return. No API
// lists it, so an operator would not know to remove it.
const unlistedTimeout = time.Hour

// predecessor returns the member whose role a node with this id inherits, or nil.
func (mg *Manager) predecessor(id string, recorded *pb.Member) *pb.Member {
	if recorded != nil {
		if recorded.GetJoining() && mg.announcement(recorded.GetEtcdId()).GetReplaces() != id {
			return nil // it has not been a member yet
		}
		return asJoined(recorded)
	}
	for _, a := range mg.raft.State().Announcements() {
		// A node with another name may be joining at the announced URL.
		if id != "" && a.GetReplaces() == id && mg.cfg.NameOf(a.GetEtcdId()) == "" {
			return &pb.Member{Id: id, EtcdId: a.GetEtcdId(), PeerUrls: a.GetPeerUrls(), Nonvoting: a.GetLearner(), Drained: a.GetDrained()}
		}
	}
	return nil
}

// saveRole announces next, if that inherits from the record old, which is about to be deleted. The caller
// must hold the membership lock.
func (mg *Manager) saveRole(ctx context.Context, old, next *pb.Member) error {
	if old == nil || mg.predecessor(old.GetId(), old) == nil {
		return nil
	}
	a := &pb.Announcement{EtcdId: next.GetEtcdId(), PeerUrls: next.GetPeerUrls(), Learner: next.GetNonvoting()}
	a.Replaces, a.Drained = next.GetId(), next.GetDrained()
	return mg.announce(ctx, a)
}

// expireUnlisted withdraws the unlisted announcements of abandoned replacements. The caller must hold the
// membership lock.
func (mg *Manager) expireUnlisted(ctx context.Context) {
	for _, a := range mg.raft.State().Announcements() {
		if len(a.GetPeerUrls()) > 0 || mg.record(a.GetReplaces()).GetJoining() {
			continue
		}
		if time.Since(time.UnixMilli(a.GetTimeMs())) > unlistedTimeout { //nolint:forbidigo // a calendar time that is recorded
			mg.tryPropose(ctx, command.WithdrawMember(a.GetEtcdId()))
		}
	}
}
