package membership

import (
	"context"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
)

// Keeper looks after this node's place in the cluster while it runs: it tells
// the leader what changed since the last run (an address, the log store), learns
// how far there is to catch up, and asks the others when it hears nothing, since
// a removed node is not told.
type Keeper struct {
	Node     *node.Node
	Client   *Client
	Addrs    []string      // HTTP addresses of nodes that were named, beside the members'
	Patience time.Duration // silence after which the others are asked
	Returns  bool          // the node was a member before it started
}

const keeperInterval = 250 * time.Millisecond

// Run returns when ctx ends or the node was removed.
func (k *Keeper) Run(ctx context.Context) {
	var asking sync.WaitGroup
	defer asking.Wait()
	if k.Returns {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		asking.Go(func() { k.askWhetherReplaced(ctx) })
	}
	ledAt, caughtUp := time.Now(), false
	pause := k.Patience
	var nextAsk time.Time
	lost := false // it was said that nobody can be found
	tick := time.NewTicker(keeperInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		case <-k.Node.Removed():
			return
		}
		leader, led := k.Node.Leader()
		if led {
			ledAt = time.Now()
			caughtUp = caughtUp || k.measure(ctx, leader)
		}
		inOrder := led && k.Node.Recorded()
		silent := !led && time.Since(ledAt) > k.Patience
		if inOrder {
			pause, lost = k.Patience, false
		} else if (led || silent) && time.Now().After(nextAsk) && leader.ID != k.Node.ID() {
			if silent {
				k.locate(ctx, &lost)
			}
			k.ask(ctx)
			nextAsk = time.Now().Add(pause)
			pause = min(2*pause, 10*k.Patience)
		}
	}
}

// locate looks for members at other addresses than the cluster has recorded: if all have
// moved, there is no leader that could be told. It says once that there are none.
func (k *Keeper) locate(ctx context.Context, lost *bool) {
	self, found := k.Node.Record(), false
	for _, r := range k.Client.Peek(ctx, k.addresses(), AskTimeout) {
		if r.ClusterID == self.ClusterID && r.Node.ID != self.ID {
			found = true
			k.Node.Locate(r.Node.ID, r.Node.RaftAddr)
		}
	}
	if !found && !*lost && len(k.Node.PeerHTTPAddrs()) > 0 {
		*lost = true
		k.Client.Log.Warn("there is no leader, and no other member answers where it was: if all nodes have new addresses, start each with -join and the new HTTP addresses of the others",
			"asked", k.addresses())
	}
}

// returnWatch is how long a node that came back asks whether it was replaced.
const returnWatch = time.Minute

// askWhetherReplaced finds out whether the cluster was recovered from another
// member while this one was away, and goes on without it. It asks at once, before
// members that return together elect a leader of what was given up, and for a
// while, since the other may be starting too.
func (k *Keeper) askWhetherReplaced(ctx context.Context) {
	self := k.Node.Record()
	self.Announce = true
	for begun := time.Now(); time.Since(begun) < returnWatch; {
		for _, r := range k.Client.Peek(ctx, k.addresses(), AskTimeout) {
			if r.Removed || r.ClusterID != self.ClusterID && WasRemoved(k.Client.Join(ctx, r.At, self)) {
				k.Node.MarkRemoved()
				return
			}
		}
		select {
		case <-time.After(AskTimeout):
		case <-ctx.Done():
			return
		}
	}
}

// measure learns what the leader has applied, and says whether there is nothing more to
// learn. Only a leader that has caught up itself knows what was committed.
func (k *Keeper) measure(ctx context.Context, leader node.Peer) bool {
	if leader.ID == k.Node.ID() {
		return k.Node.CaughtUp() // with its first command, unless it leads no more by then
	}
	if leader.HTTPAddr == "" {
		return false // its record has not arrived yet
	}
	s, err := k.Client.Status(ctx, leader.HTTPAddr)
	if err != nil {
		k.Client.Log.Debug("the leader's status is not known", "error", err)
		return false
	}
	if s.ClusterID != k.Node.Record().ClusterID {
		return false // a node that was there before, and founded another cluster
	}
	if !s.CaughtUp || s.Leader == nil || s.Leader.ID != s.Node.ID {
		return false
	}
	k.Node.MarkCatchUp(s.AppliedIndex)
	if why := k.Client.otherHeartbeat(s); why != "" {
		k.Client.Log.Warn("reads of the level leader may miss writes", "reason", why)
	}
	return true
}

// ask tells the other members how this node is now, one after the other until
// one has passed it to the leader.
func (k *Keeper) ask(ctx context.Context) {
	r := k.Node.Record()
	r.Announce = true
	addrs := k.Client.Resolve(ctx, k.addresses())
	if len(addrs) == 0 { // it stopped before the cluster had told it anything
		k.Client.Log.Warn("this node hears no leader and knows no other node: start it with -join")
	}
	for _, addr := range addrs {
		err := k.Client.Join(ctx, addr, r)
		switch {
		case err == nil:
			return
		case WasRemoved(err):
			k.Node.MarkRemoved()
			return
		}
		k.Client.Log.Debug("asked about this node's membership", "via", addr, "error", err)
	}
}

func (k *Keeper) addresses() []string {
	return append(k.Node.PeerHTTPAddrs(), k.Addrs...)
}

// compareInterval is how often a node compares its state with the other members'.
const compareInterval = 30 * time.Second

// comparedNode is what comparing needs of a node.
type comparedNode interface {
	ID() string
	Cluster() node.Cluster
	CompareStates(others map[string]map[uint64]uint64)
}

// CompareStates has n find out whether its state is the other members', until ctx
// ends.
func CompareStates(ctx context.Context, n comparedNode, c *Client) {
	tick := time.NewTicker(compareInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			compareOnce(ctx, n, c)
		case <-ctx.Done():
			return
		}
	}
}

func compareOnce(ctx context.Context, n comparedNode, c *Client) {
	cluster, others := n.Cluster(), map[string]map[uint64]uint64{}
	for _, m := range cluster.Members {
		if m.ID == n.ID() || m.HTTPAddr == "" {
			continue
		}
		var answer api.Checksums
		if err := c.Call(ctx, AskTimeout, http.MethodGet, m.HTTPAddr, "/checksums", nil, &answer); err != nil {
			c.Log.Debug("a member's state is not compared", "member", m.ID, "error", err)
			continue
		}
		// Another node may have the address by now.
		if answer.NodeID == m.ID && answer.ClusterID == cluster.ClusterID {
			others[m.ID] = parseChecksums(answer.Checksums)
		}
	}
	n.CompareStates(others)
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
