package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/recording"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// States of a client's request.
const (
	Waiting = "waiting"
	Done    = "done"
	Refused = "refused" // certainly nothing was written
	Unknown = "unknown" // it may have been written, or may still be
)

// requests numbers client requests. Each times out after clientTimeouts election timeouts.
type requests struct{ last atomic.Uint64 }

const clientTimeouts = 3

// Write writes a key through the node at, or deletes the key if value is nil. An empty at
// means the leader. Write blocks until there is a response.
func (c *Cluster) Write(ctx context.Context, at, key string, value *string) recording.Request {
	r := recording.Request{Key: shorten(key, maxKeyShown), Delete: value == nil}
	mutation := command.Delete([]byte(key))
	if value != nil {
		r.Value = shorten(*value, maxValueShown)
		mutation = command.Put([]byte(key), []byte(*value))
	}
	return c.recordRequest(ctx, at, r, func(ctx context.Context, p *process) (string, error) {
		write := func(p *process) (fsm.Result, error) { return p.node.Propose(ctx, command.Write(mutation)) }
		result, err := write(p)
		via := ""
		if elsewhere, ok := errors.AsType[*node.NotLeaderError](err); ok {
			var leader *process
			if leader, err = c.forward(ctx, p, elsewhere.Leader.ID); err == nil {
				via = fmt.Sprintf(" via %s", leader.id)
				result, err = write(leader)
			}
		}
		if err == nil {
			err = result.Err
		}
		return fmt.Sprintf("committed%s at revision %d", via, result.Revision), err
	})
}

// Read does a linearizable read of a key on the node at. An empty at means the leader.
func (c *Cluster) Read(ctx context.Context, at, key string) recording.Request {
	r := recording.Request{Key: shorten(key, maxKeyShown), Read: true}
	return c.recordRequest(ctx, at, r, func(ctx context.Context, p *process) (string, error) {
		_, err := p.node.ReadBarrier(ctx, node.ReadOptions{
			Consistency: node.ReadLinearizable,
			AskLeader: func(ctx context.Context, peer node.Peer) (uint64, error) {
				leader, err := c.forward(ctx, p, peer.ID)
				if err != nil {
					return 0, err
				}
				return leader.node.ReadIndex(ctx)
			},
		})
		if err != nil {
			return "", err
		}
		if got := p.node.Get([]byte(key)); got.Found {
			return cmp.Or(shorten(got.Value.String(), maxValueShown), "an empty value"), nil
		}
		return "key not found", nil
	})
}

// recordRequest serves a request and records it before and after.
func (c *Cluster) recordRequest(ctx context.Context, at string, r recording.Request, serve func(context.Context, *process) (string, error)) recording.Request {
	r.ID = c.requests.last.Add(1)
	p, err := c.find(at)
	if err != nil {
		r.Node, r.State, r.Text = at, Refused, err.Error()
		c.record.Add(r)
		return r
	}
	r.Node, r.State = p.id, Waiting
	c.record.Add(r)
	ctx, cancel := context.WithTimeout(ctx, clientTimeouts*c.network().pace.electionTimeout())
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()
	text, err := serve(ctx, p)
	r.State, r.Text = Done, text
	if err != nil {
		r.State, r.Text = describeError(err, p, r.Read)
	}
	c.record.Add(r)
	return r
}

// describeError returns the state and text that the client sees for an error.
func describeError(err error, p *process, read bool) (state, text string) {
	switch {
	case p.ctx.Err() != nil && read:
		return Refused, p.id + " has stopped"
	case p.ctx.Err() != nil:
		return Unknown, p.id + " has stopped: the write may or may not be committed"
	case errors.Is(err, node.ErrNoLeader) || errors.As(err, new(*node.NotLeaderError)):
		return Refused, p.id + " has no leader"
	case errors.Is(err, errUnreachable):
		return Refused, p.id + " cannot reach the leader"
	case read:
		return Refused, p.id + " cannot confirm that its data is current"
	case errors.Is(err, node.ErrUnknownOutcome) || errors.Is(err, context.DeadlineExceeded):
		return Unknown, p.id + " did not hear from a majority: the write may or may not be committed"
	}
	return Refused, err.Error()
}

// find returns a running node. An empty id means the leader with the highest term.
func (c *Cluster) find(id string) (*process, error) {
	if id != "" {
		m, err := c.machine(id)
		if err != nil {
			return nil, err
		}
		if p := m.process(); p != nil {
			return p, nil
		}
		return nil, ErrStopped
	}
	var found *process
	term := uint64(0)
	for _, m := range c.all() {
		if p := m.process(); p != nil {
			if s := p.node.Status(); s.State == "leader" && s.Term > term {
				found, term = p, s.Term
			}
		}
	}
	if found == nil {
		return nil, node.ErrNoLeader
	}
	return found, nil
}

var errUnreachable = errors.New("the leader is not responding")

// forward simulates the HTTP request with which a node forwards to its leader. It takes as
// long as any other message.
func (c *Cluster) forward(ctx context.Context, from *process, to string) (*process, error) {
	l := c.network()
	lost := l.isCut(from.id, to) || l.isCut(to, from.id)
	leader, err := c.find(to)
	travels := l.pace.of(latency)
	c.record.Add(recording.Message{From: from.id, To: to, Kind: "request", Travels: milliseconds(travels), Lost: lost || err != nil})
	select {
	case <-time.After(travels):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if lost || err != nil {
		return nil, errUnreachable
	}
	return leader, nil
}

// Stored returns the size in bytes of the largest state of any node, including old versions.
func (c *Cluster) Stored() (largest uint64) {
	for _, m := range c.all() {
		if p := m.process(); p != nil {
			s := p.node.Status()
			largest = max(largest, s.StateBytes+s.HistoryBytes)
		}
	}
	return largest
}
