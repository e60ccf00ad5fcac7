package httpapi

import (
	"context"
	"iter"
	"time"

	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

// Node is what the handlers need from a [*node.Node], which documents the methods. It grows with the
// API, so a wrapper must embed the node.
type Node interface {
	service.Node

	// Keys and leases.
	Get(key []byte) node.Read
	GetAt(key []byte, revision uint64) (node.Read, error)
	List(q fsm.Query) (fsm.Page, error)
	Count(r fsm.Range, revision uint64) (keys, at uint64, err error)
	Newest(q fsm.Query, before uint64) (fsm.Page, error)
	KeepRevision(revision uint64) (uint64, error)
	ReleaseRevision(revision uint64)
	AllLeases() iter.Seq[node.Lease]
	Lease(id uint64) (l node.Lease, keys []string, err error)
	Look(c *commandpb.Command) fsm.Result
	Propose(ctx context.Context, c *commandpb.Command) (fsm.Result, error)
	Congested() bool
	ReadIndex(ctx context.Context) (uint64, error)
	ReadIndexFor(ctx context.Context, follower string, term uint64) (uint64, error)

	// The history.
	Oldest() uint64
	HiddenBefore() uint64
	Time() time.Time
	SpanAt(t time.Time) (fsm.Span, error)
	Changes(q fsm.ChangeQuery) fsm.ChangePage
	Diff(q fsm.DiffQuery) (fsm.DiffPage, error)
	DryRun(c *commandpb.Command) fsm.Result

	// Settings and quotas.
	Settings() *commandpb.Settings
	Usage(q fsm.UsageQuery) fsm.UsageReport
	Quotas() ([]fsm.Quota, []fsm.Usage)
	Reserve() fsm.Reserve

	// Backups, restores and archives.
	Snapshot() *fsm.Snapshot
	Upload() fsm.Upload
	UploadLimit() uint64
	QuotaChosen() bool
	Footprint() uint64
	HeldBytes() uint64
	DiscardHeld(ctx context.Context) error
	Committed(ctx context.Context, index uint64, maxBytes int) (node.Committed, error)
	LogBase(ctx context.Context) (*fsm.Snapshot, error)
	Archives() []*commandpb.Archive

	// The cluster.
	Status() node.Status
	Checksums() map[uint64]uint64
	Ready() []node.Check
	Silent() []node.Silent
	Encryption() fsm.Encryption
	EncryptionChanges() map[string]uint64
	Join(ctx context.Context, r node.JoinRequest) (node.JoinResult, error)
	Remove(ctx context.Context, id string, force bool) error
	SetDrained(ctx context.Context, id string, drained bool) error
	SetVoting(ctx context.Context, id string, votes bool) error
	MoveLeadership(ctx context.Context, id string) (leader string, err error)
}

var _ Node = (*node.Node)(nil)
