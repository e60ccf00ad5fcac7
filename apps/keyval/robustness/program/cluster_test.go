package program_test

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/client/api"
)

// fast are timeouts for tests that wait for one to pass: they freeze a leader, lose the quorum, restart
// all nodes or replace a member. They are longer with the race detector, under which an election might
// not finish before the next one starts.
var fast = func() []string {
	if harness.Race {
		return harness.Timeouts(time.Second)
	}
	return harness.Timeouts(300 * time.Millisecond)
}()

// A cluster has what the nodes of one test share. They are killed when it ends.
type cluster struct {
	t         *testing.T // a subtest may replace it for a time
	owner     *testing.T // whose end frees the processes and addresses
	dir, logs string
	store     string
	timeouts  []string               // nil for the program's own defaults
	flags     []string               // flags for every node
	program   string                 // what the nodes run; empty for the binary under test
	line      func(n *node) []string // builds the command line, for nodes that do not use keyval's flags
	nodes     []*node
	http      *http.Client
}

// A node is a [fleet.Node] whose command line a test can change between starts.
type node struct {
	*fleet.Node
	c        *cluster
	program  string   // empty for the binary under test
	flags    []string // flags for this node only, without -join
	env      []string // more environment variables
	unnamed  bool     // start without -id
	*process          // the Node's process, with its output
	earlier  []*process
}

// newCluster returns a cluster without nodes.
func newCluster(t *testing.T, store string, flags ...string) *cluster {
	// The directories are created first, so that they are removed after the processes have exited.
	c := &cluster{t: t, owner: t, dir: t.TempDir(), logs: harness.Dir(t), store: store, timeouts: harness.Timeouts(harness.ElectionTimeout), flags: flags}
	c.http = &http.Client{
		Transport:     &http.Transport{MaxIdleConnsPerHost: 64},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Timeout:       patience,
	}
	t.Cleanup(c.http.CloseIdleConnections)
	return c
}

// startCluster starts a cluster of n voters, and waits until all are ready.
func startCluster(t *testing.T, store string, n int, flags ...string) *cluster {
	t.Helper()
	c := newCluster(t, store, flags...)
	c.found()
	for range n - 1 {
		c.join(c.nodes[0])
	}
	for _, n := range c.nodes {
		n.awaitReady()
	}
	return c
}

// processes returns all processes that the node has started, oldest first.
func (n *node) processes() []*process {
	if n.process == nil {
		return n.earlier
	}
	return append(slices.Clone(n.earlier), n.process)
}

// node adds a node without starting it.
func (c *cluster) node(flags ...string) *node {
	c.t.Helper()
	id := fmt.Sprintf("node%d", len(c.nodes))
	home := filepath.Join(c.dir, "home-of-"+id)
	if err := os.Mkdir(home, 0o700); err != nil {
		c.t.Fatal(err)
	}
	member := harness.NewNode(c.owner, home, id)
	member.Dir = filepath.Join(home, "data")
	n := c.outsider(member, flags...)
	c.nodes = append(c.nodes, n)
	return n
}

// outsider returns a node that shares the cluster's flags and HTTP client, but is not among its nodes.
func (c *cluster) outsider(n *fleet.Node, flags ...string) *node {
	n.Access.Transport, n.Access.Timeout = currentTransport{c.http}, patience
	return &node{Node: n, c: c, flags: flags}
}

// currentTransport uses a client's transport, which tests replace to add certificates or a token.
type currentTransport struct{ client *http.Client }

func (c currentTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	return c.client.Transport.RoundTrip(r)
}

// fleet returns the cluster's nodes.
func (c *cluster) fleet() *fleet.Cluster {
	all := new(fleet.Cluster)
	for _, n := range c.nodes {
		all.Nodes = append(all.Nodes, n.Node)
	}
	return all
}

// found starts a node that bootstraps a new cluster.
func (c *cluster) found(flags ...string) *node {
	c.t.Helper()
	n := c.node(flags...)
	n.start()
	return n
}

// join starts a node that joins through via.
func (c *cluster) join(via *node, flags ...string) *node {
	c.t.Helper()
	n := c.node(flags...)
	n.start("-join", via.HTTP)
	return n
}

// args returns the node's command line.
func (n *node) args(extra ...string) []string {
	if n.c.line != nil {
		return append(n.c.line(n), extra...)
	}
	var store []string
	if n.c.store != "" {
		store = []string{"-log-store=" + n.c.store}
	}
	args := n.Args(slices.Concat(store, n.c.timeouts, n.c.flags, n.flags, extra)...)
	if n.unnamed {
		id := slices.Index(args, "-id")
		args = slices.Delete(args, id, id+2)
	}
	return harness.Override(args)
}

// start runs the node and waits until it serves.
func (n *node) start(extra ...string) {
	n.c.t.Helper()
	if err := n.tryStart(extra...); err != nil {
		n.c.t.Fatalf("start %s: %v", n.ID, err)
	}
}

func (n *node) tryStart(extra ...string) error {
	const tries = 20
	for try := 1; ; try++ {
		if err := n.launch(extra...); err != nil {
			return err
		}
		err := n.awaitServing(n.c.t)
		// Another test may be probing whether the port is free.
		if err == nil || try == tries || !strings.Contains(err.Error(), "address already in use") {
			return err
		}
		time.Sleep(pollInterval)
	}
}

