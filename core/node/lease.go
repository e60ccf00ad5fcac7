package node

import (
	"iter"
	"slices"
	"time"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node/internal/expiry"
)

// Lease is a lease as a node sees it.
type Lease struct {
	fsm.Lease
	// Remaining is a lower bound on the time left. Only the leader knows it.
	Remaining time.Duration
	Known     bool
}

// IsFor reports whether u may see the lease: u owns it or is root, or it has no owner.
func (l Lease) IsFor(u *access.User) bool {
	return l.Owner == 0 || l.Owner == u.ID() || u.IsRoot()
}

// IsListedFor reports whether a listing shows the lease to u. As in etcd, a lease without an owner is
// shown only to those who may read all of its keys, which lookUp returns.
func (l Lease) IsListedFor(u *access.User, lookUp func(id uint64) (Lease, []string, error)) bool {
	if l.Owner != 0 || l.Keys == 0 || u.IsRoot() {
		return l.IsFor(u)
	}
	_, keys, err := lookUp(l.ID)
	return err == nil && !slices.ContainsFunc(keys, func(key string) bool { return !u.MayRead([]byte(key)) })
}

// Leases returns all leases, in the order of their grants.
func (n *Node) Leases() []Lease {
	all := n.State().Leases()
	leases := make([]Lease, len(all))
	for i, l := range all {
		leases[i] = withRemaining(n.replica.leases, l)
	}
	return leases
}

// AllLeases is like [Node.Leases], but needs no memory for each lease; see [fsm.State.AllLeases].
func (n *Node) AllLeases() iter.Seq[Lease] {
	return func(yield func(Lease) bool) {
		for l := range n.State().AllLeases() {
			if !yield(withRemaining(n.replica.leases, l)) {
				return
			}
		}
	}
}

// Lease returns a lease and its attached keys, or [fsm.ErrNoLease].
func (n *Node) Lease(id uint64) (l Lease, keys []string, err error) {
	lease, keys, err := n.State().Lease(id)
	if err != nil {
		return Lease{}, nil, err
	}
	return withRemaining(n.replica.leases, lease), keys, nil
}

// FindLease returns a lease, if it exists, without its attached keys, which may be many.
func (n *Node) FindLease(id uint64) (l Lease, found bool) {
	lease, found := n.State().FindLease(id)
	if !found {
		return Lease{}, false
	}
	return withRemaining(n.replica.leases, lease), true
}

func withRemaining(timers *expiry.Timers, l fsm.Lease) Lease {
	remaining, known := timers.Remaining(l)
	return Lease{l, remaining, known}
}
