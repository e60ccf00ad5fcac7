package membership

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/tick"
)

// Keeper maintains a running node's membership. It tells the leader what has changed since the last
// run, such as an address or the log store, and learns how far the node must catch up. If it hears
// from no leader, it asks the other members, because a removed node is not notified.
type Keeper struct {
	Node          *node.Node
	Client        *Client
	Addrs         []string      // HTTP addresses to try in addition to the members'
	LeaderTimeout time.Duration // how long to go without a leader before asking the others
	Restarted     bool          // the node was a member before it started

	// OnRival is called in place of [node.Node.MarkRemoved] when a [Rival] says that this node was
	// removed. It may be nil.
	OnRival func(Rival)
	// Recovered means that the node's cluster was recovered from this node.
	Recovered bool
	rivals    sync.Map // when each cluster first said so

	// forked means that Addrs may lead to a cluster with another history. Asking there again would put this
	// node in the other process's place as soon as that reboots.
	forked atomic.Bool
}

const keeperInterval = 250 * time.Millisecond

// Run returns when ctx is done or the node is removed.
func (k *Keeper) Run(ctx context.Context) {
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if k.Restarted {
		asking.Go(func() { k.askWhetherReplaced(ctx) })
	}
	asking.Go(func() { k.reportMove(ctx) })
	asking.Go(func() { k.awaitTarget(ctx) })
	ledAt := time.Now()
	timeout := k.LeaderTimeout
	pause := timeout
	var nextAsk time.Time
	lost := false // the warning that no member answers has been logged
	for {
		select {
		case <-time.After(tick.Until(keeperInterval)):
		case <-ctx.Done():
			return
		case <-k.Node.Removed():
			return
		}
		if k.Node.Halted() != nil {
			continue
		}
		leader, led := k.Node.Leader()
		if led {
			ledAt = time.Now()
		}
		inOrder := led && k.Node.Recorded()
		silent := !led && time.Since(ledAt) > timeout
		if inOrder {
			pause, lost = timeout, false
		} else if (led || silent) && time.Now().After(nextAsk) && leader.ID != k.Node.ID() {
			if silent {
				answers := slices.Collect(k.locate(ctx))
				if k.Node.Halted() != nil {
					continue
				}
				if len(answers) == 0 && !lost && len(k.memberAddrs()) > 0 {
					lost = true
					k.Client.Log.Warn("there is no leader, and no other member answers at its recorded address: start the other members; if all nodes have new addresses, start each with -join and the new HTTP addresses of the others",
						"asked", slices.Compact(slices.Sorted(slices.Values(k.addresses()))))
				}
			}
			k.ask(ctx)
			nextAsk = time.Now().Add(pause)
			pause = min(2*pause, 10*timeout)
		}
	}
}

// locate looks for members at addresses other than the recorded ones: if all have moved, there is
// no leader to report to. It yields the reports of the other members as they arrive.
func (k *Keeper) locate(ctx context.Context) iter.Seq[Report] {
	return func(yield func(Report) bool) {
		self := k.Node.Record()
		for r := range k.reports(ctx) {
			if r.ClusterID != self.ClusterID || r.Node.ID == self.ID || r.Node.State == "shutdown" { // as a halted copy is
				continue
			}
			if k.haltIfOldLeader(r.Status) { // the transport may have refused it
				return
			}
			if k.Node.Locate(r.Node.ID, r.Node.RaftAddr); !yield(r) {
				return
			}
		}
	}
}

func (k *Keeper) reports(ctx context.Context) iter.Seq[Report] {
	return k.Client.reports(ctx, k.Client.Resolve(ctx, k.addresses()), RequestTimeout)
}

// moveInterval is how often a node at an unrecorded address looks for a leader.
const moveInterval = time.Second

