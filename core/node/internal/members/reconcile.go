package members

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node/internal/peers"
)

// Reconcile finishes changes that a crashed leader left incomplete, keeps this node's own record up
// to date, and raises the cluster's command version once every member supports it.
func (mg *Manager) Reconcile(ctx context.Context) {
	if !mg.lock(ctx) {
		return
	}
	defer mg.unlock()
	servers := make(map[string]raft.Server)
	for _, s := range mg.servers() {
		servers[string(s.ID)] = s
	}
	mg.reconcileSelf(ctx, servers[mg.cfg.ID])
	mg.unmarkAddresses()
	mg.expireUnlisted(ctx)
	for id, s := range servers {
		// A leader that failed between the two steps of an admission left no record.
		if s.Suffrage != raft.Voter && mg.record(id) == nil {
			mg.promoteInBackground(admission{s.ID, s.Address, 0})
		}
	}
	for _, m := range mg.raft.State().Members() {
		s, ok := servers[m.GetId()]
		switch {
		case !ok:
			mg.tryPropose(ctx, command.RemoveMember(m.GetId(), m.GetIncarnation(), !m.GetJoining()))
		case s.Suffrage == raft.Voter && m.GetJoining():
			mg.tryPropose(ctx, command.SetMember(asJoined(m)))
		case s.Suffrage != raft.Voter && m.GetJoining():
			mg.promoteInBackground(admission{s.ID, s.Address, m.GetIncarnation()})
		case s.Suffrage == raft.Voter && m.GetNonvoting():
			mg.finishDemotion(ctx, s)
		}
	}
	version := mg.raft.Version()
	mg.raiseMinVersion(ctx, servers)
	if mg.raft.Version() != version {
		// Without an entry of the new version, an older release would start, and stop at the next write.
		mg.tryPropose(ctx, command.Noop())
		mg.reconcileSelf(ctx, servers[mg.cfg.ID]) // a record can hold more in the new version
	}
}

func (mg *Manager) reconcileSelf(ctx context.Context, self raft.Server) {
	if self.ID == "" {
		return // being removed
	}
	if string(self.Address) != mg.cfg.RaftAddr {
		if err := mg.setServer(self.ID, raft.ServerAddress(mg.cfg.RaftAddr), raft.Voter); err != nil {
			mg.log.Warn("failed to record this node's new address", "address", mg.cfg.RaftAddr, "error", err)
			return
		}
	}
	known := mg.record(mg.cfg.ID)
	if want := mg.ownRecord(known); !sameRecord(known, want) {
		mg.tryPropose(ctx, command.SetMember(want))
	}
}

func (mg *Manager) raiseMinVersion(ctx context.Context, servers map[string]raft.Server) {
	lowest := mg.cfg.Self().CommandVersion // its record may be from before it held the format
	for id := range servers {
		m := mg.record(id)
		if m == nil {
			return
		}
		lowest = min(lowest, max(m.GetCommandVersion(), 1))
	}
	if lowest > mg.raft.State().MinVersion() {
		mg.tryPropose(ctx, command.SetMinVersion(lowest))
	}
}

// tryPropose proposes c and only logs a failure, since the next reconcile retries it.
func (mg *Manager) tryPropose(ctx context.Context, c *pb.Command) {
	if err := mg.raft.Propose(ctx, c); err != nil && ctx.Err() == nil {
		mg.log.Warn("failed to update a member record", "error", err)
	}
}

// syncPeers forgets what this node knew about members that have left, moved or been replaced. The caller
// must hold the membership lock, so that a leader admits no member in the meantime.
func (mg *Manager) syncPeers() {
	servers := mg.servers()
	if len(servers) == 0 { // a joining node does not know the members yet
		return
	}
	members := make([]peers.Member, len(servers))
	for i, s := range servers {
		members[i] = peers.Member{ID: s.ID, Address: s.Address, Incarnation: mg.record(string(s.ID)).GetIncarnation()}
	}
	for _, id := range mg.peers.Sync(members) {
		mg.cfg.OnForget(id)
	}
}
