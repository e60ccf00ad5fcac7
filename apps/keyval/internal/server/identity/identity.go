package identity

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/bootstrap"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/ports"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/rejoin"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/rafttransport"
)

// Self holds who the node is, and its state from earlier runs.
type Self struct {
	NodeID, ClusterID string
	Incarnation       uint64
	Dir               *datadir.Dir // nil for an in-memory node
	Store             logstore.Store
	Snapshots         raft.SnapshotStore
	Stateful          bool // has Raft state from an earlier run
	Volatile          bool // has a custom log store that keeps nothing
	Founding          bool // is founding a new cluster
	Joining           bool // is joining an existing cluster
}

// ForPorts returns what package ports needs to know of id.
func (id *Self) ForPorts() ports.Identity {
	p := ports.Identity{
		Cluster: id.ClusterID, ID: id.NodeID, Incarnation: id.Incarnation,
		Stateful: id.Stateful, Founding: id.Founding, Joining: id.Joining, Store: id.Store, Snapshots: id.Snapshots,
	}
	if id.Dir != nil {
		p.Dir, p.Member = id.Dir.Path(), id.Dir.Marker().Member
	}
	return p
}

// Seeds say where a node without data looks for its cluster.
type Seeds struct {
	Join  []string // base URLs of nodes to join through, such as http://localhost:11000
	Peers []string // Raft addresses of such nodes, used to look up their HTTP addresses

	// BootstrapExpect is the number of nodes that form a new cluster together, or 0 if this node is
	// not started that way.
	BootstrapExpect int
}

// Config is what a [Manager] needs to know of the node's flags.
type Config struct {
	*Seeds // the manager changes them when it learns of the node's cluster

	Dir           string // as the operator has named it
	ID, DefaultID string // the id that was given, if any, and that of a node without one
	DefaultName   bool   // ID is only etcd's default
	Link          rejoin.Link
	HTTPBind      string        // the node's -haddr
	Record        rejoin.Record // as found at the start

	// Bootstrap has the token and, if the node Converts etcd's data, what describes that data.
	Bootstrap bootstrap.Config

	Converts, EtcdFlags, Nonvoter, ForceNewCluster, NewHTTPPort, BuiltinTransport bool

	ListenTime      time.Duration // how long to wait for a claim before founding a cluster; 0 for not at all
	ElectionTimeout time.Duration
	Logger          *slog.Logger
}

// Host is the program that runs the node.
type Host interface {
	JoinAddrs() []string      // the seeds without this node's own addresses, as [membership.Client] takes them
	Record() node.JoinRequest // what the node would say of itself now
	Wait(reason string)       // publishes why the node does not serve yet
	Form(n *bootstrap.Node)   // passes the greetings of other nodes to n
	Probe(id string)          // calls a member through Raft's transport, in the background
	CheckFiles() error        // fails if the log store's files have vanished
	Vanished(status string)   // publishes that, and ends the other writes to the directory
	CloseStore()
	Fail(err error) // stops the node

	Listen(id string) (rafttransport.Transport, error) // opens a transport that belongs to no cluster
	ListenForPeers() error                             // makes Seeds.Peers reachable

	IsSecured() bool // the node uses, or is about to use, the cluster's own CA
	Invited() bool   // this and the following are as in [ports.Security]
	URL() string
	SetJoinAddrs(addrs []string)
	EnsureCertificate(ctx context.Context, id ports.Identity) error
}

// Node is the part of a [node.Node] that a [Manager] uses.
type Node interface {
	State() *fsm.State
	Access() *access.Rules
	Cluster() node.Cluster
	Leader() (node.Peer, bool)
	CaughtUp() bool
	Recorded() bool
	Removed() <-chan struct{}
	Halt(reason error)
	Halted() error
	NoteLeader()
}

// A Manager decides whether a node may serve, and as which member. It lasts for one start of the node.
type Manager struct {
	self  *Self
	cfg   Config
	host  Host
	peers *membership.Client
	log   *slog.Logger
	node  Node // nil until UseNode

	claim atomic.Pointer[claim] // the latest
	trial *trial                // nil unless the cluster is on trial
	dir   dirWatch
}

// New returns a manager that completes self, which the caller first fills from the data directory.
func New(self *Self, c Config, h Host, peers *membership.Client) *Manager {
	return &Manager{self: self, cfg: c, host: h, peers: peers, log: c.Logger}
}

// UseNode gives the manager the node, once that is open.
func (m *Manager) UseNode(n Node) { m.node = n }

// Start calls start with each background task. The result ends with ctx, or when the node may no longer act
// as a member.
func (m *Manager) Start(ctx context.Context, start func(func())) context.Context {
	asMember, leave := context.WithCancel(ctx)
	m.watchDir(ctx, start, leave)
	start(func() { m.keepRecord(asMember) })
	start(func() { m.watchClaims(asMember) })
	start(func() { m.callVoters(asMember) })
	return asMember
}

// Await polls until cond holds, and reports whether it does. It gives up when ctx is done or this
// node is removed.
func (m *Manager) Await(ctx context.Context, cond func() bool) bool {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		if cond() {
			return true
		}
		select {
		case <-tick.C:
		case <-m.node.Removed():
			return false
		case <-ctx.Done():
			return false
		}
	}
}
