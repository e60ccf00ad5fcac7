//go:build linux

package process

import (
	"cmp"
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

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
	"github.com/forkbikash/keyval/client"
)

// nodeTimeout bounds every wait for a node. It is reached only if a node hangs or the
// machine is suspended.
const nodeTimeout = 5 * time.Minute

const pollInterval = 50 * time.Millisecond

// Cluster holds the nodes of a run.
type Cluster struct {
	opts     Options
	host     string // a loopback address used only by this run
	flags    []string
	nodes    []*node
	network  *Network // connects the nodes, unless router is set
	router   *router  // connects the nodes if they have namespaces
	secured  credentials
	client   *client.Client
	start    time.Time
	running  sync.WaitGroup
	history  *check.History  // what clients see
	canceled <-chan struct{} // closed when the run is canceled

	lacks        map[need]error // why each unmet need is unavailable
	maxUntrusted int            // maximum number of concurrent untrusted clients

	links sync.Mutex // held by the fault that controls the network
	disks sync.Mutex // held by the fault that destroys a node's data

	mu     sync.Mutex
	faults []Fault
	broken []string
}

// fail records a violation.
func (c *Cluster) fail(format string, a ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.broken = append(c.broken, fmt.Sprintf("%v: ", c.now().Round(time.Millisecond))+fmt.Sprintf(format, a...))
}

func (c *Cluster) now() time.Duration { return time.Since(c.start) }

// startCluster starts the nodes and waits until all are voters.
func startCluster(ctx context.Context, o Options) (*Cluster, error) {
	o.UntrustedLock = cmp.Or(o.UntrustedLock, new(sync.Mutex))
	c := &Cluster{opts: o, start: time.Now(), canceled: ctx.Done()}
	c.network = NewNetwork(c.must)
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
	c.probe()
	if len(c.possible()) == 0 {
		return fmt.Errorf("this cluster cannot have the fault %q: %q", c.opts.Only, c.leftOut())
	}
	if err := c.takeHost(); err != nil {
		return err
	}
	c.flags = []string{
		"-transport", c.opts.Transport,
		// Short intervals, so that a run has many elections and snapshot installs.
		"-heartbeat-timeout=500ms", "-election-timeout=500ms",
		"-snapshot-interval=2s", "-snapshot-threshold=200", "-trailing-logs=100",
		// Long, since a stall only means a busy machine unless a fault caused it.
		"-stall-timeout=30s",
	}
	if c.opts.Transport == "tls" {
		if err := c.makeCertificates(); err != nil {
			return err
		}
	}
	c.secured.join = filepath.Join(c.opts.Dir, "join.token")
	for i := range c.opts.Nodes {
		n := &node{c: c, number: i, generations: 1}
		n.ID, n.HTTPS = fmt.Sprint("node", i), c.opts.Secured
		n.HTTP, n.AdvertisedHTTP = c.address(httpPort, i), c.advertised(httpPort, i)
		n.Raft, n.AdvertisedRaft = c.address(raftPort, i), c.advertised(raftPort, i)
		n.home = filepath.Join(c.opts.Dir, n.ID)
		n.Dir = filepath.Join(n.home, "data")
		c.nodes = append(c.nodes, n)
	}
	for _, n := range c.nodes {
		if err := os.MkdirAll(n.home, 0o700); err != nil {
			return err
		}
		if c.router == nil {
			if err := c.network.Add(&n.Node); err != nil {
				return err
			}
		}
		if c.lacks[disks] == nil {
			var err error
			if n.disk, err = newDisk(n.home); err != nil {
				return err
			}
			n.Dir = filepath.Join(n.disk.at, "data")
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

var errEnded = errors.New("process exited")

// awaitVoter waits until the node is a voter and ready, as an operator must before giving up another
// node's disk.
func (c *Cluster) awaitVoter(ctx context.Context, n *node) error {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	for {
		err := isVoter(ctx, n)
		if err == nil {
			return nil
		}
		select {
		case <-n.Current().Exited:
			return fmt.Errorf("%s: %w: %s", n.ID, errEnded, n.Current().LastWords())
		case <-c.canceled:
			return errors.New("run aborted")
		case <-ctx.Done():
			return fmt.Errorf("%s did not become a ready voter: %w; output: %s", n.ID, err, n.Current().LastWords())
		case <-time.After(pollInterval):
		}
	}
}

func isVoter(ctx context.Context, n *node) error {
	if err := n.Ready(ctx); err != nil {
		return err
	}
	return n.KnowsVoters(ctx, &n.Node)
}

// release removes the nodes' disks. If keep is true, it first copies their data.
func (c *Cluster) release(keep bool) error {
	var errs []error
	for _, n := range c.nodes {
		if n.disk == nil {
			continue
		}
		if keep {
			errs = append(errs, os.CopyFS(filepath.Join(n.home, "data"), os.DirFS(n.Dir)))
		}
		errs = append(errs, n.disk.remove())
		n.disk = nil
	}
	return errors.Join(errs...)
}

// kill kills all nodes.
func (c *Cluster) kill() {
	for _, n := range c.nodes {
		if n.Current() != nil {
			_ = stop(syscall.SIGKILL, n) // SIGKILL always works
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

// A node's ports are these base ports plus its number. Each run has its own addresses, so
// no other run can take a port while a node is down.
const (
	httpPort = 11000
	raftPort = 12000
	// proxyOffset is the distance from a node's port to its proxy port in the [Network].
	proxyOffset = 2000
)

// takeHost finds a loopback address that no other run uses. Behind a router, each node has
// its own address.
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

// hostOf returns the host on which a node listens.
func (c *Cluster) hostOf(number int) string {
	if c.router != nil {
		return c.router.host(number)
	}
	return c.host
}

// address returns the address on which a node listens and clients reach it.
func (c *Cluster) address(port, number int) string {
	return net.JoinHostPort(c.hostOf(number), fmt.Sprint(port+number))
}

// advertised returns the address at which other nodes reach a node.
func (c *Cluster) advertised(port, number int) string {
	if c.router == nil {
		port += proxyOffset
	}
	return c.address(port, number)
}

// dialer connects clients to nodes.
func (c *Cluster) dialer() *net.Dialer {
	d := &net.Dialer{Timeout: 2 * time.Second}
	if c.router != nil {
		d.Control = c.router.inside.control
	}
	return d
}
