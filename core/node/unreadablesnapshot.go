package node

import (
	"context"
	"log/slog"
	"time"
)

// snapshotSender is a leader, which must send its snapshot to members that join or are far behind.
type snapshotSender interface {
	// SnapshotError says why the snapshot can be neither read nor replaced, or returns "".
	SnapshotError() string
	// MoveLeadership transfers leadership to any voter that can lead.
	MoveLeadership(ctx context.Context) error
}

// snapshotYielder transfers leadership if this node has no snapshot to send. It outlives a term, so that
// leadership does not keep moving between members that have the same problem.
type snapshotYielder struct{ notBefore time.Time }

func (y *snapshotYielder) check(ctx context.Context, leader snapshotSender, log *slog.Logger) {
	why := leader.SnapshotError()
	if why == "" || time.Now().Before(y.notBefore) {
		return
	}
	err := leader.MoveLeadership(ctx)
	if err != nil && ctx.Err() == nil {
		y.notBefore = time.Now().Add(maxYieldBackoff)
		log.Warn("this node keeps leading although it cannot send its snapshot", "reason", why, "error", err)
		return
	}
	y.notBefore = time.Now().Add(flapPause)
	log.Warn("transferred leadership because this node cannot send its snapshot", "reason", why)
}
