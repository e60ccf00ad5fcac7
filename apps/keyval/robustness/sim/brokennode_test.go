//go:build keyval_unsafe

package sim

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
)

// These nodes deliberately break a guarantee to clients or to other nodes. See Config.Serve.

// awaitsNothing makes reads skip the wait for the state that they must show.
func awaitsNothing(n *node.Node) httpapi.Node { return hasty{n} }

type hasty struct{ *node.Node }

func (h hasty) ReadBarrier(ctx context.Context, o node.ReadOptions) (time.Duration, error) {
	if o.Consistency != node.ReadLinearizable {
		return h.Node.ReadBarrier(ctx, o)
	}
	_, err := h.ReadIndex(ctx)
	var elsewhere *node.NotLeaderError
	if errors.As(err, &elsewhere) && o.AskLeader != nil {
		_, err = o.AskLeader(ctx, elsewhere.Leader)
	}
	return 0, err
}

// skipsQuorum makes a leader serve reads without confirming its leadership with a quorum.
func skipsQuorum(n *node.Node) httpapi.Node { return sure{n} }

type sure struct{ *node.Node }

func (s sure) ReadBarrier(ctx context.Context, o node.ReadOptions) (time.Duration, error) {
	if o.Consistency != node.ReadLinearizable || s.Status().State != "leader" {
		return s.Node.ReadBarrier(ctx, o)
	}
	index, err := s.ReadIndex(ctx)
	for err == nil {
		news := s.News()
		if s.Status().AppliedIndex >= index {
			break
		}
		select {
		case <-news:
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return 0, err
}

// ReadIndex pretends that another voter asks, which gives a leader of three a quorum.
func (s sure) ReadIndex(ctx context.Context) (uint64, error) {
	for _, m := range s.Cluster().Members {
		if m.ID != s.ID() && m.Role != node.RoleNonvoter {
			return s.Node.ReadIndexFor(ctx, m.ID, s.Term())
		}
	}
	return s.Node.ReadIndex(ctx)
}

func (s sure) ReadIndexFor(ctx context.Context, _ string, _ uint64) (uint64, error) {
	return s.ReadIndex(ctx)
}

// proposer changes what is proposed, and the error.
type proposer struct {
	*node.Node
	command func(*commandpb.Command)
	failed  func(error) error
}

func (p proposer) Propose(ctx context.Context, c *commandpb.Command) (fsm.Result, error) {
	results, err := p.ProposeAll(ctx, []*commandpb.Command{c})
	if err != nil {
		return fsm.Result{}, err
	}
	return results[0], nil
}

func (p proposer) ProposeAll(ctx context.Context, commands []*commandpb.Command) ([]fsm.Result, error) {
	changed := make([]*commandpb.Command, len(commands))
	for i, c := range commands {
		changed[i] = proto.CloneOf(c)
		p.command(changed[i])
	}
	results, err := p.Node.ProposeAll(ctx, changed)
	return results, p.failed(err)
}

func asItIs(err error) error { return err }

// callsAllRefused reports proposals as refused although they may be in the log.
func callsAllRefused(n *node.Node) httpapi.Node {
	return proposer{n, func(*commandpb.Command) {}, func(err error) error {
		if errors.Is(err, node.ErrUnknownOutcome) {
			return node.ErrNoLeader
		}
		return err
	}}
}

// forgetsAnswers applies a request whose answer may be forgotten.
func forgetsAnswers(n *node.Node) httpapi.Node {
	return proposer{n, func(c *commandpb.Command) { c.EarliestAnswer = 0 }, asItIs}
}

// forgetsRequests applies a request every time it arrives.
func forgetsRequests(n *node.Node) httpapi.Node {
	return proposer{n, func(c *commandpb.Command) {
		c.SessionId, c.RequestId, c.Acknowledged = 0, 0, 0
		c.IdempotencyKey, c.Fingerprint, c.EarliestAnswer = nil, 0, 0
	}, asItIs}
}
