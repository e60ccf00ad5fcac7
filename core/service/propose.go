package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/inflight"
	"github.com/forkbikash/keyval/core/internal/outcome"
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
// the user's credential and permissions. Every client's write passes through here or through
// [Service.ProposeAll].
func (c *Caller) Propose(ctx context.Context, to Proposer, p Proposal) (r fsm.Result, err error) {
	user, credential, err := c.actor(ctx, p.As)
	if err != nil {
		return r, err
	}
	if p.Build != nil {
		if p.Command, err = p.Build(ctx); err != nil {
			return r, err
		}
	}
	if p.Command.GetChangeAccess().GetAddToken() != nil {
		if err := mayCreateToken(c.s.rules(), credential); err != nil {
			return r, err
		}
	}
	command.As(p.Command, user)
	p.Command.Token, p.Command.CredentialDigest = credential.Token, credential.Digest
	if p.Check != nil {
		if err := p.Check(p.Command); err != nil {
			return r, err
		}
	}
	if !c.origin.Forwarded {
		return to.Propose(ctx, p.Command)
	}
	if tag, ok := inflight.FromContext(ctx); ok {
		tag.Mark(p.Command)
	}
	if r, err = to.Propose(ctx, p.Command); errors.Is(r.Err, outcome.ErrOtherTerm) {
		return fsm.Result{}, fmt.Errorf("%w: %w", node.ErrNoLeader, r.Err)
	}
	if err == nil && len(r.Steps) > 0 && c.admitAnswer != nil {
		return r, c.admitAnswer(p.Command, new(r))
	}
	return r, err
}

// actor returns the id of as, or of the caller if that is nil. It has a credential only if it is the caller.
func (c *Caller) actor(ctx context.Context, as *access.User) (user uint64, credential access.Credential, err error) {
	if as != nil {
		if user = as.ID(); user == 0 {
			return 0, credential, nil
		}
	}
	err = c.s.retryIfOutdated(ctx, func() error {
		return c.check(func(from *sender) error {
			switch {
			case from.user != nil && (as == nil || as.ID() == from.user.ID()):
				user, credential = from.user.ID(), from.credential
			case as == nil:
				return ErrUnauthenticated
			}
			return nil
		})
	})
	return user, credential, err
}

// ProposeAll proposes a batch of commands, each with what [Caller.BatchSender] has returned.
// The context of a client's batch must come from [Service.OrderBatch].
func (s *Service) ProposeAll(ctx context.Context, commands []*commandpb.Command) (results []fsm.Result, err error) {
	err = turnIn(ctx).attempt(ctx, "", len(commands), func(ctx context.Context) (err error) {
		results, err = s.cfg.Node.ProposeAll(ctx, commands)
		return err
	})
	return results, err
}

// ReadBarrier waits until this node's state satisfies o. Check permissions afterwards, so that the
// rules are as recent as the data.
func (s *Service) ReadBarrier(ctx context.Context, o node.ReadOptions) (age time.Duration, err error) {
	if s.cfg.TraceWait != nil {
		if end := s.cfg.TraceWait(ctx, o); end != nil {
			defer func() { end(err) }()
		}
	}
	return s.link.ReadBarrier(ctx, o)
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
	waiting map[tokenRef]int64 // Unix milliseconds; nil if nothing is queued
}

// tokenRef identifies a token across a restore, after which its id may be another token's.
type tokenRef struct {
	id   uint64
	hash string // of its secret
}

func (u *tokenUses) ref(id uint64) tokenRef {
	t, _ := u.s.rules().Token(id)
	return tokenRef{id, string(t.GetSecretHash())}
}

// add queues a use of a token.
func (u *tokenUses) add(token uint64, at time.Time) {
	u.enqueue(map[tokenRef]int64{u.ref(token): at.UnixMilli()}, useDelay) //nolint:forbidigo // nodes have no other clock in common
}

func (u *tokenUses) enqueue(uses map[tokenRef]int64, d time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.waiting == nil {
		u.waiting = map[tokenRef]int64{}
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
	if u.record(ctx, uses) != nil {
		u.enqueue(uses, useRetry)
	}
}

// record has the leader propose the uses of the tokens that still exist.
func (u *tokenUses) record(ctx context.Context, uses map[tokenRef]int64) error {
	ctx, cancel := context.WithTimeout(ctx, useLogTimeout)
	defer cancel()
	leader, known := u.s.cfg.Node.Leader()
	if !known {
		return node.ErrNoLeader
	}
	// A restore may be committed, but not applied here yet.
	if _, err := u.s.link.ReadBarrier(ctx, node.ReadOptions{Consistency: node.ReadLinearizable}); err != nil {
		return err
	}
	byID := make(map[uint64]int64, len(uses))
	for token, at := range uses {
		if token == u.ref(token.id) {
			byID[token.id] = at
		}
	}
	switch {
	case len(byID) == 0:
		return nil
	case leader.ID == u.s.cfg.Node.ID():
		return u.s.RecordUses(ctx, byID)
	}
	return u.s.forwardUses(ctx, leader, byID)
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
