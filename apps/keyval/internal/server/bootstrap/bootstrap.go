package bootstrap

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"
)

// Config describes a node and the cluster that it expects.
type Config struct {
	ID          string
	Incarnation uint64 // of its data directory
	Expect      int    // how many nodes form the cluster, this one included
	Token       string // shared by all of them; may be empty

	// Data is what the node has from etcd. Either all nodes have some, or none.
	Data Data
	// Contradicts reports whether the node's state differed from another member's. It may be nil.
	Contradicts func(Checkpoint) bool

	// Promised is the last value passed to Keep, in this or an earlier run.
	Promised string

	// Keep durably records the node's promise to join cluster. An empty cluster clears the promise.
	Keep func(cluster string) error
}

// GreetFunc greets all other nodes concurrently, and returns the answer from each address.
type GreetFunc func(ctx context.Context, g Greeting) []Answer

// A Node is a node without a cluster. It is safe for concurrent use.
type Node struct {
	self        Greeting // without a promise
	keep        func(cluster string) error
	contradicts func(Checkpoint) bool

	mu       sync.Mutex
	promised string
	changes  int             // counts updates of promised, including renewals
	met      map[string]bool // nodes seen, keyed by the cluster that each would found
	settled  bool            // it is founding or joining, and makes no more promises
	objects  string          // why it does not found the cluster, although it takes precedence
}

// New returns the node that c describes.
func New(c Config) *Node {
	n := &Node{
		self: Greeting{ID: c.ID, Incarnation: fmt.Sprintf("%016x", c.Incarnation), Expect: c.Expect, Token: c.Token, Data: c.Data},
		keep: c.Keep, contradicts: c.Contradicts,
	}
	// Ignore a cluster that this protocol did not create, and one from a data directory that this
	// node has lost: neither is a promise.
	if f := founder(c.Promised); f != "" && f != c.ID || c.Promised == n.self.cluster() {
		n.promised = c.Promised
	}
	return n
}

const (
	firstPause = 100 * time.Millisecond
	maxPause   = time.Second
)

// An Outcome tells the node which cluster to found or join.
type Outcome struct {
	Cluster string // the cluster's id
	Found   bool   // found the cluster instead of joining it
}

// Run returns once there is a cluster for the node. It calls waits whenever the reason for waiting
// changes. An error comes from ctx or from Keep.
func (n *Node) Run(ctx context.Context, meet GreetFunc, waits func(reason string)) (Outcome, error) {
	reported := ""
	for pause := firstPause; ; pause = min(2*pause, maxPause) {
		o, why, err := n.round(ctx, meet)
		if err != nil || o != (Outcome{}) {
			return o, err
		}
		if ctx.Err() == nil && why != reported {
			waits(why)
			reported, pause = why, firstPause
		}
		// Jitter keeps nodes that start together from retrying in lockstep.
		t := time.NewTimer(pause/2 + rand.N(pause/2+1))
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return Outcome{}, ctx.Err()
		}
	}
}

// round greets every node once. If there is no outcome yet, it returns the reason.
func (n *Node) round(ctx context.Context, meet GreetFunc) (o Outcome, why string, err error) {
	greeting, before := n.greeting()
	answers := meet(ctx, greeting)
	if c := existing(answers); c != "" {
		o, why = n.join(c)
		return o, why, nil
	}
	all := candidates(greeting, answers)
	if err := n.review(all, before); err != nil {
		return o, "", err
	}
	if why := disagreement(greeting, all, answers); why != "" {
		return o, why, nil
	}
	if first := all[0]; first.ID != n.self.ID {
		return o, cmp.Or(first.Objection, "waiting for node "+first.ID+" to found the cluster"), n.yield()
	}
	if why := n.object(all); why != "" {
		return o, why, nil
	}
	return n.bid(ctx, meet)
}

// object returns the node's objection, and tells it to those that greet it from now on.
func (n *Node) object(all []Greeting) string {
	why := n.objection(all)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.objects = why
	return why
}

func (n *Node) greeting() (g Greeting, changes int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	g = n.self
	g.Promised = n.promised
	return g, n.changes
}

