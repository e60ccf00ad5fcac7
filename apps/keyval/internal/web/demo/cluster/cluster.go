package cluster

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/recording"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// Setup configures a cluster.
type Setup struct {
	Nodes int     // 3 or 5
	Scale float64 // how many times slower than in production: 1, 2, 4 or 8

	// NoEarlyElections makes followers wait for their election timeouts, as in plain Raft.
	NoEarlyElections bool
}

// Check returns an error if the setup is invalid.
func (s Setup) Check() error {
	if s.Nodes != 3 && s.Nodes != 5 {
		return fmt.Errorf("invalid number of nodes %d: use 3 or 5", s.Nodes)
	}
	if !slices.Contains(scales[:], s.Scale) {
		return fmt.Errorf("invalid scale %v: use 1, 2, 4 or 8", s.Scale)
	}
	return nil
}

// Errors returned by the methods that change a cluster.
var (
	ErrNoNode  = errors.New("no such node")
	ErrRunning = errors.New("the node is already running")
	ErrStopped = errors.New("the node is not running")
)

// Cluster is the nodes and the network between them. It is safe for concurrent use.
type Cluster struct {
	record   *recording.Recorder
	requests requests
	news     chan struct{} // signals that the nodes should be polled
	running  sync.WaitGroup
	stop     context.CancelFunc
	pollMu   sync.Mutex // held while recording the state of nodes

	// changing is held while starting or stopping nodes. It is a channel because time may pass
	// meanwhile, and testing/synctest does not treat waiting for a mutex as durably blocked.
	changing chan struct{}

	mu       sync.Mutex // guards the fields below; never held while time passes
	setup    Setup
	machines []*machine
	links    *links
}

// Open starts a new cluster that records its events in record.
func Open(s Setup, record *recording.Recorder) (*Cluster, error) {
	c := &Cluster{record: record, news: make(chan struct{}, 1), changing: make(chan struct{}, 1)}
	ctx, stop := context.WithCancel(context.Background())
	c.stop = stop
	if err := c.Restart(s); err != nil {
		c.Close()
		return nil, err
	}
	c.running.Go(func() { c.watch(ctx) })
	return c, nil
}

// Close stops all nodes, and waits for them.
func (c *Cluster) Close() {
	defer c.change()()
	c.stop()
	c.killAll()
	c.running.Wait()
}

// change takes the lock for starting and stopping nodes. Calling done records the caller's
// changes and releases the lock.
func (c *Cluster) change() (done func()) {
	c.changing <- struct{}{}
	return func() {
		c.poll()
		<-c.changing
	}
}

// Setup returns the cluster's configuration.
func (c *Cluster) Setup() Setup {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.setup
}

// Restart kills all nodes and starts a new cluster with empty disks.
func (c *Cluster) Restart(s Setup) error {
	if err := s.Check(); err != nil {
		return err
	}
	defer c.change()()
	c.killAll()
	var members raft.Configuration
	machines := make([]*machine, s.Nodes)
	for i := range machines {
		machines[i] = newMachine(c, fmt.Sprintf("n%d", i+1))
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(machines[i].id), Address: raft.ServerAddress(machines[i].id)})
	}
	return c.startAll(s, machines, members)
}

// Rescale kills all nodes and restarts them on their disks with a different timing.
func (c *Cluster) Rescale(scale float64) error {
	s := Setup{Nodes: c.Setup().Nodes, Scale: scale}
	if err := s.Check(); err != nil {
		return err
	}
	defer c.change()()
	c.killAll()
	s = c.Setup()
	s.Scale = scale
	return c.startAll(s, c.all(), raft.Configuration{})
}

func (c *Cluster) killAll() {
	if l := c.network(); l != nil {
		l.leave()
	}
	for _, m := range c.all() {
		_ = m.kill() // it may be down already
	}
}

