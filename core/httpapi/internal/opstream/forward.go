package opstream

import (
	"context"
	"slices"
	"sync"

	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi/internal/buffer"
)

// Forwarded is the outcome of a write that a follower has forwarded. If both fields are nil, the write has had no
// effect, and is served individually.
type Forwarded struct {
	Result  *mux.Result
	Applied *fsm.Result // the leader's response was lost, and this node has applied the write
}

// forward sends a started batch to the leader, and waits for its results. Groups go separately, so that one that causes
// no load does not wait for one that does. Ordered is the context from [API.Order], and ctx adds the timeout.
func (s *stream) forward(ctx, ordered context.Context, p *plainWrites) {
	if slices.ContainsFunc(p.answers, func(a answerFunc) bool { return a != nil }) {
		s.serveEach(ordered, &p.plain)
		return
	}
	var others sync.WaitGroup
	defer others.Wait()
	groups := p.byGroup()
	for name, group := range groups {
		if delete(groups, name); len(groups) == 0 {
			s.forwardGroup(ctx, ordered, group)
		} else {
			others.Go(func() { s.forwardGroup(ctx, ordered, group) })
		}
	}
}

func (s *stream) forwardGroup(ctx, ordered context.Context, p *plainWrites) {
	outcomes := s.api.Forward(ctx, p.commands, p.operations)
	responses := buffer.Get()
	var again plain
	for i := range p.operations {
		switch o := &p.operations[i]; {
		case outcomes == nil, outcomes[i] == Forwarded{}:
			again.add(o)
		case outcomes[i].Applied != nil:
			*responses = s.appendWritten(*responses, o, outcomes[i].Applied, s.writeFields(), p.began)
		default:
			*responses = s.appendResult(*responses, o, outcomes[i].Result, p.began)
		}
	}
	answered := len(p.operations) - len(again.operations)
	s.writes.Add(uint64(answered))
	s.finish(answered, p.bytes-again.bytes, func(results []byte) []byte { return append(results, *responses...) })
	buffer.Put(responses)
	s.serveEach(ordered, &again)
}
