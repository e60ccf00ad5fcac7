package node

import (
	"container/heap"
	"context"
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
	// Remaining is what is left at least. Only the leader knows it.
	Remaining time.Duration
	Known     bool
}

// IsFor says whether a user may know of a lease: it is their own, or anybody's.
func (l Lease) IsFor(u *access.User) bool {
	return l.Owner == 0 || l.Owner == u.ID() || u.IsRoot()
}

// Leases returns all leases, in the order of their grants.
func (n *Node) Leases() []Lease {
	all := n.state().Leases()
	leases := make([]Lease, len(all))
	for i, l := range all {
		leases[i] = n.replica.countdowns.look(l)
	}
	return leases
}

// Lease returns a lease and the keys that go with it, or [fsm.ErrNoLease].
func (n *Node) Lease(id uint64) (l Lease, keys []string, err error) {
	lease, keys, err := n.state().Lease(id)
	if err != nil {
		return Lease{}, nil, err
	}
	return n.replica.countdowns.look(lease), keys, nil
}

// FindLease returns a lease, if it exists, without the keys that go with it, which may be many.
func (n *Node) FindLease(id uint64) (l Lease, found bool) {
	lease, found := n.state().FindLease(id)
	if !found {
		return Lease{}, false
	}
	return n.replica.countdowns.look(lease), true
}

const (
	// expiryInterval is how often a leader looks for leases that ran out.
	expiryInterval = 200 * time.Millisecond
	// expireAtOnce is how many revocations share an entry at most, with room for what
	// others write.
	expireAtOnce = maxEntryCommands / 2
	// expireKeysAtOnce is from how many keys on that leases which ran out take with them the
	// next ones have another entry: nobody reads while one is applied.
	expireKeysAtOnce = 4096
)

// expireLeases revokes what ran out, until ctx ends with this node's leadership.
// A renewal that is in the log before the revocation wins.
func (n *Node) expireLeases(ctx context.Context) {
	c := &n.replica.countdowns
	c.start()
	defer c.stop()
	var ticking sync.WaitGroup
	defer ticking.Wait()
	ticking.Go(func() {
		for await.Sleep(ctx, expiryInterval) {
			c.tick()
		}
	})
	c.add(n.state().Leases())
	for ctx.Err() == nil {
		due := c.due(expireAtOnce)
		if len(due) == 0 || !n.revoke(ctx, due) {
			await.Sleep(ctx, expiryInterval)
		}
	}
}

// revoke ends leases that ran out, and says whether that was possible.
func (n *Node) revoke(ctx context.Context, due []countdown) bool {
	var err error
	for err == nil && len(due) > 0 {
		var commands []*pb.Command
		for keys := 0; len(commands) < len(due) && keys < expireKeysAtOnce; {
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
		n.log.Debug("leases that ran out were not revoked yet", "leases", len(due), "error", err)
	}
	for _, d := range due {
		l, found := n.state().FindLease(d.id)
		n.replica.countdowns.note(d.id, l, found, false)
	}
	return false
}

// countdowns are a leader's clocks. Each starts when a grant or renewal of the lease
// is applied here, after it was committed, or a renewal needs no log, and anew with each
// leader. So no lease ends early.
type countdowns struct {
	mu     sync.Mutex
	leases map[uint64]*countdown // by id; nil while this node does not lead
	next   deadlines             // of the leases that are not being revoked

	began time.Time
	read  time.Time     // when the clock was last read
	stood time.Duration // how long the process stood still
}

type countdown struct {
	id, generation uint64
	ttl            time.Duration
	deadline       time.Duration // on the clock of the countdowns
	at             int           // in the heap, or below 0

	// settled says that no revocation can be on its way that was decided before the lease was last
	// granted or renewed: the log has that since this node leads, and nobody has tried to revoke this
	// generation. An earlier one is refused.
	settled bool
}

// start counts from now on. What is applied meanwhile is told, and the rest to be
// added.
func (c *countdowns) start() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leases, c.stood = map[uint64]*countdown{}, 0
	c.began = time.Now()
	c.read = c.began
}

func (c *countdowns) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leases, c.next = nil, nil
}

// clock is the time since the start, without that for which the process stood still,
// when nobody could renew anything. It is read at least every expiryInterval, by a
// goroutine that does nothing else.
func (c *countdowns) clock() time.Duration {
	now := time.Now()
	if late := now.Sub(c.read) - expiryInterval; late > expiryInterval {
		c.stood += late
	}
	c.read = now
	return now.Sub(c.began) - c.stood
}

// tick reads the clock.
func (c *countdowns) tick() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clock()
}

