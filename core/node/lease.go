package node

import (
	"container/heap"
	"context"
	"iter"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/await"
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
	all := n.state().Leases()
	leases := make([]Lease, len(all))
	for i, l := range all {
		leases[i] = n.replica.countdowns.withRemaining(l)
	}
	return leases
}

// AllLeases is like [Node.Leases], but needs no memory for each lease; see [fsm.State.AllLeases].
func (n *Node) AllLeases() iter.Seq[Lease] {
	return func(yield func(Lease) bool) {
		for l := range n.state().AllLeases() {
			if !yield(n.replica.countdowns.withRemaining(l)) {
				return
			}
		}
	}
}

// Lease returns a lease and its attached keys, or [fsm.ErrNoLease].
func (n *Node) Lease(id uint64) (l Lease, keys []string, err error) {
	lease, keys, err := n.state().Lease(id)
	if err != nil {
		return Lease{}, nil, err
	}
	return n.replica.countdowns.withRemaining(lease), keys, nil
}

// FindLease returns a lease, if it exists, without its attached keys, which may be many.
func (n *Node) FindLease(id uint64) (l Lease, found bool) {
	lease, found := n.state().FindLease(id)
	if !found {
		return Lease{}, false
	}
	return n.replica.countdowns.withRemaining(lease), true
}

const (
	// expiryInterval is how often the leader checks for expired leases.
	expiryInterval = 200 * time.Millisecond
	// maxEntryWait is how long the leader may complete no entry before the lease clock stops. A
	// slow disk or a large entry then holds up the renewals that need the log or the state, and
	// those that clients have queued behind them.
	maxEntryWait = 2 * expiryInterval
	// maxExpiriesPerEntry is the maximum number of revocations in one entry. It leaves space for
	// other writes.
	maxExpiriesPerEntry = maxEntryCommands / 2
	// maxExpiredKeysPerEntry is the number of deleted keys after which further revocations go into
	// another entry, because reads block while an entry is applied.
	maxExpiredKeysPerEntry = 4096
)

// expireLeases revokes expired leases. ctx ends when leadership is lost. A renewal that precedes
// the revocation in the log wins.
func (n *Node) expireLeases(ctx context.Context) {
	c := &n.replica.countdowns
	c.start()
	defer c.stop()
	var ticking sync.WaitGroup
	defer ticking.Wait()
	ticking.Go(func() {
		for await.Sleep(ctx, expiryInterval) {
			c.tick(n.batcher.stalledFor() >= maxEntryWait && excusesStalls() || n.cfg.HoldLeases != nil && n.cfg.HoldLeases())
		}
	})
	c.add(n.state().Leases())
	for ctx.Err() == nil {
		due := c.due(maxExpiriesPerEntry)
		if len(due) == 0 || !n.revoke(ctx, due) {
			await.Sleep(ctx, expiryInterval)
		}
	}
}

// revoke revokes expired leases, and reports whether it succeeded.
func (n *Node) revoke(ctx context.Context, due []countdown) bool {
	var err error
	for err == nil && len(due) > 0 {
		var commands []*pb.Command
		for keys := 0; len(commands) < len(due) && keys < maxExpiredKeysPerEntry; {
			d := due[len(commands)]
			l, _ := n.state().FindLease(d.id)
			keys += l.Keys
			commands = append(commands, command.RevokeLease(d.id, d.generation))
		}
		if _, err = n.ProposeAll(ctx, commands); err == nil {
			due = due[len(commands):]
		}
	}
	if err == nil {
		return true
	}
	if ctx.Err() == nil {
		n.log.Debug("failed to revoke expired leases; will retry", "leases", len(due), "error", err)
	}
	for _, d := range due {
		l, found := n.state().FindLease(d.id)
		n.replica.countdowns.note(d.id, l, found, false)
	}
	return false
}

// countdowns are the leader's lease timers. A timer starts when the committed grant or renewal is
// applied here, or when a renewal bypasses the log, and restarts with each new leader. A lease
// therefore never expires early.
type countdowns struct {
	mu     sync.Mutex
	leases map[uint64]*countdown // by id; nil while this node does not lead
	next   deadlines             // of the leases that are neither being revoked nor overdue with a renewal

	began   time.Time
	read    time.Time     // when the clock was last read
	stopped bool          // the leader cannot serve renewals
	stalled time.Duration // how long the process was paused or the clock stopped
}

type countdown struct {
	id, generation uint64
	ttl            time.Duration
	deadline       time.Duration // on the clock of the countdowns
	heapIndex      int           // negative if it is not in the heap
	renewing       int           // renewals that arrived in time and have not been answered yet

	// settled means that no revocation decided before the last grant or renewal can still succeed:
	// that grant or renewal was logged under this leader, and no revocation of this generation has
	// been attempted. The state machine rejects revocations of earlier generations.
	settled bool
}