// reportMove looks for a leader while this node is at an unrecorded address, until one has answered. It
// starts at once and does not back off: a copy must learn what it is before its original goes down.
// Searches overlap, because each waits for the old addresses too.
func (k *Keeper) reportMove(ctx context.Context) {
	var searches sync.WaitGroup
	defer searches.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	led := make(chan string) // addresses of members that know a leader
	search := func() {
		for r := range k.locate(ctx) {
			if r.Leader == nil {
				continue
			}
			select {
			case led <- r.At:
			case <-ctx.Done():
			}
		}
	}
	for next := time.After(0); k.Node.Halted() == nil && k.hasMoved(); {
		select {
		case <-next:
			next = time.After(moveInterval)
			searches.Go(search)
		case addr := <-led:
			if k.askAt(ctx, addr) {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// hasMoved reports whether this node's own log records it at another address.
func (k *Keeper) hasMoved() bool {
	self := k.Node.Record()
	return slices.ContainsFunc(k.Node.Cluster().Members, func(m node.Member) bool { return m.ID == self.ID && m.RaftAddr != self.RaftAddr })
}

// mayJudge reports whether to believe the node at addr that another process acts as this member. A node that
// has not moved believes only recorded members, because -join may lead to copies of the whole cluster.
func (k *Keeper) mayJudge(ctx context.Context, addr string) bool {
	return k.hasMoved() || slices.Contains(k.Client.Resolve(ctx, k.memberAddrs()), addr)
}

// returnWatch is how long a restarted node keeps checking whether it was replaced.
const returnWatch = time.Minute

// askWhetherReplaced checks whether the cluster was recovered from another member while this node
// was down, and now runs without it. It starts immediately, before members that restart together
// can elect a leader for the abandoned cluster, and keeps trying because the recovered node may
// also be starting.
func (k *Keeper) askWhetherReplaced(ctx context.Context) {
	self := k.Node.Record()
	for begun := time.Now(); time.Since(begun) < returnWatch; {
		for r := range k.reports(ctx) {
			if k.removedBy(k.Client.askIfRemoved(ctx, r, self)) {
				return
			}
		}
		select {
		case <-time.After(RequestTimeout):
		case <-ctx.Done():
			return
		}
	}
}

// awaitTarget calls measure until it is done. A call that waits for a leader's old address does not delay one
// to its new address, or to the next leader.
func (k *Keeper) awaitTarget(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, done := context.WithCancel(ctx)
	defer done()
	var pending sync.Map // by node.Peer
	for tick.Wait(ctx, keeperInterval) {
		leader, led := k.Node.Leader()
		if !led || k.Node.Halted() != nil {
			continue
		}
		if _, waits := pending.LoadOrStore(leader, true); !waits {
			calls.Go(func() {
				defer pending.Delete(leader)
				if k.measure(ctx, leader) {
					done()
				}
			})
		}
	}
}

// measure fetches the leader's applied index as the catch-up target, and reports whether it is
// done. Only a leader that has caught up itself knows what is committed.
func (k *Keeper) measure(ctx context.Context, leader node.Peer) bool {
	if leader.ID == k.Node.ID() {
		return k.Node.CaughtUp() // true after its first command, unless it loses leadership first
	}
	addr := k.Client.AddrOf(leader)
	if addr == "" {
		return false // its record has not arrived yet
	}
	s, err := k.Client.Status(ctx, addr)
	if err != nil {
		k.Client.Log.Debug("cannot get the leader's status", "error", err)
		return false
	}
	if s.ClusterID != k.Node.Record().ClusterID {
		return false // another cluster's node now has that address
	}
	if k.haltIfOldLeader(s) {
		return true
	}
	if !s.CaughtUp || s.Leader == nil || s.Leader.ID != s.Node.ID {
		return false
	}
	k.Node.MarkCatchUp(s.AppliedIndex)
	if isOld(s.MinVersion) {
		if !k.Node.CaughtUp() {
			return false
		}
		k.haltIfOldMember()
	}
	if why := k.Client.otherHeartbeat(s); why != "" {
		k.Client.Log.Warn("different heartbeat timeouts can cause needless elections", "reason", why)
	}
	return true
}

// ask announces this node's current record to the other members in turn, until one has passed it to
// the leader.
func (k *Keeper) ask(ctx context.Context) {
	addrs := k.Client.Resolve(ctx, k.addresses())
	if len(addrs) == 0 { // the node stopped before it learned of any member
		k.Client.Log.Warn("this node has no leader and knows no other node: start it with -join")
	}
	for addr, err := range k.Client.InTurn(ctx, addrs) {
		if err == nil && k.askAt(ctx, addr) {
			return
		}
	}
}

// askAt announces this node's current record to one member, and reports whether the cluster has answered.
func (k *Keeper) askAt(ctx context.Context, addr string) bool {
	r, asked := k.Node.Record(), time.Now()
	r.Announce = true
	err := k.Client.Join(ctx, addr, r)
	if err == nil || k.removedBy(err) {
		return true
	}
	var refused *Refusal
	var code string
	if errors.As(err, &refused) {
		code = refused.code
	}
	switch {
	case code == api.CodeCertificateRefused:
		k.Client.Log.Error("the cluster refuses this node's certificate", "via", addr, "reason", refused.why)
	case code == api.RefusedInvalid:
		k.Client.Log.Warn("the cluster refuses this node's configuration", "via", addr, "reason", refused.why)
	case code == api.RefusedIDClash && !k.mayJudge(ctx, addr):
		k.forked.Store(true)
		k.Client.Log.Error("ignoring -join, which leads to a cluster in which another process acts as this member: if one of the two is a copy, delete it; otherwise stop the other, and restart this node",
			"via", addr, "reason", refused.why)
	case code == api.RefusedIDClash && k.Node.HaltIfCopy(asked):
		k.Client.Log.Warn("the cluster refuses this node", "via", addr, "reason", refused.why)
	case code == api.RefusedIDClash, code == api.RefusedAddressClash:
		k.Client.Log.Warn("the cluster keeps this node's old addresses for now", "via", addr, "reason", refused.why)
	default:
		k.Client.Log.Debug("asked about this node's membership", "via", addr, "error", err)
		return false
	}
	return true
}

func (k *Keeper) addresses() []string {
	if k.forked.Load() {
		return k.memberAddrs()
	}
	return append(k.memberAddrs(), k.Addrs...)
}

// memberAddrs returns the recorded addresses of the other members.
func (k *Keeper) memberAddrs() (addrs []string) {
	if !k.Client.usesPeerPort() {
		return k.Node.PeerHTTPAddrs()
	}
	for _, m := range k.Node.Cluster().Members {
		if m.ID != k.Node.ID() || m.RaftAddr != k.Node.Record().RaftAddr { // another member may have taken it
			addrs = append(addrs, k.Client.AddrOf(m.Peer))
		}
	}
	return addrs
}

// compareInterval is how often a node compares its state with the other members'.
const compareInterval = 30 * time.Second

// comparedNode is the part of a node that CompareStates uses.
type comparedNode interface {
	ID() string
	Cluster() node.Cluster
	CompareStates(others map[string]map[uint64]uint64)
}

// CompareStates periodically compares the state of n with the other members', until ctx is done.
func CompareStates(ctx context.Context, n comparedNode, c *Client) {
	ticker := time.NewTicker(compareInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			compareOnce(ctx, n, c)
		case <-ctx.Done():
			return
		}
	}
}

// compareOnce compares each answer as it arrives. A busy node keeps its checksums only for seconds, so after
// waiting for a silent member it would have no index in common with the earlier answers.
func compareOnce(ctx context.Context, n comparedNode, c *Client) {
	var comparing sync.Mutex
	var asking sync.WaitGroup
	defer asking.Wait()
	cluster := n.Cluster()
	for _, m := range cluster.Members {
		addr := c.AddrOf(m.Peer)
		if m.ID == n.ID() || addr == "" {
			continue
		}
		asking.Go(func() {
			var answer api.Checksums
			if err := c.Call(ctx, RequestTimeout, http.MethodGet, addr, "/checksums", nil, &answer); err != nil {
				c.Log.Debug("cannot compare state with a member", "member", m.ID, "error", err)
				return
			}
			// Another node may have the address by now.
			if answer.NodeID == m.ID && answer.ClusterID == cluster.ClusterID {
				comparing.Lock()
				defer comparing.Unlock()
				n.CompareStates(map[string]map[uint64]uint64{m.ID: parseChecksums(answer.Checksums)})
			}
		})
	}
}

func parseChecksums(written map[uint64]string) map[uint64]uint64 {
	sums := make(map[uint64]uint64, len(written))
	for index, s := range written {
		if sum, err := strconv.ParseUint(s, 16, 64); err == nil {
			sums[index] = sum
		}
	}
	return sums
}
