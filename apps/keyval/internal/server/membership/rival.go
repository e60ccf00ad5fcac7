package membership

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/forkbikash/keyval/core/node"
)

// A recovery records all other members as removed, so that they exit when they return. Nodes that were
// each recovered therefore tell each other that they were removed, and none of them may believe it.

// A Rival is a node of another cluster that was recovered from the same one as this node's.
type Rival struct {
	At, ClusterID string

	// Wins means that this node must stop, so that clients do not write to both clusters.
	Wins bool
}

// rivalGrace is how long a node waits for a rival that should stop. A rival that stays has other members,
// or does not know this node's address.
const rivalGrace = 3 * RequestTimeout

// removedBy acts on the error of a request, and reports whether the node is about to stop.
func (k *Keeper) removedBy(err error) bool {
	var r *Refusal
	if !WasRemoved(err) || !errors.As(err, &r) {
		return false
	}
	own := k.Node.Cluster()
	alone := len(own.Members) == 1
	nonmember := !slices.ContainsFunc(own.Members, func(m node.Member) bool { return m.ID == r.node })
	otherCluster := r.cluster != "" && r.cluster != k.Node.Record().ClusterID
	if isRival := otherCluster && (alone || k.Recovered && nonmember); !isRival || k.OnRival == nil {
		k.Node.MarkRemoved()
		return true
	}
	first, known := k.rivals.LoadOrStore(r.cluster, time.Now())
	// The order of the IDs is arbitrary, but all nodes agree on it.
	wins := alone && (r.cluster < k.Node.Record().ClusterID || time.Since(first.(time.Time)) > rivalGrace)
	if wins || !known {
		k.OnRival(Rival{At: r.at, ClusterID: r.cluster, Wins: wins})
	}
	return wins
}

// FindRival returns a node among the reports that belongs to another cluster, and has removed self.
func (c *Client) FindRival(ctx context.Context, reports []Report, self node.JoinRequest) (Rival, bool) {
	for _, report := range reports {
		var r *Refusal
		if err := c.askIfRemoved(ctx, report, self); WasRemoved(err) && errors.As(err, &r) && r.cluster != self.ClusterID {
			return Rival{At: r.at, ClusterID: r.cluster, Wins: true}, true
		}
	}
	return Rival{}, false
}

// askIfRemoved returns the answer to self of the node that made a report, unless that is a member of the
// same cluster.
func (c *Client) askIfRemoved(ctx context.Context, r Report, self node.JoinRequest) error {
	switch {
	case r.Removed:
		return r.refusal
	case r.ClusterID == self.ClusterID:
		return nil
	}
	self.Announce = true
	return c.Join(ctx, r.At, self)
}
