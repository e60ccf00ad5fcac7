package node

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// Commit describes a log entry that was proposed on this node, applied and answered. The timings
// apply to all its commands.
type Commit struct {
	Commands int
	Writes   int // the commands that write keys: puts, deletes, transactions and reverts
	// Gathered is how long the first command waited before the entry was handed to Raft. Replicated
	// is the time from then until a quorum had it on disk. Applied is the time from then until it
	// was applied, including the entries before it.
	Gathered, Replicated, Applied time.Duration
	// Followers is the part of Replicated until enough other members had the entry. Disk is how
	// much longer this node's own, concurrent disk write took.
	Followers, Disk time.Duration
}

// commits measures the latency of entries. The state machine's goroutine owns it.
type commits struct {
	observe  func(Commit)                    // may be nil
	proposed func(context.Context, Proposal) // may be nil; called on the proposer's goroutine
	quorum   time.Time                       // when enough members had the entries that are being applied
	at       time.Time                       // when this node's disk had them, too: they were committed
}

// noteQuorum is called when enough other members have the entries, before the wait for this node's
// own disk.
func (b *batcher) noteQuorum() {
	if b.commits.observe != nil {
		b.commits.quorum = time.Now()
	}
}

// noteCommitted is called before a batch of committed entries is applied.
func (b *batcher) noteCommitted() {
	if b.commits.observe != nil || b.commits.proposed != nil {
		b.commits.at = time.Now()
	}
}

// reportCommit is called once an entry is applied and answered.
func (b *batcher) reportCommit(e *entry) {
	if c := &b.commits; c.observe != nil {
		c.observe(Commit{
			Commands: e.commands, Writes: e.writes, Gathered: e.sent.Sub(e.begun),
			Replicated: c.at.Sub(e.sent), Applied: time.Since(c.at),
			Followers: c.quorum.Sub(e.sent), Disk: c.at.Sub(c.quorum),
		})
	}
}

// Proposal describes the outcome of commands that were proposed together on this node. Proposals
// that share a log entry have the same times, except for Began.
type Proposal struct {
	Began     time.Time // when they were proposed
	Sent      time.Time // when their entry was given to Raft
	Committed time.Time // when a quorum had it on disk
	Ended     time.Time // when it was applied, or the proposer gave up

	// These describe the entry. Index is 0 if it is unknown, for example if Raft rejected the
	// entry.
	Index    uint64
	Commands int
	Bytes    int

	Err error // why they were not applied, as far as is known; nil if they were
}

// beginProposal returns the current time if proposals are observed, and otherwise the zero time.
func (c *commits) beginProposal() (began time.Time) {
	if c.proposed != nil {
		began = time.Now()
	}
	return began
}

// reportProposal is called when commands in e are answered, or when their proposer gives up.
func (b *batcher) reportProposal(ctx context.Context, began time.Time, e *entry, err error) {
	if b.commits.proposed == nil {
		return
	}
	b.mu.Lock()
	p := Proposal{
		Began: began, Sent: e.sent, Committed: e.committed, Ended: time.Now(),
		Index: e.index, Commands: e.commands, Bytes: len(e.data), Err: err,
	}
	b.mu.Unlock()
	b.commits.proposed(ctx, p)
}

// reportStored passes a member's acknowledgement to Config.OnStored.
func (n *Node) reportStored(id raft.ServerID, args *raft.AppendEntriesRequest) {
	if onStored := n.cfg.OnStored; onStored != nil && len(args.Entries) > 0 {
		onStored(string(id), args.Entries[len(args.Entries)-1].Index)
	}
}

// localStoredHook returns a function that reports this node's own disk writes to Config.OnStored,
// or nil if that is not set.
func (n *Node) localStoredHook() func(index uint64) {
	if n.cfg.OnStored == nil {
		return nil
	}
	return func(index uint64) { n.cfg.OnStored(n.cfg.ID, index) }
}
