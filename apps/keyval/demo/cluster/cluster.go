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

	"github.com/forkbikash/keyval/apps/keyval/demo/recording"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/transport/memtransport"
)

// Setup is what a cluster runs with.
type Setup struct {
	Nodes int     // 3 or 5
	Scale float64 // how many times slower than in production: 1, 2, 4 or 8
}

// Check says what is wrong with a setup.
func (s Setup) Check() error {
	if s.Nodes != 3 && s.Nodes != 5 {
		return fmt.Errorf("a cluster of %d nodes: take 3 or 5", s.Nodes)
	}
	if !slices.Contains(scales[:], s.Scale) {
		return fmt.Errorf("%v times slower: take 1, 2, 4 or 8", s.Scale)
	}
	return nil
}

// Errors of those who change a cluster.
var (
	ErrNoNode  = errors.New("there is no such node")
	ErrRuns    = errors.New("the node runs already")
	ErrStopped = errors.New("the node does not run")
)

// Cluster is all nodes, and what connects them. Its methods may be called from any goroutine.
type Cluster struct {
	record   *recording.Recorder
	requests requests
	news     chan struct{} // has one when the nodes should be looked at
	running  sync.WaitGroup
	stop     context.CancelFunc
	looking  sync.Mutex // held by whoever tells of the nodes

	// changing is held by whoever starts or stops nodes. It is a channel, since time may pass
	// meanwhile, and testing/synctest does not know a mutex for waiting.
	changing chan struct{}

	mu       sync.Mutex // of the rest; never held while time passes
	setup    Setup
	machines []*machine
	links    *links
}

// Open starts the nodes of a new cluster. What happens there goes to record.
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

// change waits until nobody else starts or stops nodes. What its caller does until done shows in the
// recording by then.
func (c *Cluster) change() (done func()) {
	c.changing <- struct{}{}
	return func() {
		c.look()
		<-c.changing
	}
}

// Setup is what the cluster runs with.
func (c *Cluster) Setup() Setup {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.setup
}

// Restart ends all nodes at once, and begins another cluster with empty disks.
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

// Rescale ends all nodes at once, and starts them on their disks with other times.
func (c *Cluster) Rescale(scale float64) error {
	s := Setup{Nodes: c.Setup().Nodes, Scale: scale}
	if err := s.Check(); err != nil {
		return err
	}
	defer c.change()()
	c.killAll()
	s.Nodes = c.Setup().Nodes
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

// startAll starts machines on a network of their own. Those that are new are told the members.
func (c *Cluster) startAll(s Setup, machines []*machine, members raft.Configuration) error {
	p := pace(s.Scale)
	l := newLinks(c, p)
	told := recording.Setup{Scale: s.Scale, Patience: milliseconds(p.patience()), Latency: milliseconds(p.of(latency))}
	for _, m := range machines {
		told.Nodes = append(told.Nodes, m.id)
	}
	c.looking.Lock() // or a node of the old cluster could be recorded after the new setup
	c.mu.Lock()
	c.setup, c.machines, c.links = s, machines, l
	c.mu.Unlock()
	c.record.Add(told)
	c.looking.Unlock()
	for _, m := range machines {
		if len(members.Servers) > 0 {
			if err := m.found(members); err != nil {
				return err
			}
		} else {
			m.tellLog()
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

// network is what connects the nodes now.
func (c *Cluster) network() *links {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.links
}

// Kill ends a node without a word to the others. What its disk has stays.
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

// Mend takes back all that was done to the links, the disks and the nodes.
func (c *Cluster) Mend() error {
	defer c.change()()
	l := c.network()
	l.heal()
	for _, m := range c.all() {
		m.slowDown(false, l.pace)
		if err := m.start(l); err != nil && !errors.Is(err, ErrRuns) {
			return err
		}
	}
	return nil
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// Scales are how many times slower than in production a cluster can run.
var scales = [...]float64{1, 2, 4, 8}

// DefaultScale lets eyes follow: an election takes some seconds.
const DefaultScale = 4

// The times of a cluster at scale 1. The timeout is keyval's default, and the latency that of a
// long way between two data centres, so that messages can be seen.
const (
	patience = time.Second
	latency  = 60 * time.Millisecond
)

const (
	snapshotEvery = 24 // entries
	keptBehind    = 8  // entries behind a snapshot
)

// pace is the timing of a cluster: all of it is scaled together.
type pace float64

func (p pace) of(d time.Duration) time.Duration { return time.Duration(float64(d) * float64(p)) }

func (p pace) patience() time.Duration { return p.of(patience) }

// slowWrite is what a write takes on a slow disk.
func (p pace) slowWrite() time.Duration { return p.patience() / 2 }

func (p pace) link() memtransport.Link {
	return memtransport.Link{Latency: p.of(latency), Jitter: p.of(latency / 6)}
}

// answerWithin is the option of the transport: requests wait for slow disks, too.
func (p pace) answerWithin() string { return fmt.Sprintf("timeout=%v", p.patience()) }

func (p pace) timing() node.Timing {
	return node.Timing{
		HeartbeatTimeout: p.patience(), ElectionTimeout: p.patience(), CommitTimeout: p.patience() / 4,
		SnapshotInterval: p.patience(), SnapshotThreshold: snapshotEvery, TrailingLogs: keptBehind,
		EntryCommands: 1, // so that each write has an entry of its own
	}
}

const (
	lookEvery = 20 * time.Millisecond
	keysShown = 6
)

// lookSoon has the nodes looked at: something has happened.
func (c *Cluster) lookSoon() {
	select {
	case c.news <- struct{}{}:
	default:
	}
}

// watch looks at the nodes until ctx ends.
func (c *Cluster) watch(ctx context.Context) {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for {
		c.look()
		select {
		case <-c.news:
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// look tells of each node what has changed.
func (c *Cluster) look() {
	c.looking.Lock()
	defer c.looking.Unlock()
	for _, m := range c.all() {
		if now := m.see(); !reflect.DeepEqual(now, m.shown) {
			m.shown = now
			c.record.Add(now)
		}
	}
}

// heardLeader notes that a node has acknowledged a leader's request, or voted.
func (c *Cluster) heardLeader(id string) {
	if m, err := c.machine(id); err == nil {
		m.hear()
	}
}

// see is the node as it is now.
func (m *machine) see() recording.Node {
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
	page, err := p.node.List(fsm.Query{Limit: keysShown})
	if err == nil {
		for _, kv := range page.Items {
			n.Keys = append(n.Keys, recording.KeyValue{Key: shorten(kv.Key, mostKeyShown), Value: shorten(string(kv.Value), mostValueShown)})
		}
	}
	return n
}