// add starts the clocks of leases from before this node led.
func (c *countdowns) add(leases []fsm.Lease) {
	for _, l := range leases {
		c.note(l.ID, afresh(l), true, false)
	}
}

// restart is for a state that takes the place of another: the clocks of its leases start anew.
func (c *countdowns) restart(leases []fsm.Lease) {
	c.mu.Lock()
	if c.leases != nil {
		c.leases, c.next = map[uint64]*countdown{}, nil
	}
	c.mu.Unlock()
	c.add(leases)
}

// applied notes what commands have done to leases.
func (c *countdowns) applied(commands []*pb.Command, results []fsm.Result, state *fsm.State) {
	for i, cmd := range commands {
		var id uint64
		begins := results[i].Err == nil
		switch op := cmd.GetOp().(type) {
		case *pb.Command_GrantLease:
			if id = results[i].ID; begins { // one that had this id may have ended in the same entry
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

// note starts the clock of a lease that is new or was renewed. One that has ended is
// forgotten, and one that is to be revoked still, as at first, has run out. Begins says
// that the log has just granted or renewed it.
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
		if d.at >= 0 {
			heap.Remove(&c.next, d.at)
		}
		return
	case !found:
		return
	case d == nil:
		d = &countdown{id: id, ttl: l.TTL, deadline: c.clock() + l.TTL, at: -1, settled: begins}
		c.leases[id] = d
	case renewed(l, d.generation):
		d.deadline, d.settled = c.clock()+l.TTL, begins
	}
	d.generation = max(d.generation, l.Generation)
	if d.at < 0 {
		heap.Push(&c.next, d)
	} else {
		heap.Fix(&c.next, d.at)
	}
}

// due takes out up to so many leases that have run out.
func (c *countdowns) due(most int) (due []countdown) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.clock()
	for len(due) < most && len(c.next) > 0 && c.next[0].deadline < now {
		d := heap.Pop(&c.next).(*countdown)
		d.settled = false
		due = append(due, *d)
	}
	return due
}

// settled says whether a lease can be renewed without the log.
func (c *countdowns) settled(id uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.leases[id]
	return d != nil && d.settled
}

// renew starts the clock of a lease anew, if it is settled.
func (c *countdowns) renew(id uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.leases[id]
	if d == nil || !d.settled {
		return false
	}
	d.deadline = renewedUntil(c.clock()+d.ttl, d)
	heap.Fix(&c.next, d.at)
	return true
}

// look adds what is known of the time that a lease has left.
func (c *countdowns) look(l fsm.Lease) Lease {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch d := c.leases[l.ID]; {
	case c.leases == nil:
		return Lease{Lease: l}
	case d == nil || d.generation != l.Generation: // its clock is about to start
		return Lease{l, l.TTL, true}
	default:
		return Lease{l, max(0, d.deadline-c.clock()), true}
	}
}

// deadlines is a heap: the first is over first.
type deadlines []*countdown

func (d deadlines) Len() int           { return len(d) }
func (d deadlines) Less(i, j int) bool { return d[i].deadline < d[j].deadline }

func (d deadlines) Swap(i, j int) {
	d[i], d[j] = d[j], d[i]
	d[i].at, d[j].at = i, j
}

// Push implements [heap.Interface].
func (d *deadlines) Push(x any) {
	added := x.(*countdown)
	added.at = len(*d)
	*d = append(*d, added)
}

// Pop implements [heap.Interface].
func (d *deadlines) Pop() any {
	last := len(*d) - 1
	removed := (*d)[last]
	(*d)[last], *d = nil, (*d)[:last]
	removed.at = -1
	return removed
}

// onlyRenews says whether c does no more than renew a lease: that it was carried out need not be
// remembered.
func onlyRenews(c *pb.Command) bool {
	return c.GetKeepLease() != nil && c.GetSessionId() == 0 && len(c.GetIdempotencyKey()) == 0
}

// renew starts the clock of a lease anew, without a place in the log. A quorum confirms since the
// renewal came that this node leads, so a later leader begins to count after that, and with all of
// the time. Behind what earlier leaders have committed, no revocation of theirs is left.
//
// It is false where the log has to have the renewal. Then nothing was done.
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

// leaseIDs chooses the ids of leases. A cluster that was restored from a backup, or lost its data, must
// not repeat an id: a client with a lease of before could revoke another client's. So an id is made of
// the time in milliseconds, and of random bits. It has 53 bits, which JavaScript represents exactly,
// until the year 2139.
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

// withLeaseIDs chooses an id for each lease that is granted without one. Older members count them.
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
