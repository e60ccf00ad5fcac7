package node

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Commit is one log entry that was proposed here, applied and answered. All its commands took
// as long.
type Commit struct {
	Commands int
	// Gathered is how long the first command waited until the entry was given to Raft;
	// Replicated is until a quorum had it on disk; Applied is until it was applied, the
	// entries before it included.
	Gathered, Replicated, Applied time.Duration
	// Followers is the part of Replicated until enough other members had it, and Disk how much
	// longer this node's own disk took, to which it is written meanwhile.
	Followers, Disk time.Duration
}

// commits tells how long entries took. It belongs to the goroutine of the state machine.
type commits struct {
	observe  func(Commit)                    // nil for nobody
	proposed func(context.Context, Proposal) // nil for nobody; called by who proposes
	quorum   time.Time                       // when enough members had the entries that are being applied
	at       time.Time                       // when this node's disk had them, too: they were committed
}

// noteQuorum is called before it is waited for that this node has on its disk what others have.
func (b *batcher) noteQuorum() {
	if b.commits.observe != nil {
		b.commits.quorum = time.Now()
	}
}

// noteCommitted is called before entries are applied that were committed together.
func (b *batcher) noteCommitted() {
	if b.commits.observe != nil || b.commits.proposed != nil {
		b.commits.at = time.Now()
	}
}

// tellCommit is called once an entry is applied and answered.
func (b *batcher) tellCommit(e *entry) {
	if c := &b.commits; c.observe != nil {
		c.observe(Commit{
			Commands: e.commands, Gathered: e.sent.Sub(e.begun),
			Replicated: c.at.Sub(e.sent), Applied: time.Since(c.at),
			Followers: c.quorum.Sub(e.sent), Disk: c.at.Sub(c.quorum),
		})
	}
}

// Proposal is what became of commands that were proposed here together. What others proposed
// at about the same time has the same log entry, and so the same times but for Began.
type Proposal struct {
	Began     time.Time // when they were proposed
	Sent      time.Time // when their entry was given to Raft
	Committed time.Time // when a quorum had it on disk
	Ended     time.Time // when it was applied, or nobody waited any longer

	// Of the entry. An index of 0 is not known, as where Raft refused the entry.
	Index    uint64
	Commands int
	Bytes    int

	Err error // why they were not applied, as far as is known; nil if they were
}

// beginProposal is when commands are proposed, if somebody wants to know.
func (c *commits) beginProposal() (began time.Time) {
	if c.proposed != nil {
		began = time.Now()
	}
	return began
}

// tellProposal is called once commands are answered that are in e, or given up for a reason.
func (b *batcher) tellProposal(ctx context.Context, began time.Time, e *entry, givenUp error) {
	if b.commits.proposed == nil {
		return
	}
	b.mu.Lock()
	p := Proposal{
		Began: began, Sent: e.sent, Committed: e.committed, Ended: time.Now(),
		Index: e.index, Commands: e.commands, Bytes: len(e.data), Err: givenUp,
	}
	if givenUp == nil {
		p.Err = e.err
	}
	b.mu.Unlock()
	b.commits.proposed(ctx, p)
}

// tellStored tells of what a member has acknowledged to this leader.
func (n *Node) tellStored(id raft.ServerID, args *raft.AppendEntriesRequest) {
	if told := n.cfg.OnStored; told != nil && len(args.Entries) > 0 {
		told(string(id), args.Entries[len(args.Entries)-1].Index)
	}
}

// toldPipeline has the node hear of answers before Raft does.
type toldPipeline struct {
	raft.AppendPipeline
	answers chan raft.AppendFuture
	close   func() error
}

// tellStoredOf tells of what a member acknowledges on p, if somebody wants to know.
func (n *Node) tellStoredOf(id raft.ServerID, p raft.AppendPipeline) raft.AppendPipeline {
	if n.cfg.OnStored == nil {
		return p
	}
	closed := make(chan struct{})
	t := &toldPipeline{AppendPipeline: p, answers: make(chan raft.AppendFuture)}
	t.close = sync.OnceValue(func() error {
		close(closed)
		return p.Close()
	})
	go func() {
		for {
			select {
			case f, open := <-p.Consumer():
				if !open { // as some transports have it once they are closed
					return
				}
				if f.Error() == nil && f.Response().Success {
					n.tellStored(id, f.Request())
				}
				select {
				case t.answers <- f:
				case <-closed:
					return
				}
			case <-closed:
				return
			}
		}
	}()
	return t
}

// Consumer implements raft.AppendPipeline.
func (t *toldPipeline) Consumer() <-chan raft.AppendFuture { return t.answers }

// Close implements raft.AppendPipeline.
func (t *toldPipeline) Close() error { return t.close() }

// storedHere tells of what this node's own disk has. Nil tells nobody.
func (n *Node) storedHere() func(index uint64) {
	if n.cfg.OnStored == nil {
		return nil
	}
	return func(index uint64) { n.cfg.OnStored(n.cfg.ID, index) }
}