// start starts the clock. Leases applied from now on are tracked; the caller must add the existing
// ones.
func (c *countdowns) start() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leases, c.stopped, c.stalled = map[uint64]*countdown{}, false, 0
	c.began = time.Now()
	c.read = c.began
}

func (c *countdowns) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leases, c.next = nil, nil
}

// clock returns the time since start, excluding pauses of the process and stalls of the log, during
// which clients may be unable to renew. A dedicated goroutine reads it at least every
// expiryInterval.
func (c *countdowns) clock() time.Duration {
	now := time.Now()
	if passed := now.Sub(c.read); c.stopped {
		c.stalled += passed
	} else if late := passed - expiryInterval; late > expiryInterval {
		c.stalled += late
	}
	c.read = now
	return now.Sub(c.began) - c.stalled
}

// tick reads the clock, and sets whether it is stopped until the next tick.
func (c *countdowns) tick(stopped bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clock()
	c.stopped = stopped
}

// add starts the timers of leases that predate this leadership.
func (c *countdowns) add(leases []fsm.Lease) {
	for _, l := range leases {
		c.note(l.ID, withFullTTL(l), true, false)
	}
}

// restart restarts all timers, with the leases of a state that replaces the current one.
func (c *countdowns) restart(leases []fsm.Lease) {
	c.mu.Lock()
	if c.leases != nil {
		c.leases, c.next = map[uint64]*countdown{}, nil
	}
	c.mu.Unlock()
	c.add(leases)
}

// applied updates the timers after commands were applied.
func (c *countdowns) applied(commands []*pb.Command, results []fsm.Result, state *fsm.State) {
	for i, cmd := range commands {
		var id uint64
		begins := results[i].Err == nil
		switch op := cmd.GetOp().(type) {
		case *pb.Command_GrantLease:
			if id = results[i].ID; begins { // a lease with this id may have ended in the same entry
				c.note(id, fsm.Lease{}, false, false)
			}
		case *pb.Command_KeepLease:
			id = op.KeepLease.GetId()
		case *pb.Command_RevokeLease:
			id, begins = op.RevokeLease.GetId(), false
		default:
			continue
		}
		l, found := state.FindLease(id)
		c.note(id, l, found, begins)
	}
}

// note starts the timer of a new or renewed lease, and drops that of a lease that has ended. A
// lease whose revocation failed stays expired. begins means that the log has just granted or
// renewed the lease.
func (c *countdowns) note(id uint64, l fsm.Lease, found, begins bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leases == nil {
		return
	}
	d := c.leases[id]
	switch {
	case !found && d != nil:
		delete(c.leases, id)
		if d.heapIndex >= 0 {
			heap.Remove(&c.next, d.heapIndex)
		}
		return
	case !found:
		return
	case d == nil:
		d = &countdown{id: id, ttl: l.TTL, deadline: c.clock() + l.TTL, heapIndex: -1, settled: begins}
		c.leases[id] = d
	case renewed(l, d.generation):
		d.deadline, d.settled = c.clock()+l.TTL, begins
	}
	d.generation = max(d.generation, l.Generation)
	c.schedule(d)
}

// schedule puts d in its place in the heap.
func (c *countdowns) schedule(d *countdown) {
	if d.heapIndex < 0 {
		heap.Push(&c.next, d)
	} else {
		heap.Fix(&c.next, d.heapIndex)
	}
}

// due removes and returns up to limit expired leases. It skips those that await the outcome of a
// renewal.
func (c *countdowns) due(limit int) (due []countdown) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.clock()
	for len(due) < limit && len(c.next) > 0 && c.next[0].deadline < now {
		d := heap.Pop(&c.next).(*countdown)
		if d.renewing > 0 {
			continue
		}
		d.settled = false
		due = append(due, *d)
	}
	return due
}

// settled reports whether a lease can be renewed without the log.
func (c *countdowns) settled(id uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.leases[id]
	return d != nil && d.settled
}

// renew restarts the timer of a lease, if it is settled.
func (c *countdowns) renew(id uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.leases[id]
	if d == nil || !d.settled {
		return false
	}
	d.deadline = renewedUntil(c.clock()+d.ttl, d)
	c.schedule(d)
	return true
}

// beginRenewal keeps a lease from expiring until endRenewal. It returns nil if the lease is unknown
// or the renewal is too late.
func (c *countdowns) beginRenewal(id uint64) *countdown {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.leases[id]
	if d == nil || d.deadline < c.clock() || !excusesStalls() {
		return nil
	}
	d.renewing++
	return d
}

// endRenewal undoes beginRenewal, and restarts the timer if restart is set.
func (c *countdowns) endRenewal(d *countdown, restart bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d.renewing--; c.leases[d.id] != d {
		return
	}
	if restart {
		d.deadline = renewedUntil(c.clock()+d.ttl, d)
	}
	c.schedule(d)
}

