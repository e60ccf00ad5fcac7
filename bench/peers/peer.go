package main

import (
	"context"
	"slices"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/load"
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
	// Connect returns the given number of clients.
	Connect(clients int, u Use) ([]load.Conn, error)
	// Pair returns a client of the leader and one of a follower.
	Pair(ctx context.Context) (Pair, error)
	// CPU returns the CPU time that the servers have used.
	CPU() time.Duration
	// KillLeader kills the leader, as a crash would.
	KillLeader(ctx context.Context) error
	Close() error
}

// Use describes how clients will be used.
type Use struct {
	Reads    Level
	Failover bool // the leader will be killed during the run
}

// Level is a read consistency level.
type Level string

// The levels that both keyval and its peers support.
const (
	Stale        Level = "stale"        // a past state, from any node
	Linearizable Level = "linearizable" // every write acknowledged before the read
)

// Programs holds the paths of the peers' executables.
type Programs struct{ Keyval, Etcd string }

// table returns all peers. The first is the baseline for the others.
func table(p Programs) []Peer {
	return []Peer{
		etcd("etcd", p.Etcd, true),
		etcd("etcd-apart", p.Etcd, false).without(append(shownOps(), toolOps()...)...),
		keyval("keyval", p.Keyval, false, "-log-store=wal").without(toolOps()...),
		keyval("keyval-unshared", p.Keyval, false, "-log-store=bolt", "-entry-commands=1").without(append(shownOps(), toolOps()...)...),
		keyval("keyval-go-client", p.Keyval, true, "-log-store=wal").without(append(shownOps(), toolOps()...)...),
		byEtcdAPI("keyval-etcd-api", p.Keyval, true, "-log-store=wal"),
		nothing().without(toolOps()...),
		nothingByEtcdAPI(),
	}
}
