package sim

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/tick"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// cluster holds the machines of a run and the networks between them.
type cluster struct {
	config    Config
	net       *memtransport.Network
	web       *web
	elections *elections
	missed    missed
	proxyDown atomic.Bool // see restartProxy
	machines  []*machine
	running   sync.WaitGroup // background goroutines; stop waits for them

	mu     sync.Mutex
	rand   *rand.Rand
	start  time.Time
	events []string
	cuts   map[[2]string]bool
	losing *machine // the machine whose disk is lost or damaged
	over   bool     // the run has ended: start nothing new
	down   error    // the first node failure that no fault explains
	purged uint64   // the last acknowledged purge is at this index or later

	broken []check.Violation // what the probes of a run with Config.Slow have found
}

// historyRevisions is how many revisions the history keeps.
const historyRevisions = 1000

// maxEvents is the number of recent events that are kept.
const maxEvents = 20_000

// trace records an event.
func (c *cluster) trace(format string, a ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.events) == 2*maxEvents {
		c.events = slices.Delete(c.events, 0, maxEvents)
	}
	c.events = append(c.events, fmt.Sprintf("%12v ", time.Since(c.start))+fmt.Sprintf(format, a...))
}

// draw returns a random number below n.
func (c *cluster) draw(n int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rand.IntN(n)
}

// between returns a random duration.
func (c *cluster) between(low, high time.Duration) time.Duration {
	return low + time.Duration(c.draw(int(high-low)))
}

func newCluster(config Config) *cluster {
	c := &cluster{
		config: config, net: &memtransport.Network{Seed: config.Seed}, web: newWeb(), elections: newElections(),
		rand: rand.New(rand.NewPCG(config.Seed, 1)), start: time.Now(), cuts: make(map[[2]string]bool),
	}
	for i := range config.Nodes {
		m := &machine{
			sim: c, id: fmt.Sprintf("n%d", i), skew: 0.85 + 0.3*c.rand.Float64(),
			incarnation: uint64(i + 1), changing: newMutex(), mu: newMutex(),
		}
		m.host, m.join, m.elections = m.id, []string{allMachines}, c.elections
		m.place.Store(&place{number: i})
		m.snaps = c.newSnapshots(m)
		if config.ClockDrift && i == 0 {
			m.skew *= 5
		}
		m.disk.Store(newDisk(c.rand.IntN(2) == 0, config.DisksLie))
		c.machines = append(c.machines, m)
	}
	return c
}

func (c *cluster) endpoints() []string {
	var all []string
	for _, m := range c.machines {
		all = append(all, m.httpAddr())
	}
	return all
}

// client returns the HTTP transport for the named client.
func (c *cluster) client(name string) http.RoundTripper {
	t := &http.Transport{DialContext: c.web.dialer(name), MaxIdleConnsPerHost: 4, IdleConnTimeout: 20 * time.Second}
	if c.config.Connections {
		return t
	}
	return &directTransport{Transport: t, web: c.web, from: name, connected: make(map[string]*listener)}
}

// etcdClient returns the dial options for the named client of etcd's API.
func (c *cluster) etcdClient(name string) []grpc.DialOption {
	dial := c.web.dialer(name)
	return []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return dial(ctx, "tcp", addr) }),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 2 * time.Second}, MinConnectTimeout: 2 * time.Second}),
	}
}

// leader returns the process that claims leadership in the highest term, or nil.
func (c *cluster) leader() *process {
	var found *process
	for _, m := range c.machines {
		if p := m.process(); p != nil && p.node.Status().State == "leader" && (found == nil || p.node.Term() > found.node.Term()) {
			found = p
		}
	}
	return found
}

// bootstrap forms a cluster from the machines.
func (c *cluster) bootstrap(ctx context.Context) error {
	for i, m := range c.machines {
		if i > 0 {
			if err := c.admit(ctx, m); err != nil {
				return err
			}
		}
		if err := m.start(i == 0); err != nil {
			return fmt.Errorf("%s failed to start: %w", m.id, err)
		}
	}
	if err := c.awaitVoters(ctx); err != nil {
		return err
	}
	// Snapshots with thousands of responses and old versions would dominate the run time.
	remembered, kept := cmp.Or(c.config.Remembered, 300), uint64(historyRevisions)
	_, err := c.leader().node.Propose(ctx, command.Configure(&commandpb.Settings{IdempotencyRequests: &remembered, HistoryRevisions: &kept}))
	return err
}

// allVote reports whether all machines are voters, and describes their roles.
func (c *cluster) allVote() (all bool, roles string) {
	p := c.leader()
	if p == nil {
		return false, "no leader"
	}
	members, voters := p.node.Cluster().Members, 0
	for _, m := range members {
		roles += " " + m.ID + ":" + string(m.Role)
		if m.Role != node.RoleNonvoter {
			voters++
		}
	}
	return voters == len(c.machines) && len(members) == voters, roles
}

// awaitVoters waits until all machines are running voters that have caught up.
func (c *cluster) awaitVoters(ctx context.Context) error {
	for {
		all, state := c.allVote()
		for _, m := range c.machines {
			if p := m.process(); p == nil || !p.node.CaughtUp() {
				all = false
				state += ", " + m.id + " is behind"
			}
		}
		if all {
			return nil
		}
		if !tick.Sleep(ctx, 100*time.Millisecond) {
			return fmt.Errorf("not all nodes are responsive voters: %s", state)
		}
	}
}

// restartLater restarts the machine after a random delay, unless the run has ended.
func (c *cluster) restartLater(m *machine) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.over {
		return
	}
	wait := time.Duration(c.rand.IntN(int(5 * time.Second)))
	if c.rand.IntN(2) == 0 {
		wait /= 100 // before the other nodes notice
	}
	c.running.Go(func() {
		time.Sleep(wait)
		c.restart(m)
	})
}

func (c *cluster) isOver() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.over
}

// loses reports whether the machine is allowed to lose its disk.
func (c *cluster) loses(m *machine) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.losing == m
}

// reportDown records a node failure that no fault explains.
func (c *cluster) reportDown(m *machine, why error) {
	why = fmt.Errorf("%s is down without an injected fault: %w", m.id, why)
	c.trace("%v", why)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.down == nil {
		c.down = why
	}
}

// restart tries to start the machine until it runs or the run ends. A machine with a
// damaged disk gets an empty one and rejoins.
func (c *cluster) restart(m *machine) {
	for !c.isOver() {
		err := m.start(false)
		if err == nil {
			return
		}
		c.trace("%s failed to start: %v", m.id, err)
		switch damaged := strings.Contains(err.Error(), "is damaged"); {
		case damaged && c.loses(m):
			c.replace(m)
			return
		case damaged || strings.Contains(err.Error(), "had been acknowledged"):
			c.reportDown(m, err)
			return
		}
		time.Sleep(time.Second)
	}
}

// stop stops all machines and waits for all goroutines.
func (c *cluster) stop() {
	c.mu.Lock()
	c.over = true
	c.mu.Unlock()
	var stopping sync.WaitGroup
	for _, m := range c.machines {
		stopping.Go(m.stop)
	}
	stopping.Wait()
	c.running.Wait()
}
