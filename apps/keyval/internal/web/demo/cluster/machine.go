package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/recording"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/storage/faulty"
)

const clusterID = "demo"

// machine hosts a node and outlives its processes. Starting or killing a process requires
// Cluster.changing.
type machine struct {
	cluster *Cluster
	id      string
	saved   node.MemorySnapshots
	faults  faulty.Script // of the disk

	mu      sync.Mutex // never held while time passes
	disk    *disk      // the current process's, or what the last one left
	slow    bool
	heard   float64  // when it last heard from a leader
	running *process // nil while the node is down

	shown recording.Node // the state last recorded; guarded by Cluster.pollMu
}

// process is one run of a node.
type process struct {
	id        string
	node      *node.Node
	disk      *disk
	snapshots *snapshots
	closer    interface{ Close() error }
	ctx       context.Context // ends with the process
	cancel    context.CancelFunc
}

func newMachine(c *Cluster, id string) *machine {
	m := &machine{cluster: c, id: id}
	m.disk = newDisk(func(l recording.Log) {
		l.Node = id
		c.record.Add(l)
		c.pollSoon()
	})
	return m
}

// bootstrap writes the initial membership to an empty disk, so that all nodes start alike and
// none as the leader.
func (m *machine) bootstrap(members raft.Configuration) error {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(m.id)
	if err := raft.BootstrapCluster(c, m.disk, m.disk, &m.saved, nil, members); err != nil {
		return fmt.Errorf("bootstrap the cluster on %s: %w", m.id, err)
	}
	if m.cluster.Setup().NoEarlyElections {
		return nil
	}
	// Early elections need the current format, so the leader must know that all members support it.
	var data []byte
	for _, s := range members.Servers {
		var err error
		record := &pb.Member{Id: string(s.ID), CommandVersion: command.Version, LogStore: "memory", Transport: "memory"}
		if data, err = command.Append(data, command.SetMember(record)); err != nil {
			return err
		}
	}
	return m.disk.StoreLog(&raft.Log{Index: 2, Term: 1, Type: raft.LogCommand, Data: data})
}

// recordLog records the whole log.
func (m *machine) recordLog() {
	m.mu.Lock()
	defer m.mu.Unlock()
	logs, err := entriesOf(m.disk)
	if err != nil || len(logs) == 0 {
		return
	}
	all := recording.Log{Node: m.id, First: logs[0].Index}
	for _, l := range logs {
		all.Entries = append(all.Entries, describe(l))
	}
	m.cluster.record.Add(all)
}

// start starts a process on the network l.
func (m *machine) start(l *links) error {
	if m.process() != nil {
		return ErrRunning
	}
	wire, err := l.net.Open(rafttransport.Config{ID: m.id, Bind: m.id, ClusterID: clusterID, Arg: l.pace.timeoutOption()})
	if err != nil {
		return err
	}
	p := &process{id: m.id, disk: m.disk, snapshots: &snapshots{MemorySnapshots: &m.saved}, closer: wire}
	p.node, err = node.Open(node.Config{
		ID: m.id, RaftAddr: m.id, ClusterID: clusterID, LogStoreName: "memory", TransportName: "memory",
		Store: faulty.Wrap(p.disk, &m.faults), Snapshots: p.snapshots, Transport: wire, Timing: l.pace.timing(),
		NoEarlyElections: m.cluster.Setup().NoEarlyElections,
	})
	if err != nil {
		return errors.Join(err, wire.Close())
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running, m.heard = p, m.cluster.record.Now()
	return nil
}

// kill stops the process as a crash would. Its goroutines wind down in the background,
// unobserved.
func (m *machine) kill() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.running
	if p == nil {
		return ErrStopped
	}
	left, err := p.disk.kill()
	if err != nil {
		return fmt.Errorf("keep the disk of %s: %w", m.id, err)
	}
	m.running, m.disk = nil, left
	p.snapshots.killed.Store(true)
	p.cancel()
	_ = p.closer.Close() // there is no caller to report to
	m.cluster.running.Go(func() { _ = p.node.Close() })
	return nil
}

// process returns the running process, or nil.
func (m *machine) process() *process {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.running
}

func (m *machine) slowDown(slow bool, p pace) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.slow = slow
	m.faults.Clear()
	if slow {
		m.faults.Inject(faulty.Fault{On: faulty.Writes, Delay: p.slowWrite()})
	}
}

// noteContact records that the node heard from a leader or voted, which resets its election
// timer.
func (m *machine) noteContact() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.heard = m.cluster.record.Now()
}
