//go:build linux

package process

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/robustness/check"
)

// patience bounds every wait for a node. Nothing comes near it unless it hangs, or the
// machine is stopped.
const patience = 5 * time.Minute

const pollInterval = 50 * time.Millisecond

// Cluster is the nodes of a run.
type Cluster struct {
	opts    Options
	host    string // a loopback address of its own
	flags   []string
	nodes   []*node
	network *Network // between the nodes, or
	router  *router  // if not nil
	secured credentials
	client  *client.Client
	start   time.Time
	running sync.WaitGroup
	history *check.History  // what clients see
	givenUp <-chan struct{} // closed when nobody wants the run any more

	lacks map[need]error // why faults cannot be made
	crowd int            // how many untrusted clients can come at once

	links sync.Mutex // held by the fault that has the network
	disks sync.Mutex // held by the fault that destroys what a node wrote

	mu     sync.Mutex
	faults []Fault
	broken []string
}

// fail notes that something happened which must not.
func (c *Cluster) fail(format string, a ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.broken = append(c.broken, fmt.Sprintf("%v: ", c.now().Round(time.Millisecond))+fmt.Sprintf(format, a...))
}

func (c *Cluster) now() time.Duration { return time.Since(c.start) }

// startCluster starts the nodes and waits until all are voters.
func startCluster(ctx context.Context, o Options) (*Cluster, error) {
	if o.Strangers == nil {
		o.Strangers = new(sync.Mutex)
	}
	c := &Cluster{opts: o, start: time.Now(), givenUp: ctx.Done()}
	c.network = newNetwork(c.whose)
	err := c.prepare()
	if err == nil {
		err = c.startNodes(ctx)
	}
	if err != nil {
		c.kill()
		return nil, errors.Join(err, c.release(true))
	}
	return c, nil
}

func (c *Cluster) prepare() error {
	c.look()
	if len(c.possible()) == 0 {
		return fmt.Errorf("this cluster cannot have the fault %q: %q", c.opts.Only, c.leftOut())
	}
	if err := c.takeHost(); err != nil {
		return err
	}
	c.flags = []string{
		"-transport", c.opts.Transport,
		// Quick, so that a run has many elections, and snapshots that are installed.
		"-heartbeat-timeout=500ms", "-election-timeout=500ms",
		"-snapshot-interval=2s", "-snapshot-threshold=200", "-trailing-logs=100",
		// What hangs is a busy machine, unless a fault says otherwise.
		"-stall-timeout=30s",
	}
	if c.opts.Transport == "tls" {
		if err := c.makeCertificates(); err != nil {
			return err
		}
	}
	c.secured.join = filepath.Join(c.opts.Dir, "join.token")
	for i := range c.opts.Nodes {
		n := &node{c: c, number: i, id: fmt.Sprint("node", i), generations: 1, http: c.address(httpPort, i)}
		n.home = filepath.Join(c.opts.Dir, n.id)
		c.nodes = append(c.nodes, n)
	}
	for _, n := range c.nodes { // from now on somebody may knock
		if err := errors.Join(os.MkdirAll(n.home, 0o700), c.openDoors(n)); err != nil {
			return err
		}
		if c.lacks[disks] == nil {
			var err error
			if n.disk, err = newDisk(n.home); err != nil {
				return err
			}
		}
	}
	return c.connect()
}

func (c *Cluster) makeCertificates() error {
	dir := filepath.Join(c.opts.Dir, "certificates")
	var hosts []string
	for i := range c.opts.Nodes {
		hosts = append(hosts, c.hostOf(i))
	}
	hosts = slices.Compact(hosts)
	for _, args := range [][]string{{"cert", "init", dir}, {"cert", "issue", "-host", strings.Join(hosts, ","), dir}} {
		if out, err := exec.Command(c.opts.Binary, args...).CombinedOutput(); err != nil {
			return fmt.Errorf("keyval %s: %w: %s", strings.Join(args, " "), err, out)
		}
	}
	own := filepath.Join(dir, hosts[0])
	c.flags = append(c.flags, "-raft-ca="+filepath.Join(dir, "ca.crt"), "-raft-cert="+own+".crt", "-raft-key="+own+".key")
	return nil
}

