//go:build linux && long

package operator

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/client"
)

// memoryLimit is that of each node, in MiB.
const memoryLimit = 48

// stores are the log stores. Each cluster has a node on each.
var stores = []string{"wal", "bolt", "pebble"}

// cluster is a set of machines, and the model of what they hold. It outlives the loss of its data.
type cluster struct {
	*round
	model
	access
	name   string
	nodes  []*node
	writer *writer // nil while the clients are paused
}

// node is a machine. It starts with the same flags, as under a service manager, unless it has moved.
type node struct {
	*fleet.Node // its process is nil if the operator has stopped it
	store       string
	// setAside has the folders that keyval rejoin has named, and the writes that only they hold.
	setAside map[string][]string
}

func (r *round) newCluster(name string, size int) *cluster {
	c := &cluster{round: r, name: name, model: newModel(), announced: map[string]bool{}}
	first := r.rand.IntN(len(stores))
	for i := range size {
		n := &node{Node: harness.NewNode(r.t, r.dir, fmt.Sprint(name, i)), store: stores[(first+i)%len(stores)], setAside: map[string][]string{}}
		n.HTTPS = r.secured
		c.nodes = append(c.nodes, n)
	}
	if r.secured {
		secret, err := exec.CommandContext(r.t.Context(), r.program, "token", "new").Output()
		r.must(err)
		c.secret = strings.TrimSpace(string(secret))
	}
	return c
}

func (c *cluster) close() {
	c.pause()
	c.kill(c.nodes...)
}

// other returns the round's other cluster.
func (c *cluster) other() *cluster { return c.clusters[1-slices.Index(c.clusters[:], c)] }

// split returns a random node, and the others.
func (c *cluster) split() (one *node, rest []*node) {
	i := c.rand.IntN(len(c.nodes))
	return c.nodes[i], slices.Delete(slices.Clone(c.nodes), i, i+1)
}

func (c *cluster) endpoints() []string { return asFleet(c.nodes).Endpoints() }

func asFleet(nodes []*node) *fleet.Cluster {
	c := new(fleet.Cluster)
	for _, n := range nodes {
		c.Nodes = append(c.Nodes, n.Node)
	}
	return c
}

// connect returns a new client, which knows nothing of the cluster's past. The caller closes it.
func (c *cluster) connect() *client.Client {
	kv, err := client.New(c.endpoints(), client.Options{Timeout: time.Minute, Token: c.token})
	c.must(err)
	return kv
}

// start starts those of the nodes that the operator has stopped.
func (c *cluster) start(nodes ...*node) {
	for _, n := range nodes {
		if n.Process == nil {
			c.launch(n, c)
		}
	}
}

// launch starts a node whose -join names the nodes of a cluster.
func (c *cluster) launch(n *node, join *cluster) {
	c.record("%s starts", n.ID)
	env := append(slices.Clone(c.env), fmt.Sprintf("GOMEMLIMIT=%dMiB", memoryLimit), fmt.Sprint("KEYVAL_SECURE=", c.secured), "KEYVAL_JOIN_TOKEN="+c.secret)
	n.Process = c.spawn(n.Log(), env, n.Args(append(asFleet(join.nodes).BootstrapFlags(),
		"-log-store", n.store,
		"-initial-quota=4GiB", // only the memory is to limit a restore
		// Short intervals, so that elections are quick, and nodes also start from snapshots.
		"-heartbeat-timeout=500ms", "-election-timeout=500ms",
		"-snapshot-interval=2s", "-snapshot-threshold=200", "-trailing-logs=100",
		"-stall-timeout="+patience.String(), // a stall only means a busy machine
	)...)...).Process
}

// output returns what the node has printed since it was started.
func (n *node) output() string {
	if n.Process == nil {
		return ""
	}
	return n.Output()
}

func (n *node) exited() bool { return !n.Running() }

// lastWords waits for the node to exit by itself, and returns its last lines.
func (c *cluster) lastWords(n *node) string {
	c.await(n.ID+" to exit", func() error {
		if !n.exited() {
			return errors.New("it runs")
		}
		return nil
	})
	lines := strings.SplitAfter(n.output(), "\n")
	n.Process = nil
	words := strings.Join(lines[max(0, len(lines)-20):], "")
	c.record("%s has exited:\n%s", n.ID, words)
	return words
}

func (c *cluster) kill(nodes ...*node) { c.end("is killed", (*fleet.Process).Kill, nodes) }

func (c *cluster) stop(nodes ...*node) {
	c.end("is stopped", func(p *fleet.Process) { p.Stop(patience) }, nodes)
}

func (c *cluster) end(how string, end func(*fleet.Process), nodes []*node) {
	var ending sync.WaitGroup
	for _, n := range nodes {
		if p := n.Process; p != nil {
			c.record("%s %s", n.ID, how)
			ending.Go(func() { end(p) })
		}
		n.Process = nil
	}
	ending.Wait()
}

// wipe destroys the nodes' disks.
func (c *cluster) wipe(nodes ...*node) {
	c.kill(nodes...)
	for _, n := range nodes {
		c.record("%s loses its disk", n.ID)
		c.must(os.RemoveAll(n.Dir))
		clear(n.setAside)
	}
}

// bringUp starts the nodes, and waits until they are voters of one cluster and have caught up. If a
// node exits, the operator does what it says, and starts it again.
func (c *cluster) bringUp(nodes ...*node) {
	c.start(nodes...)
	advised := map[*node]bool{}
	c.await("the nodes to serve", func() error {
		for _, n := range nodes {
			if !n.exited() {
				continue
			}
			words := c.lastWords(n)
			if advised[n] {
				c.fail("%s exited again after the operator followed its advice: %s", n.ID, words)
			}
			advised[n] = true
			line := advice("rejoin", words)
			if line == "" {
				c.fail("%s exited without a command that brings it back: %s", n.ID, words)
			}
			c.rejoin(n, line)
			c.start(n)
		}
		return c.serving(nodes)
	})
}

// serving returns an error unless the nodes are voters of one cluster, and have caught up.
func (c *cluster) serving(nodes []*node) error {
	for _, n := range nodes { // this is much cheaper than a request
		if !strings.Contains(n.output(), " serves http") {
			return fmt.Errorf("%s has not said that it serves", n.ID)
		}
	}
	if err := c.readRootToken(); err != nil {
		return err
	}
	for _, n := range nodes {
		n.Access.Token = c.token
	}
	return asFleet(nodes).Ready(c.t.Context())
}
