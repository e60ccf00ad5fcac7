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

// Config says who a node is and what it expects.
type Config struct {
	ID          string
	Incarnation uint64 // of its data directory
	Expect      int    // how many nodes form the cluster, this one included
	Token       string // that all of them have; empty for none

	// Promised is what Keep was last given, in whatever run.
	Promised string

	// Keep makes it durable that the node is bound to join that cluster, or, when
	// it is empty, to none.
	Keep func(cluster string) error
}

// Meet greets all the others, at the same time, and returns what each address
// answered.
type Meet func(ctx context.Context, g Greeting) []Answer

// A Node has no cluster yet. Its methods may be called from several goroutines.
type Node struct {
	self Greeting // without a promise
	keep func(cluster string) error

	mu       sync.Mutex
	promised string
	changes  int             // of promised, renewals included
	met      map[string]bool // by the clusters that they would found
	settled  bool            // it founds or joins, and promises nothing any more
}

// New returns the node that c describes.
func New(c Config) *Node {
	n := &Node{
		self: Greeting{ID: c.ID, Incarnation: fmt.Sprintf("%016x", c.Incarnation), Expect: c.Expect, Token: c.Token},
		keep: c.Keep,
	}
	// A cluster that was not founded here, and one of a directory that this node
	// has lost, were no promise.
	if f := founder(c.Promised); f != "" && f != c.ID || c.Promised == n.self.cluster() {
		n.promised = c.Promised
	}
	return n
}

const (
	firstPause   = 100 * time.Millisecond
	longestPause = time.Second
)

// An Outcome is what the node is to do.
type Outcome struct {
	Cluster string // the cluster's id
	Found   bool   // found it, and do not join it
}

// Run returns once there is a cluster for the node. It tells waits why there is
// none yet, whenever that changes. An error is that of ctx or of Keep.
func (n *Node) Run(ctx context.Context, meet Meet, waits func(reason string)) (Outcome, error) {
	said := ""
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		o, why, err := n.round(ctx, meet)
		if err != nil || o != (Outcome{}) {
			return o, err
		}
		if ctx.Err() == nil && why != said {
			waits(why)
			said, pause = why, firstPause
		}
		// Jitter keeps nodes that start together from asking together.
		t := time.NewTimer(pause/2 + rand.N(pause/2+1)) //nolint:gosec // spread, not secrecy
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return Outcome{}, ctx.Err()
		}
	}
}

// round asks everyone once, and says why there is no cluster yet.
func (n *Node) round(ctx context.Context, meet Meet) (o Outcome, why string, err error) {
	greeting, before := n.greeting()
	answers := meet(ctx, greeting)
	if c := existing(answers); c != "" {
		return n.join(c), "", nil
	}
	all := company(greeting, answers)
	if err := n.review(all, before); err != nil {
		return o, "", err
	}
	if why := disagreement(greeting, all, answers); why != "" {
		return o, why, nil
	}
	if first := all[0].ID; first != n.self.ID {
		return o, "waiting for node " + first + " to found the cluster", n.yield()
	}
	return n.claim(ctx, meet)
}

func (n *Node) greeting() (g Greeting, changes int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	g = n.self
	g.Promised = n.promised
	return g, n.changes
}

// join settles that the node joins an existing cluster, and promises nothing more.
func (n *Node) join(cluster string) Outcome {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.settled = true
	return Outcome{Cluster: cluster}
}

// review notes who is there, and frees the node from a promise that its founder
// has no use for any more, because it is bound to another or lost its directory.
// Only what the founder said after the promise counts.
func (n *Node) review(all []Greeting, before int) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.met = make(map[string]bool, len(all))
	claimed, dropped := false, false
	for _, g := range all {
		n.met[g.cluster()] = true
		if g.ID == founder(n.promised) {
			claimed = claimed || g.Promised == n.promised
			dropped = dropped || g.Promised != n.promised
		}
	}
	if !dropped || claimed || n.changes != before {
		return nil
	}
	return n.promise("")
}

// promise binds the node. The lock is held.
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

