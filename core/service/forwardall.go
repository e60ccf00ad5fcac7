package service

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"sync"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/inflight"
	"github.com/forkbikash/keyval/core/internal/inorder"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
)

// Relayed is what [Caller.ForwardWrite] would return for one write of a batch. The zero value means that the write
// has had no effect, and that [Caller.Serve] must serve it.
type Relayed struct {
	Result  *mux.Result
	Applied *fsm.Result
	Err     error
}

// ForwardAll makes the first attempt of a client's writes, which have arrived together, belong to one group of keys and have
// small answers. The commands and ctx are as for [Service.ProposeAll], and the operations are their requests. It returns
// nil if it has sent none of them.
func (c *Caller) ForwardAll(ctx context.Context, leader node.Peer, commands []*commandpb.Command, operations []mux.Operation) (outcomes []Relayed) {
	if c.refers(true) || c.own.isPeer() {
		return nil
	}
	_ = turnIn(ctx).attempt(ctx, leader.ID, len(commands), func(ctx context.Context) error { // each write meets its error again
		if inorder.FromContext(ctx) == nil { // delayed writes are pipelined one by one
			outcomes = c.s.forwardAll(leaderlink.WithGroup(ctx, fsm.GroupOfCommand(commands[0])), leader, commands, operations)
		}
		return nil
	})
	return outcomes
}

func (s *Service) forwardAll(ctx context.Context, leader node.Peer, commands []*commandpb.Command, operations []mux.Operation) []Relayed {
	type write struct {
		attempt *inflight.Attempt
		leaderlink.Pending
	}
	sent := make([]write, 0, len(operations))
	for i, o := range operations {
		attempt := s.writes.Forward(leader.ID)
		defer attempt.End()
		o.Fields = withSenderOf(commands[i], attempt.Prepend(o.Fields))
		if sent = append(sent, write{attempt, s.link.Start(ctx, leader, &o)}); FoundNoLeader(sent[i].Err()) {
			break // each of the others would wait for a stream too
		}
	}
	outcomes := make([]Relayed, len(operations))
	var settling sync.WaitGroup
	defer settling.Wait()
	for i, w := range sent {
		r, err := w.Wait(ctx)
		if s.countForward(leader, err); err == nil && r.Status == http.StatusOK {
			outcomes[i].Result = r
			continue
		}
		settling.Go(func() {
			r, applied, err := settle(ctx, w.attempt, r, err, &Write{})
			switch {
			case FoundNoLeader(err), r != nil && IsFormerLeader(r):
				turnIn(ctx).delay()
			case r == nil || r.Status != http.StatusUnauthorized: // otherwise this node's rules may be outdated
				outcomes[i] = Relayed{r, applied, err}
			}
		})
	}
	return outcomes
}

// withSenderOf puts the user and the credential of c before the fields of its request.
func withSenderOf(c *commandpb.Command, fields mux.Fields) mux.Fields {
	if c.GetUser() == 0 {
		return fields
	}
	return leaderlink.WithSender(fields, strconv.FormatUint(c.GetUser(), 10), formatCredential(access.Credential{Token: c.GetToken(), Digest: c.GetCredentialDigest()}))
}

// IsFormerLeader reports whether a node has refused a forwarded operation because it no longer leads.
func IsFormerLeader(r *mux.Result) bool {
	var problem api.Problem
	if r.Status != http.StatusServiceUnavailable || json.Unmarshal(r.Body, &problem) != nil {
		return false
	}
	return problem.Code == api.CodeNotLeader || problem.Code == api.CodeNoLeader || problem.Code == api.CodeShuttingDown
}