func (c *Cluster) startNodes(ctx context.Context) error {
	for _, n := range c.nodes {
		if err := n.start(); err != nil {
			return err
		}
		if n.number == 0 && c.opts.Secured {
			if err := c.logIn(ctx, n); err != nil {
				return err
			}
		}
		if n.number == 0 { // the others join it
			if err := c.awaitVoter(ctx, n); err != nil {
				return err
			}
		}
	}
	for _, n := range c.nodes {
		if err := c.awaitVoter(ctx, n); err != nil {
			return err
		}
	}
	return nil
}

var errEnded = errors.New("the process has ended")

// awaitVoter waits until the leader counts the node's vote and the node has caught
// up with it.
func (c *Cluster) awaitVoter(ctx context.Context, n *node) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		err := c.isVoter(ctx, n)
		if err == nil {
			return nil
		}
		select {
		case <-n.exited:
			return fmt.Errorf("%s: %w: %s", n.id, errEnded, n.lastWords())
		case <-c.givenUp:
			return errors.New("the run was given up")
		case <-ctx.Done():
			return fmt.Errorf("%s does not come to vote: %w; it says: %s", n.id, err, n.lastWords())
		case <-time.After(pollInterval):
		}
	}
}

func (c *Cluster) isVoter(ctx context.Context, n *node) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	status, err := c.client.Status(ctx, n.url())
	if err != nil {
		return err
	}
	if !status.CaughtUp || status.Leader == nil {
		return errors.New("it has not caught up")
	}
	members, err := c.client.Members(ctx)
	if err != nil {
		return err
	}
	for _, m := range members.Members {
		if m.ID == n.id && (m.Role == "voter" || m.Role == "leader") {
			return nil
		}
	}
	return errors.New("it is no voter")
}

// whose says which node has the other end of a connection.
func (c *Cluster) whose(conn *net.TCPConn) string {
	socket, err := otherEnd(conn)
	c.must(err)
	for _, n := range c.nodes {
		if n.owns(socket) {
			return n.id
		}
	}
	return ""
}

// release gives back the nodes' disks, and keeps what they have if that is wanted.
func (c *Cluster) release(keep bool) error {
	var errs []error
	for _, n := range c.nodes {
		if n.disk == nil {
			continue
		}
		if keep {
			errs = append(errs, os.CopyFS(filepath.Join(n.home, "data"), os.DirFS(n.data())))
		}
		errs = append(errs, n.disk.remove())
		n.disk = nil
	}
	return errors.Join(errs...)
}

// kill ends all nodes.
func (c *Cluster) kill() {
	for _, n := range c.nodes {
		if n.process != nil {
			_ = stop(syscall.SIGKILL, n) // nothing survives it
		}
	}
	c.running.Wait()
	c.network.Close()
	if c.router != nil {
		c.router.close()
	}
	if c.client != nil {
		c.client.Close()
	}
}

// The ports of a node are these and its number. A run has addresses of its own, so
// nobody else takes them while a node is down.
const (
	httpPort = 11000
	raftPort = 12000
	// doors is how far above a node's port the [Network] has it for other nodes.
	doors = 2000
)

// takeHost finds a loopback address that no other run has. Behind a router, nodes have
// their own.
func (c *Cluster) takeHost() (err error) {
	if c.router != nil {
		return nil
	}
	for range 20 {
		c.host = fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
		var l net.Listener
		if l, err = net.Listen("tcp", c.address(httpPort, 0)); err == nil {
			return l.Close()
		}
	}
	return err
}

// hostOf is where a node listens.
func (c *Cluster) hostOf(number int) string {
	if c.router != nil {
		return c.router.host(number)
	}
	return c.host
}

// address is where a node listens, and clients reach it.
func (c *Cluster) address(port, number int) string {
	return net.JoinHostPort(c.hostOf(number), fmt.Sprint(port+number))
}

// door is where other nodes reach it.
func (c *Cluster) door(port, number int) string {
	if c.router == nil {
		port += doors
	}
	return c.address(port, number)
}

func (c *Cluster) openDoors(n *node) (err error) {
	if c.router != nil {
		return nil
	}
	for _, port := range []int{httpPort, raftPort} {
		err = errors.Join(err, c.network.Door(c.door(port, n.number), n.id, c.address(port, n.number)))
	}
	return err
}

// dialer connects clients to nodes.
func (c *Cluster) dialer() *net.Dialer {
	d := &net.Dialer{Timeout: 2 * time.Second}
	if c.router != nil {
		d.Control = c.router.inside.control
	}
	return d
}