// claim asks all others for their promise, and founds the cluster with them.
func (n *Node) claim(ctx context.Context, meet Meet) (o Outcome, why string, err error) {
	mine := n.self.cluster()
	before, err := n.promiseSelf()
	if err != nil {
		return o, "", err
	}
	greeting, _ := n.greeting()
	greeting.Claim = greeting.Promised == mine
	answers := meet(ctx, greeting)
	if c := existing(answers); c != "" {
		return n.join(c), "", nil
	}
	all := company(greeting, answers)
	if why := disagreement(greeting, all, answers); why != "" {
		return o, why, nil
	}
	for _, g := range all {
		switch g.Promised {
		case mine:
		case "":
			return o, "waiting for node " + g.ID + " to agree", nil
		default:
			return o, fmt.Sprintf("node %s is bound to join the cluster of node %s, and waits for that one; if it is gone for good, empty the data directory of %s",
				g.ID, founder(g.Promised), g.ID), nil
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.promised != mine || n.changes != before {
		return o, "", nil // it gave way to another meanwhile
	}
	n.settled = true
	return Outcome{Cluster: mine, Found: true}, "", nil
}

// yield gives up the claim that the node made when it had met none of a smaller
// id, so that those who promised are free for that one.
func (n *Node) yield() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.promised != n.self.cluster() {
		return nil
	}
	return n.promise("")
}

// promiseSelf binds the node to its own claim, unless it is bound to another's.
func (n *Node) promiseSelf() (changes int, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.promised == "" {
		err = n.promise(n.self.cluster())
	}
	return n.changes, err
}

// Greet answers the greeting of another node. It promises what is claimed if it
// has met the claimant at one of its own addresses, and if it is free, or has a
// claim of its own that gives way to that of a smaller id.
func (n *Node) Greet(g Greeting) (Greeting, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	mine, theirs := n.self.cluster(), g.cluster()
	free := n.promised == "" || n.promised == theirs || n.promised == mine && g.ID < n.self.ID
	if g.Claim && theirs != mine && free && !n.settled && n.met[theirs] && g.Expect == n.self.Expect && g.sameToken(n.self) {
		if err := n.promise(theirs); err != nil {
			return Greeting{}, err
		}
	}
	answer := n.self
	answer.Promised = n.promised
	return answer, nil
}

// A Greeting is what two nodes without a cluster tell each other.
type Greeting struct {
	ID          string `json:"id"`
	Incarnation string `json:"incarnation"` // of the data directory, in hexadecimal
	Expect      int    `json:"expect"`      // nodes, itself included

	// Token keeps apart nodes that are to form different clusters, and are told of each other by
	// mistake. It is no secret.
	Token string `json:"token,omitempty"`

	// Promised is the cluster that the node is bound to join; empty for none.
	Promised string `json:"promised,omitempty"`

	// Claim asks for the promise to join the cluster that the sender founds.
	Claim bool `json:"claim,omitempty"`
}

// sameToken says whether both may be to form one cluster. Not all nodes are given a token.
func (g Greeting) sameToken(other Greeting) bool {
	return g.Token == "" || other.Token == "" || g.Token == other.Token
}

// cluster is the id of the cluster that the node would found. It names the node,
// so that whoever promised to join knows whose word frees it.
func (g Greeting) cluster() string { return g.ID + "." + g.Incarnation }

// founder is the id of the node that would found the cluster; empty when it was
// founded otherwise.
func founder(cluster string) string {
	at := strings.LastIndexByte(cluster, '.')
	return cluster[:max(at, 0)]
}

// An Answer is what came of asking one address.
type Answer struct {
	From     string   // the address
	Greeting Greeting // of a node that has no cluster either
	Cluster  string   // of a node that has one
	Err      error    // of one that said neither
}

// existing is a cluster that there is already; empty for none.
func existing(answers []Answer) string {
	for _, a := range answers {
		if a.Err == nil && a.Cluster != "" {
			return a.Cluster
		}
	}
	return ""
}

// Gone says whether the cluster that a node is about to join is gone: all others
// answer, and none has one. Its founder lost its data directory before anybody
// had joined, and the node starts over.
func Gone(answers []Answer) bool {
	return existing(answers) == "" && !slices.ContainsFunc(answers, func(a Answer) bool { return a.Err != nil })
}

// company is who has no cluster, the asking node included, by their ids. Several
// addresses may lead to one node.
func company(self Greeting, answers []Answer) []Greeting {
	all := []Greeting{self}
	for _, a := range answers {
		if a.Err == nil && a.Cluster == "" && a.Greeting.cluster() != self.cluster() {
			all = append(all, a.Greeting)
		}
	}
	slices.SortFunc(all, func(a, b Greeting) int {
		return cmp.Or(strings.Compare(a.ID, b.ID), strings.Compare(a.Incarnation, b.Incarnation))
	})
	return slices.CompactFunc(all, func(a, b Greeting) bool { return a.cluster() == b.cluster() })
}

// disagreement is why the answers are not those of the set that self expects;
// empty when they are.
func disagreement(self Greeting, all []Greeting, answers []Answer) string {
	for _, a := range answers {
		if a.Err != nil {
			return fmt.Sprintf("waiting for the node at %s: %s", a.From, a.Err)
		}
	}
	for i, g := range all {
		if i > 0 && g.ID == all[i-1].ID {
			return fmt.Sprintf("two nodes have the id %s: give each its own -id", g.ID)
		}
		if g.Expect != self.Expect {
			return fmt.Sprintf("node %s has -bootstrap-expect=%d and this one %d: give all of them the same", g.ID, g.Expect, self.Expect)
		}
	}
	for _, g := range all {
		if !self.sameToken(g) {
			return fmt.Sprintf("node %s is to form another cluster: its token is %q and that of this node %q", g.ID, g.Token, self.Token)
		}
	}
	if len(all) < self.Expect {
		return fmt.Sprintf("-join leads to %d nodes, this one counted, and -bootstrap-expect is %d: name all of them", len(all), self.Expect)
	}
	return ""
}