// startAll starts machines on a new network. If members is not empty, it bootstraps them
// first.
func (c *Cluster) startAll(s Setup, machines []*machine, members raft.Configuration) error {
	p := pace(s.Scale)
	l := newLinks(c, p)
	setup := recording.Setup{Scale: s.Scale, Patience: milliseconds(p.electionTimeout()), Latency: milliseconds(p.of(latency))}
	for _, m := range machines {
		setup.Nodes = append(setup.Nodes, m.id)
	}
	c.pollMu.Lock() // or a node of the old cluster could be recorded after the new setup
	c.mu.Lock()
	c.setup, c.machines, c.links = s, machines, l
	c.mu.Unlock()
	c.record.Add(setup)
	c.pollMu.Unlock()
	for _, m := range machines {
		if len(members.Servers) > 0 {
			if err := m.bootstrap(members); err != nil {
				return err
			}
		} else {
			m.recordLog()
		}
		m.slowDown(false, p)
	}
	for _, m := range machines {
		if err := m.start(l); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) all() []*machine {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.machines // replaced, never changed
}

func (c *Cluster) machine(id string) (*machine, error) {
	for _, m := range c.all() {
		if m.id == id {
			return m, nil
		}
	}
	return nil, ErrNoNode
}

// network returns the current network.
func (c *Cluster) network() *links {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.links
}

// Kill kills a node. The others see its connections end. Its disk survives.
func (c *Cluster) Kill(id string) error {
	defer c.change()()
	m, err := c.machine(id)
	if err != nil {
		return err
	}
	return m.kill()
}

// Start starts a node on its disk.
func (c *Cluster) Start(id string) error {
	defer c.change()()
	m, err := c.machine(id)
	if err != nil {
		return err
	}
	return m.start(c.network())
}

// SlowDown makes the disk of a node slow, or fast again.
func (c *Cluster) SlowDown(id string, slow bool) error {
	defer c.change()()
	m, err := c.machine(id)
	if err != nil {
		return err
	}
	m.slowDown(slow, c.network().pace)
	return nil
}

// Heal undoes all faults: it restores the links and disks, and restarts stopped nodes.
func (c *Cluster) Heal() error {
	defer c.change()()
	l := c.network()
	l.heal()
	for _, m := range c.all() {
		m.slowDown(false, l.pace)
		if err := m.start(l); err != nil && !errors.Is(err, ErrRunning) {
			return err
		}
	}
	return nil
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// scales are the supported slowdown factors relative to production.
var scales = [...]float64{1, 2, 4, 8}

// DefaultScale is slow enough to follow by eye: an election takes a few seconds.
const DefaultScale = 4

// The timing at scale 1. The timeout is keyval's default. The latency is that between distant
// data centers, so that messages are visible.
const (
	electionTimeout = time.Second
	latency         = 60 * time.Millisecond
)

const (
	snapshotEvery = 24 // entries
	trailingLogs  = 8  // entries kept after a snapshot
)

// pace is the factor by which all of a cluster's timing is scaled.
type pace float64

func (p pace) of(d time.Duration) time.Duration { return time.Duration(float64(d) * float64(p)) }

func (p pace) electionTimeout() time.Duration { return p.of(electionTimeout) }

// slowWrite is the duration of a write on a slow disk.
func (p pace) slowWrite() time.Duration { return p.electionTimeout() / 2 }

func (p pace) link() memtransport.Link {
	return memtransport.Link{Latency: p.of(latency), Jitter: p.of(latency / 6)}
}

// timeoutOption returns the transport's timeout option. It allows for slow disks.
func (p pace) timeoutOption() string { return fmt.Sprintf("timeout=%v", p.electionTimeout()) }

func (p pace) timing() node.Timing {
	return node.Timing{
		HeartbeatTimeout: p.electionTimeout(), ElectionTimeout: p.electionTimeout(), CommitTimeout: p.electionTimeout() / 4,
		SnapshotInterval: p.electionTimeout(), SnapshotThreshold: snapshotEvery, TrailingLogs: trailingLogs,
		EntryCommands: 1, // so that each write has an entry of its own
	}
}

const (
	pollInterval = 20 * time.Millisecond
	keysShown    = 6
)

// pollSoon schedules a poll because something has happened.
func (c *Cluster) pollSoon() {
	select {
	case c.news <- struct{}{}:
	default:
	}
}

// watch polls the nodes until ctx ends.
func (c *Cluster) watch(ctx context.Context) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		c.poll()
		select {
		case <-c.news:
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// poll records the state of each node that has changed.
func (c *Cluster) poll() {
	c.pollMu.Lock()
	defer c.pollMu.Unlock()
	for _, m := range c.all() {
		now := m.state()
		if now.PreVote = inPreVote(m.shown, now); !reflect.DeepEqual(now, m.shown) {
			m.shown = now
			c.record.Add(now)
		}
	}
}

// inPreVote reports whether a node is a candidate that has not voted for itself since it became one. A
// former leader still has the vote with which it won.
func inPreVote(was, is recording.Node) bool {
	if is.Role != "candidate" {
		return false
	}
	oldVote := was.Term == is.Term && was.Vote == is.Vote && (was.Role != "candidate" || was.PreVote)
	return is.Vote != is.ID || oldVote
}

// heardLeader notes that a node has acknowledged a leader's request, or voted.
func (c *Cluster) heardLeader(id string) {
	if m, err := c.machine(id); err == nil {
		m.noteContact()
	}
}

// state returns the node's current state.
func (m *machine) state() recording.Node {
	m.mu.Lock()
	p, disk := m.running, m.disk
	n := recording.Node{ID: m.id, Up: p != nil, SlowDisk: m.slow, Heard: m.heard}
	m.mu.Unlock()
	if p == nil {
		n.Term = disk.term()
		return n
	}
	s := p.node.Status()
	n.Role, n.Term, n.Commit, n.Applied, n.Snapshot = s.State, s.Term, s.CommitIndex, s.AppliedIndex, p.snapshots.newest()
	if s.Leader != nil {
		n.Leader = s.Leader.ID
	}
	if term, candidate := disk.vote(); term == s.Term {
		n.Vote = candidate
	}
	page, err := p.node.State().List(fsm.Query{Limit: keysShown})
	if err == nil {
		for _, kv := range page.Items {
			n.Keys = append(n.Keys, recording.KeyValue{Key: shorten(kv.Key, maxKeyShown), Value: shorten(kv.Value.String(), maxValueShown)})
		}
	}
	return n
}
