package main

import (
	"context"
	"slices"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/load"
)

// A Peer is a store that is measured.
type Peer struct {
	Name string
	// Start starts a cluster of that many nodes, which may keep their data in dir, and
	// returns when it takes writes.
	Start func(ctx context.Context, dir string, nodes int) (Cluster, error)
	// Lacks are the operations that it does not have, or does as another peer.
	Lacks []string
}

func (p Peer) without(ops ...string) Peer {
	p.Lacks = append(p.Lacks, ops...)
	return p
}

// has says whether c is measured.
func (p Peer) has(c Case) bool { return !slices.Contains(p.Lacks, c.Op) }

// Cluster is a store that runs.
type Cluster interface {
	// Connect returns that many clients.
	Connect(clients int, u Use) ([]load.Conn, error)
	// Pair returns a client of the leader and one of a follower.
	Pair(ctx context.Context) (Pair, error)
	// CPU is the processor time that the servers have used.
	CPU() time.Duration
	// KillLeader ends the leader as a crash would.
	KillLeader(ctx context.Context) error
	Close() error
}

// Use is what clients are for.
type Use struct {
	Reads    Level
	Failover bool // the leader will be killed under them
}

// Level is what a read promises.
type Level string

// What both keyval and its peers have.
const (
	Stale        Level = "stale"        // a past state, from any node
	Linearizable Level = "linearizable" // all that was acknowledged before
)

// Programs are the files that peers are started from.
type Programs struct{ Keyval, Etcd string }

// table has all peers. The first is what the others are compared with.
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
