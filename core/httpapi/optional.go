package httpapi

import (
	"context"
	"iter"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/failover"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/opstream"
)

// optional holds the methods that *node.Node has beyond [Node]. Node cannot gain methods, because
// other programs implement it. A node may have any subset. The absence of a feature must never
// admit a client or make an answer wrong; each comment says what happens instead.
type optional struct {
	// These come from the node behind a wrapper that hides them. Rules and freshness are never nil.
	rules     interface{ Access() *access.Rules }
	freshness interface {
		CaughtUp() bool
		CheckAccessCurrent() error
	}
	encryption interface { // nil for a node that takes no encryption steps
		Encryption() fsm.Encryption
		EncryptionChanges() map[string]uint64
	}
	uploads interface { // nil for a node that reports no memory either
		Upload() fsm.Upload
		Footprint() uint64
	}
	// Without it, the quota limits every upload, and a held history counts against a restore.
	room interface {
		UploadLimit() uint64
		HeldBytes() uint64
		DiscardHeld(ctx context.Context) error
	}
	hidden compactions // nil for a node without the setting hide_compacted

	// Without these, the requests that need them are refused.
	newest interface {
		Newest(q fsm.Query, before uint64) (fsm.Page, error)
	}
	snapshots interface{ Snapshot() *fsm.Snapshot }
	history   historian
	usage     accountant
	log       logSource
	archives  archiveMonitor
	times     interface {
		SpanAt(t time.Time) (fsm.Span, error)
	}
	members interface {
		SetDrained(ctx context.Context, id string, drained bool) error
		SetVoting(ctx context.Context, id string, votes bool) error
	}
	leadership interface {
		MoveLeadership(ctx context.Context, id string) (leader string, err error)
	}

	// Without it, requests fail during an election instead of waiting.
	elections failover.Node
	// Without it, a transaction that only reads goes through the log.
	evaluator interface {
		Look(c *commandpb.Command) fsm.Result
	}
	// Without it, each linearizable read on a follower costs a round of heartbeats.
	readIndex interface {
		ReadIndexFor(ctx context.Context, follower string, term uint64) (uint64, error)
	}
	// Without it, a listing fails if its revision is compacted between two pages.
	revisions revisionKeeper
	// Without it, a batch of writes shares the fate of its busiest prefix under overload.
	queue interface{ Congested() bool }
	// Without it, a listing of leases copies them all, outside the memory limit.
	leases interface{ AllLeases() iter.Seq[node.Lease] }
	// Without it, no warning names the members that have long been silent.
	silence interface{ Silent() []node.Silent }
}

// optionalOf finds the optional methods of n. Source is the node that n wraps. It and checker may
// be nil.
func optionalOf(n Node, source *node.Node, checker *credentials.Checker) optional {
	o := optional{rules: noRules{}, freshness: noRules{}}
	_, hasRules := n.(interface{ Access() *access.Rules })
	if older, ok := n.(revisionFinder); ok {
		o.times = singleRevisions{older}
	}
	switch {
	case source != nil:
		o.rules, o.freshness, o.encryption, o.times, o.uploads = source, source, source, source, source
		o.hidden, o.room = source, source
	case !hasRules && checker != nil && checker.Rules != nil:
		rules := &checkerRules{node: n, checker: checker}
		o.rules, o.freshness = rules, rules
	}
	setIfImplemented(&o.rules, n)
	setIfImplemented(&o.freshness, n)
	setIfImplemented(&o.encryption, n)
	setIfImplemented(&o.uploads, n)
	setIfImplemented(&o.room, n)
	setIfImplemented(&o.hidden, n)
	setIfImplemented(&o.newest, n)
	setIfImplemented(&o.snapshots, n)
	setIfImplemented(&o.history, n)
	setIfImplemented(&o.times, n)
	setIfImplemented(&o.usage, n)
	setIfImplemented(&o.log, n)
	setIfImplemented(&o.archives, n)
	setIfImplemented(&o.queue, n)
	setIfImplemented(&o.members, n)
	setIfImplemented(&o.leadership, n)
	setIfImplemented(&o.evaluator, n)
	setIfImplemented(&o.readIndex, n)
	setIfImplemented(&o.revisions, n)
	setIfImplemented(&o.silence, n)
	setIfImplemented(&o.leases, n)
	setIfImplemented(&o.elections, n)
	return o
}

func setIfImplemented[T any](feature *T, n Node) {
	if t, ok := n.(T); ok {
		*feature = t
	}
}

type revisionFinder interface {
	RevisionAt(t time.Time) (uint64, error)
}

// singleRevisions resolves times for a node that predates SpanAt, and takes its word for them.
type singleRevisions struct{ revisionFinder }

func (s singleRevisions) SpanAt(t time.Time) (fsm.Span, error) {
	revision, err := s.RevisionAt(t)
	return fsm.Span{First: revision, Last: revision}, err
}

// checkerRules is the access control of a node whose rules only the checker knows.
type checkerRules struct {
	node     Node
	checker  *credentials.Checker
	caughtUp atomic.Bool // Status is too slow for each request
}

func (c *checkerRules) Access() *access.Rules { return c.checker.Rules() }

func (c *checkerRules) CaughtUp() bool {
	if !c.caughtUp.Load() && c.node.Status().CaughtUp {
		c.caughtUp.Store(true)
	}
	return c.caughtUp.Load()
}

func (c *checkerRules) CheckAccessCurrent() error {
	if !c.CaughtUp() {
		return node.ErrNotCaughtUp
	}
	return nil
}

// noRules is the access control of a node that has none.
type noRules struct{}

func (noRules) Access() *access.Rules     { return &access.Rules{} }
func (noRules) CaughtUp() bool            { return true }
func (noRules) CheckAccessCurrent() error { return nil }

// Package opstream finds these by type assertion, so a changed signature would disable a check.
var _ interface {
	opstream.Users
	opstream.Senders
	opstream.Revocable
	opstream.Quota
} = operations{}