// withRemaining returns l with its remaining time, if that is known.
func (c *countdowns) withRemaining(l fsm.Lease) Lease {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch d := c.leases[l.ID]; {
	case c.leases == nil:
		return Lease{Lease: l}
	case d == nil || d.generation != l.Generation: // its timer is about to start
		return Lease{l, l.TTL, true}
	default:
		return Lease{l, max(0, d.deadline-c.clock()), true}
	}
}

// deadlines is a min-heap ordered by deadline.
type deadlines []*countdown

func (d deadlines) Len() int           { return len(d) }
func (d deadlines) Less(i, j int) bool { return d[i].deadline < d[j].deadline }

func (d deadlines) Swap(i, j int) {
	d[i], d[j] = d[j], d[i]
	d[i].heapIndex, d[j].heapIndex = i, j
}

// Push implements [heap.Interface].
func (d *deadlines) Push(x any) {
	added := x.(*countdown)
	added.heapIndex = len(*d)
	*d = append(*d, added)
}

// Pop implements [heap.Interface].
func (d *deadlines) Pop() any {
	last := len(*d) - 1
	removed := (*d)[last]
	(*d)[last], *d = nil, (*d)[:last]
	removed.heapIndex = -1
	return removed
}

// onlyRenews reports whether c only renews a lease, with no answer to remember for idempotency.
func onlyRenews(c *pb.Command) bool {
	return c.GetKeepLease() != nil && c.GetSessionId() == 0 && len(c.GetIdempotencyKey()) == 0
}

// suspendExpiry keeps the lease that c renews from expiring until release is called with the
// proposal's error. If the leader has failed to serve the renewal, the timer restarts all the same,
// so that the client has time to try again.
func (n *Node) suspendExpiry(c *pb.Command) (release func(error)) {
	clocks := &n.replica.countdowns
	d := clocks.beginRenewal(c.GetKeepLease().GetId())
	return func(err error) {
		if d != nil {
			clocks.endRenewal(d, err != nil && n.state().Authorize(c) == nil)
		}
	}
}

// renew restarts the timer of a lease without a log entry. A quorum confirms, after the renewal
// arrived, that this node is the leader, so any later leader starts its timer after that and with
// the full TTL. Once the commits of earlier leaders are applied, none of their revocations is still
// pending.
//
// done is false if the renewal must go through the log. In that case nothing was changed.
func (n *Node) renew(ctx context.Context, c *pb.Command) (result fsm.Result, done bool, err error) {
	id, clocks := c.GetKeepLease().GetId(), &n.replica.countdowns
	if !clocks.settled(id) {
		return fsm.Result{}, false, nil
	}
	if _, err := n.ReadBarrier(ctx, ReadOptions{Consistency: ReadLinearizable}); err != nil {
		return fsm.Result{}, false, err
	}
	state := n.state()
	if err := state.Authorize(c); err != nil {
		return fsm.Result{Revision: state.Revision(), Err: err}, true, nil
	}
	if !clocks.renew(id) {
		return fsm.Result{}, false, nil
	}
	return fsm.Result{Revision: state.Revision()}, true, nil
}

// leaseIDs generates lease ids. A cluster that was restored from a backup or lost its data must not
// reuse an id, or a client with an old lease could revoke another client's. An id therefore
// consists of the time in milliseconds and random bits. Until the year 2139 it fits in 53 bits,
// which JavaScript represents exactly.
type leaseIDs struct {
	mu   sync.Mutex
	last uint64
}

const (
	leaseEpoch      = 946_684_800_000 // 2000-01-01 in Unix milliseconds
	leaseRandomBits = 11
)

func (l *leaseIDs) next(now time.Time) uint64 {
	since := uint64(max(0, now.UnixMilli()-leaseEpoch)) //nolint:forbidigo // ids need not follow each other
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last = max(l.last+1, since<<leaseRandomBits|rand.Uint64N(1<<leaseRandomBits))
	return l.last
}

// withLeaseIDs assigns an id to each lease that is granted without one. Before version 4, the state
// machine numbers leases sequentially instead.
func (n *Node) withLeaseIDs(commands []*pb.Command) []*pb.Command {
	lacksID := func(c *pb.Command) bool { return c.GetGrantLease() != nil && c.GetGrantLease().GetId() == 0 }
	if !slices.ContainsFunc(commands, lacksID) || n.state().MinVersion() < 4 {
		return commands
	}
	commands = slices.Clone(commands)
	for i, c := range commands {
		if !lacksID(c) {
			continue
		}
		c = proto.CloneOf(c)
		for taken := true; taken; {
			c.GetGrantLease().Id = n.leaseIDs.next(time.Now())
			_, taken = n.state().FindLease(c.GetGrantLease().GetId())
		}
		commands[i] = c
	}
	return commands
}
