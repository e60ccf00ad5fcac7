package main

import (
	"context"
	"slices"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/load"
)

// A Peer is a store to be measured.
type Peer struct {
	Name string
	// Start starts a cluster with the given number of nodes, which may keep their data in
	// dir. It returns when the cluster accepts writes.
	Start func(ctx context.Context, dir string, nodes int) (Cluster, error)
	// Lacks lists the operations that the peer does not support, or for which it would
	// duplicate another peer.
	Lacks []string
}

func (p Peer) without(ops ...string) Peer {
	p.Lacks = append(p.Lacks, ops...)
	return p
}

// has reports whether c is measured for this peer.
func (p Peer) has(c Case) bool { return !slices.Contains(p.Lacks, c.Op) }

// Cluster is a running store.
type Cluster interface {
	// Connect returns the given number of clients, whose reads are linearizable.
	Connect(clients int, u Use) ([]load.Conn, error)
	// CPU returns the CPU time that the servers have used.
	CPU() time.Duration
	// KillLeader kills the leader, as a crash would.
	KillLeader(ctx context.Context) error
	Close() error
}

// Use describes how clients will be used.
type Use struct {
	Failover bool // the leader will be killed during the run
}

// Programs holds the paths of the peers' executables.
type Programs struct{ Keyval, Etcd, Etcdctl, NATS string }

// table returns all peers.
func table(p Programs) []Peer {
	return []Peer{
		etcd("etcd", p.Etcd),
		keyval("keyval", p.Keyval, false).without(toolOps()...),
		keyval("keyval-go-client", p.Keyval, true).without(toolOps()...),
		byEtcdAPI("keyval-etcd-api", p.Keyval).without(write, read, leaderKilled),
		natsKV("nats", p.NATS).without(read, leaderKilled).without(toolOps()...),
	}
}