// join commits the node to an existing cluster. It makes no promises after that. A node with data
// joins only the cluster that it has promised to join, since any other may lack that data.
func (n *Node) join(cluster string) (o Outcome, why string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.self.Data != (Data{}) && cluster != n.promised {
		return o, "the other members run cluster " + cluster + ", which was not made from this node's data: " +
			"stop them and restore the same snapshot there, or stop this node and run keyval rejoin -join ADDR DIR to join them"
	}
	n.settled = true
	return Outcome{Cluster: cluster}, ""
}

// review records which nodes are present. It releases the node from a promise whose founder no
// longer bids for it, because that founder has promised another node or lost its directory. Only
// greetings from after the promise count.
func (n *Node) review(all []Greeting, before int) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.met = make(map[string]bool, len(all))
	upheld, dropped := false, false
	for _, g := range all {
		n.met[g.cluster()] = true
		if g.ID == founder(n.promised) {
			upheld = upheld || g.Promised == n.promised
			dropped = dropped || g.Promised != n.promised
		}
	}
	if !dropped || upheld || n.changes != before {
		return nil
	}
	return n.promise("")
}

// promise binds the node to cluster. The caller holds n.mu.
func (n *Node) promise(cluster string) error {
	if cluster != n.promised {
		if err := n.keep(cluster); err != nil {
			return err
		}
	}
	n.promised = cluster
	n.changes++
	return nil
}