// launch starts the node without waiting for it to serve.
func (n *node) launch(extra ...string) error {
	home := filepath.Dir(n.Dir)
	cmd := newCommand(cmp.Or(n.program, n.c.program, binary), home, append([]string{"HOME=" + home, "TMPDIR=" + home}, n.env...), n.args(extra...)...)
	p, err := harness.Launch(n.c.owner, filepath.Join(n.c.logs, n.ID+".log"), cmd)
	if err == nil {
		n.adopt(&process{p})
	}
	return err
}

// adopt makes p the node's process.
func (n *node) adopt(p *process) {
	n.earlier = n.processes()
	n.process, n.Node.Process = p, p.Process.Process
}

// startAll starts nodes at the same time.
func (c *cluster) startAll(nodes ...*node) {
	c.t.Helper()
	errs := make([]error, len(nodes))
	var starting sync.WaitGroup
	for i, n := range nodes {
		starting.Go(func() { errs[i] = n.tryStart() })
	}
	starting.Wait()
	if err := errors.Join(errs...); err != nil {
		c.t.Fatal(err)
	}
}

// kill9 kills the nodes simultaneously, and waits until they have exited.
func kill9(nodes ...*node) {
	for _, n := range nodes {
		n.Crash()
	}
	for _, n := range nodes {
		<-n.Exited
	}
}

// term sends SIGTERM and returns the exit code.
func (n *node) term() int {
	n.c.t.Helper()
	n.Signal(n.c.t, syscall.SIGTERM)
	return n.Code(n.c.t)
}

// running returns the nodes whose processes are running.
func (c *cluster) running() []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool {
		return n.process == nil || !n.process.Running()
	})
}

// eachRunning calls do for each running node, and returns the first error. That error is never final: a
// removed node may exit in the meantime, and is then skipped on the next call.
func (c *cluster) eachRunning(do func(n *node) error) error {
	for _, n := range c.running() {
		if err := do(n); err != nil {
			return errors.New(err.Error())
		}
	}
	return nil
}

// others returns nodes, except for those in not.
func others(nodes []*node, not ...*node) []*node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return slices.Contains(not, n) })
}

// leader waits until all running nodes agree on a leader, and returns it.
func (c *cluster) leader() *node {
	c.t.Helper()
	var leader int
	await(c.t, "a leader that all nodes agree on", func() (err error) {
		if len(c.running()) == 0 {
			return harness.Final(errors.New("no node is running"))
		}
		leader, err = c.fleet().FindLeader(c.t.Context())
		return err
	})
	return c.nodes[leader]
}

// makeLeader transfers the leadership to want, and waits until all nodes know it.
func (c *cluster) makeLeader(want *node) {
	c.t.Helper()
	await(c.t, want.ID+" to lead", func() error {
		leader := c.leader()
		if leader == want {
			return nil
		}
		a, err := want.do(http.MethodPost, "/leader", fmt.Sprintf(`{"id":%q}`, want.ID))
		return cmp.Or(err, fmt.Errorf("%s leads, and the answer to the transfer is %v", leader.ID, a))
	})
}

// follower returns a running node that is not the leader.
func (c *cluster) follower() *node {
	c.t.Helper()
	return others(c.running(), c.leader())[0]
}

// members waits until every running node lists exactly nodes, each with its
// addresses and a settled role, and returns the leader's list.
func (c *cluster) members(nodes ...*node) api.Cluster {
	c.t.Helper()
	var last api.Cluster
	await(c.t, "the members", func() error {
		return c.eachRunning(func(asked *node) error {
			got, err := asked.cluster()
			if err != nil {
				return err
			}
			if err := checkMembers(got, nodes); err != nil {
				return fmt.Errorf("according to %s: %w", asked.ID, err)
			}
			last = got
			return nil
		})
	})
	return last
}

func checkMembers(got api.Cluster, nodes []*node) error {
	var have, want []string
	for _, m := range got.Members {
		role := m.Role
		if m.ID == got.Leader && role == "leader" {
			role = "voter"
		}
		have = append(have, fmt.Sprint(m.ID, " ", role, " ", m.RaftAddr, " ", m.HTTPAddr))
	}
	for _, n := range nodes {
		want = append(want, fmt.Sprint(n.ID, " voter ", n.Raft, " ", n.HTTP))
	}
	slices.Sort(have)
	slices.Sort(want)
	if !slices.Equal(have, want) {
		return fmt.Errorf("the members are %q, want %q", have, want)
	}
	if got.Leader == "" {
		return errors.New("there is no leader")
	}
	return nil
}

func (n *node) wipe() {
	n.c.t.Helper()
	if err := os.RemoveAll(n.Dir); err != nil {
		n.c.t.Fatal(err)
	}
}

var errNoContact = errors.New("a member's last contact is unknown")

// begin starts the nodes without waiting for them.
func (c *cluster) begin(nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		if err := n.launch(); err != nil {
			c.t.Fatal(err)
		}
	}
}

// oneCluster waits until the nodes are all members of the same cluster.
func (c *cluster) oneCluster() (id string) {
	c.t.Helper()
	for _, n := range c.nodes {
		err := n.awaitServing(n.c.t)
		if err != nil && strings.Contains(err.Error(), "address already in use") { // as in tryStart
			err = n.tryStart()
		}
		if err != nil {
			c.t.Fatalf("%s: %v", n.ID, err)
		}
		n.awaitReady()
	}
	return c.members(c.nodes...).ClusterID
}
