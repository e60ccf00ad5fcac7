package httpapi

import (
	"context"
	"iter"

	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

// Node is what the handlers need from a [*node.Node], which documents the methods. Tests wrap it.
type Node interface {
	service.Node
	State() *fsm.State

	// Keys and leases.
	Get(key []byte) node.Read
	GetAt(key []byte, revision uint64) (node.Read, error)
	AllLeases() iter.Seq[node.Lease]
	Lease(id uint64) (l node.Lease, keys []string, err error)
	FindLease(id uint64) (l node.Lease, found bool)
	Propose(ctx context.Context, c *commandpb.Command) (fsm.Result, error)
	Congested() bool
	HeldByDisk() bool
	ReadIndex(ctx context.Context) (uint64, error)
	ReadIndexFor(ctx context.Context, follower string, term uint64) (uint64, error)

	// Backups, restores and archives.
	DiscardHeld(ctx context.Context) error
	Committed(ctx context.Context, index uint64, maxBytes int) (node.Committed, error)
	LogBase(ctx context.Context) (*fsm.Snapshot, error)

	// The cluster.
	Status() node.Status
	Checksums() map[uint64]uint64
	Ready() []node.Check
	Silent() []node.Silent
	EncryptionChanges() map[string]uint64
	Join(ctx context.Context, r node.JoinRequest) (node.JoinResult, error)
	Remove(ctx context.Context, id string, force bool) error
	SetDrained(ctx context.Context, id string, drained bool) error
	SetVoting(ctx context.Context, id string, votes bool) error
	MoveLeadership(ctx context.Context, id string) (leader string, err error)
}

var _ Node = (*node.Node)(nil)
