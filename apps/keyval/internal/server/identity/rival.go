package identity

import (
	"context"
	"fmt"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/core/node"
)

// checkRivals keeps a recovered node from starting beside another that already serves.
func (m *Manager) checkRivals(ctx context.Context, reports []membership.Report) error {
	if _, recovered := datadir.ReadRecovery(m.self.Dir); !recovered || len(reports) == 0 {
		return nil
	}
	if members, err := node.StoredMembers(m.self.Store, m.self.Snapshots); err != nil || len(members) > 1 {
		return nil //nolint:nilerr // the start reports the damage
	}
	if r, found := m.peers.FindRival(ctx, reports, m.host.Record()); found {
		return m.conflict(r)
	}
	return nil
}

// OnRival implements [membership.Keeper.OnRival].
func (m *Manager) OnRival(r membership.Rival) {
	if r.Wins {
		m.host.Fail(m.conflict(r))
		return
	}
	m.log.Error("this node continues, although another one was recovered too", "conflict", m.conflict(r))
}

// conflict returns a usage error, so that systemd does not restart the node: it would serve its own
// cluster as soon as the other is down.
func (m *Manager) conflict(r membership.Rival) error {
	at := ""
	if from, recovered := datadir.ReadRecovery(m.self.Dir); recovered {
		at = fmt.Sprintf(" (this one at entry %d of term %d)", from.Index, from.Term)
	}
	return cmdline.Usagef("this node and the one at %s were both recovered, as the clusters %s and %s, and only one may continue: "+
		"keep the node that clients have written to since, or else the one that was recovered at the highest term and then entry%s, as keyval recover -dry-run DIR shows; "+
		"stop the others, start that one, and run keyval rejoin -join ADDR DIR with its address on each of the others",
		r.At, m.self.ClusterID, r.ClusterID, at)
}
