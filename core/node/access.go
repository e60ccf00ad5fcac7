package node

import (
	"context"
	"fmt"
	"time"

	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// Access returns who may do what, as this node knows it.
func (n *Node) Access() *access.Rules { return n.state().Access() }

// maxUnled is how long a node that hears from no leader goes on showing what it has while access
// is enforced: the rights of whoever reads may have gone meanwhile.
const maxUnled = 30 * time.Second

// CheckAccessCurrent reports whether [Node.Access] may be outdated. The error wraps [ErrTooStale]
// if access is enforced and the node has heard from no leader for 30 seconds. Otherwise it is
// [ErrNotCaughtUp] until the node has caught up after its start. It does not block.
func (n *Node) CheckAccessCurrent() error {
	if n.Access().Enforced() {
		if err := n.checkLed(n.age()); err != nil {
			return err
		}
	}
	if !n.CaughtUp() {
		return ErrNotCaughtUp
	}
	return nil
}

// checkLed refuses a read of a state that is so old, as far as is known.
func (n *Node) checkLed(age time.Duration, known bool) error {
	if !n.Access().Enforced() {
		return nil
	}
	if !known { // it has caught up since it was opened, with what a leader told
		age = time.Since(n.opened)
	}
	if age <= maxUnled {
		return nil
	}
	return fmt.Errorf("%w: it has heard from no leader for %v, and rights may have gone since", ErrTooStale, age.Round(time.Second))
}

// Lacks says what a command's user has no right to, so that it takes no place in the log. A
// leader that may not have applied yet what gives the right says nothing.
func (n *Node) lacks(c *pb.Command) error {
	if c.GetUser() == 0 || n.established.Load() != n.Term() {
		return nil
	}
	return n.state().Authorize(c)
}

// proposeAllowed proposes those commands that their users may ask for. The others have why not
// as their results.
func (n *Node) proposeAllowed(ctx context.Context, commands []*pb.Command) ([]fsm.Result, error) {
	results := make([]fsm.Result, len(commands))
	allowed := make([]*pb.Command, 0, len(commands))
	for i, c := range commands {
		if results[i].Err = n.lacks(c); results[i].Err == nil {
			allowed = append(allowed, c)
		}
	}
	if len(allowed) == 0 {
		return results, nil
	}
	proposed, err := n.batcher.propose(ctx, allowed...)
	if err != nil {
		return nil, err
	}
	next := 0
	for i := range results {
		if results[i].Err == nil {
			results[i] = proposed[next]
			next++
		}
	}
	return results, nil
}

// WasRemoved says whether an incarnation was removed from the cluster for good, as far as the last
// 1,024 removals tell.
func (n *Node) WasRemoved(incarnation uint64) bool { return n.state().Removed(incarnation) }