// bid asks all other nodes for their promises, and founds the cluster if it gets them.
func (n *Node) bid(ctx context.Context, meet GreetFunc) (o Outcome, why string, err error) {
	mine := n.self.cluster()
	before, err := n.promiseSelf()
	if err != nil {
		return o, "", err
	}
	greeting, _ := n.greeting()
	greeting.Bid = greeting.Promised == mine
	answers := meet(ctx, greeting)
	if c := existing(answers); c != "" {
		o, why = n.join(c)
		return o, why, nil
	}
	all := candidates(greeting, answers)
	if why := disagreement(greeting, all, answers); why != "" {
		return o, why, nil
	}
	for _, g := range all {
		switch g.Promised {
		case mine:
		case "":
			return o, "waiting for node " + g.ID + " to agree", nil
		default:
			return o, fmt.Sprintf("node %s is bound to join the cluster of node %s, and is waiting for it; if that node is gone for good, start %s with a new data directory",
				g.ID, founder(g.Promised), g.ID), nil
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.promised != mine || n.changes != before {
		return o, "", nil // it yielded to another node in the meantime
	}
	n.settled = true
	return Outcome{Cluster: mine, Found: true}, "", nil
}

// yield withdraws a bid that the node made before it saw a smaller ID, so that the nodes that
// promised to it are free again.
func (n *Node) yield() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.promised != n.self.cluster() {
		return nil
	}
	return n.promise("")
}

// promiseSelf binds the node to its own bid, unless it is bound to another's.
func (n *Node) promiseSelf() (changes int, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.promised == "" {
		err = n.promise(n.self.cluster())
	}
	return n.changes, err
}

// Greet answers another node's greeting. It grants a bid only if it has seen the bidder at one
// of its own join addresses, and either has not promised another node or can yield its own bid to
// a node that takes precedence. It never promises to a node that may lack some of its data.
func (n *Node) Greet(g Greeting) (Greeting, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	mine, theirs := n.self.cluster(), g.cluster()
	free := n.promised == "" || n.promised == theirs || n.promised == mine && precedence(g, n.self) < 0
	free = free && conflict(g, n.self) == "" && compareData(g.Data, n.self.Data) <= 0
	if g.Bid && theirs != mine && free && !n.settled && n.met[theirs] && g.Expect == n.self.Expect && g.sameToken(n.self) {
		if err := n.promise(theirs); err != nil {
			return Greeting{}, err
		}
	}
	answer := n.self
	answer.Promised, answer.Objection = n.promised, n.objects
	return answer, nil
}

// A Greeting is the message that two nodes without a cluster exchange.
type Greeting struct {
	ID          string `json:"id"`
	Incarnation string `json:"incarnation"` // of the data directory, in hexadecimal
	Expect      int    `json:"expect"`      // nodes, itself included

	// Token separates nodes of different clusters that were given each other's addresses by
	// mistake. It is not a secret.
	Token string `json:"token,omitempty"`

	Data Data `json:"data,omitzero"`

	// Promised is the cluster that the node is bound to join; empty for none.
	Promised string `json:"promised,omitempty"`

	// Objection is why the node does not found the cluster from its data.
	Objection string `json:"objection,omitempty"`

	// Bid asks for the promise to join the cluster that the sender founds.
	Bid bool `json:"claim,omitempty"`
}

// sameToken reports whether the tokens allow both nodes in one cluster. A node need not have a
// token.
func (g Greeting) sameToken(other Greeting) bool {
	return g.Token == "" || other.Token == "" || g.Token == other.Token
}

// cluster returns the ID of the cluster that the node would found. It contains the node's ID, so a
// node that promised to join knows who can release it.
func (g Greeting) cluster() string { return g.ID + "." + g.Incarnation }

// founder returns the ID of the node that would found cluster, or "" if the cluster was founded in
// another way.
func founder(cluster string) string {
	at := strings.LastIndexByte(cluster, '.')
	return cluster[:max(at, 0)]
}

// An Answer is the result of greeting one address.
type Answer struct {
	From     string   // the address
	Greeting Greeting // set if the node has no cluster either
	Cluster  string   // set if the node has a cluster
	Err      error    // set if the request failed
}

// existing returns the ID of an existing cluster, or "".
func existing(answers []Answer) string {
	for _, a := range answers {
		if a.Err == nil && a.Cluster != "" {
			return a.Cluster
		}
	}
	return ""
}

// ClusterLost reports whether the cluster that a node is about to join is gone: all other nodes
// answer, and none has a cluster. This happens if the founder loses its data directory before any
// node joins. The node then starts over.
func ClusterLost(answers []Answer) bool {
	return existing(answers) == "" && !slices.ContainsFunc(answers, func(a Answer) bool { return a.Err != nil })
}

// candidates returns the nodes without a cluster, including self, by precedence. Several addresses
// may lead to the same node.
func candidates(self Greeting, answers []Answer) []Greeting {
	all := []Greeting{self}
	for _, a := range answers {
		if a.Err == nil && a.Cluster == "" && a.Greeting.cluster() != self.cluster() {
			all = append(all, a.Greeting)
		}
	}
	slices.SortFunc(all, func(a, b Greeting) int {
		return cmp.Or(precedence(a, b), strings.Compare(a.Incarnation, b.Incarnation))
	})
	return slices.CompactFunc(all, func(a, b Greeting) bool { return a.cluster() == b.cluster() })
}

// precedence orders first the node that is to found the cluster.
func precedence(a, b Greeting) int {
	return cmp.Or(compareData(a.Data, b.Data), strings.Compare(a.ID, b.ID))
}

// disagreement returns why the answers do not match the set of nodes that self expects, or "" if
// they do.
func disagreement(self Greeting, all []Greeting, answers []Answer) string {
	for _, a := range answers {
		if a.Err != nil {
			why := fmt.Sprintf("waiting for the node at %s: %s", a.From, a.Err)
			return self.inOwnTerms(why, why+"; "+startAll)
		}
	}
	if why := mismatch(self, all); why != "" {
		return why
	}
	if len(all) < self.Expect {
		why := fmt.Sprintf("-join leads to %d nodes, including this one, but -bootstrap-expect is %d: list all of them", len(all), self.Expect)
		return self.inOwnTerms(why, missedChange)
	}
	return ""
}

// mismatch returns why some of the nodes cannot be in one cluster with self, or "".
func mismatch(self Greeting, all []Greeting) string {
	if why := conflicts(all); why != "" {
		return why
	}
	for i, g := range all {
		if slices.ContainsFunc(all[:i], func(other Greeting) bool { return other.ID == g.ID }) {
			return fmt.Sprintf("two nodes have the id %s: give each its own %s", g.ID, self.inOwnTerms("-id", "--name"))
		}
		if g.Expect != self.Expect {
			why := fmt.Sprintf("node %s has -bootstrap-expect=%d and this one %d: use the same value on all nodes", g.ID, g.Expect, self.Expect)
			return self.inOwnTerms(why, missedChange)
		}
	}
	for _, g := range all {
		if !self.sameToken(g) {
			return fmt.Sprintf("node %s is configured for another cluster: its token is %q and this node's is %q", g.ID, g.Token, self.Token)
		}
	}
	return ""
}
