package service

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// Proposal is a command for the log. It has either Command or Build.
type Proposal struct {
	Command *commandpb.Command
	// Build returns the command once the caller is known. It can hash passwords and generate secrets.
	Build func(ctx context.Context) (*commandpb.Command, error)
	// Check refuses a command that would be expensive to refuse when it is applied. It may be nil.
	Check func(c *commandpb.Command) error
	// As is the acting user; nil means the caller.
	As *access.User
}

// Proposer is the node as an API sees it, which may be through a wrapper.
type Proposer interface {
	Propose(ctx context.Context, c *commandpb.Command) (fsm.Result, error)
}

// Propose proposes p on behalf of the caller, and returns once it is applied. The state machine checks
// the user's permissions. Every client's write passes through here or through [Service.ProposeAll].
func (c *Caller) Propose(ctx context.Context, to Proposer, p Proposal) (r fsm.Result, err error) {
	if p.As == nil {
		if p.As, err = c.User(ctx); err != nil {
			return r, err
		}
	}
	if p.Build != nil {
		if p.Command, err = p.Build(ctx); err != nil {
			return r, err
		}
	}
	command.As(p.Command, p.As.ID())
	if p.Check != nil {
		if err := p.Check(p.Command); err != nil {
			return r, err
		}
	}
	return to.Propose(ctx, p.Command)
}

// ProposeAll proposes a batch of commands, each with the user that [Caller.BatchUser] has returned.
func (s *Service) ProposeAll(ctx context.Context, commands []*commandpb.Command) ([]fsm.Result, error) {
	return s.cfg.Node.ProposeAll(ctx, commands)
}

// ReadBarrier waits until this node's state satisfies o. Check permissions afterwards, so that the
// rules are as recent as the data.
func (s *Service) ReadBarrier(ctx context.Context, o node.ReadOptions) (age time.Duration, err error) {
	if s.cfg.TraceWait != nil {
		if end := s.cfg.TraceWait(ctx, o); end != nil {
			defer func() { end(err) }()
		}
	}
	return s.cfg.Link.ReadBarrier(ctx, o)
}

const (
	// Uses of tokens are recorded in batches.
	useDelay      = time.Second
	useRetry      = 10 * time.Second
	useBatchSize  = 100
	useLogTimeout = 5 * time.Second
)

// tokenUses records token use in the log in the background, so that no call waits for it.
type tokenUses struct {
	s *Service

	mu      sync.Mutex
	waiting map[uint64]int64 // Unix milliseconds by token id; nil if nothing is queued
}

// add queues a use of a token.
func (u *tokenUses) add(token uint64, at time.Time) {
	u.enqueue(map[uint64]int64{token: at.UnixMilli()}, useDelay) //nolint:forbidigo // nodes have no other clock in common
}

func (u *tokenUses) enqueue(uses map[uint64]int64, d time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.waiting == nil {
		u.waiting = map[uint64]int64{}
		u.s.background.after(d, u.send)
	}
	for token, at := range uses {
		u.waiting[token] = max(at, u.waiting[token])
	}
}

func (u *tokenUses) send(ctx context.Context) {
	u.mu.Lock()
	uses := u.waiting
	u.waiting = nil
	u.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, useLogTimeout)
	defer cancel()
	err := node.ErrNoLeader
	if leader, known := u.s.cfg.Node.Leader(); known && leader.ID == u.s.cfg.Node.ID() {
		err = u.s.RecordUses(ctx, uses)
	} else if known {
		err = u.s.cfg.Link.RecordUses(ctx, leader, uses)
	}
	if err != nil {
		u.enqueue(uses, useRetry)
	}
}

// RecordUses proposes when tokens were last used, in Unix milliseconds by token id.
func (s *Service) RecordUses(ctx context.Context, uses map[uint64]int64) error {
	ctx, cancel := context.WithTimeout(ctx, useLogTimeout)
	defer cancel()
	commands := make([]*commandpb.Command, 0, len(uses))
	for token, at := range uses {
		commands = append(commands, command.UseToken(token, at))
	}
	for batch := range slices.Chunk(commands, useBatchSize) {
		if _, err := s.cfg.Node.ProposeAll(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}
