package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/inflight"
	"github.com/forkbikash/keyval/core/node"
)

// A follower tags the writes that it forwards, so that a lost response does not fail them: see package
// inflight.

// errLostWrite makes every API send a write again, like one that found no leader.
var errLostWrite = fmt.Errorf("%w: the leader was replaced before it committed the write", node.ErrNoLeader)

// takesTag reports whether c, which may be nil, is forwarded with a tag. Renewals bypass the log and are
// safe to repeat. A restore is applied apart from other commands, without a check of its term.
func takesTag(c *commandpb.Command) bool {
	return c != nil && c.GetKeepLease() == nil && c.GetRestoreBackup() == nil
}

// tagOf returns the tag of a request that checkTag has accepted, or the zero tag.
func tagOf(r *http.Request) inflight.Tag {
	if given := r.Header[inflight.Header]; len(given) == 1 {
		if tag, ok := inflight.Parse([]byte(given[0])); ok {
			return tag
		}
	}
	return inflight.Tag{}
}

// checkTag refuses a tag that is malformed or comes from a client.
func checkTag(w *response, r *http.Request) error {
	if r.Header[inflight.Header] == nil || w.caller.Relayed() && tagOf(r) != (inflight.Tag{}) {
		return nil
	}
	return badRequest(codeUnsupportedHeader, "only nodes may send the header %s: leave it out; nothing was changed", inflight.Header)
}

// ForwardWrite is [service.Caller.AtLeader] for a call whose only effect is one command, which the
// leader's API proposes with the call's context. It is not for renewals and restores. Unknown reports
// whether an error of that API leaves the outcome unknown.
//
// If the leader cannot tell the outcome or does not respond, this node tries to find it in the log.
// It then returns either the result that it has applied, instead of a reply, or an error that wraps
// [node.ErrNoLeader]: the call has had no effect, and can be forwarded again.
func (h *Handler) ForwardWrite(
	ctx context.Context, from *Caller, leader node.Peer, name string, request []byte, unknown func(refusal []byte) bool,
) (reply []byte, refused bool, applied *fsm.Result, err error) {
	attempt := h.writes.Forward(leader.ID)
	defer attempt.End()
	reply, refused, err = h.forwardCall(ctx, from, leader, name, attempt.Prepend(nil), request)
	if unanswered(err) || refused && unknown(reply) {
		switch result, outcome := attempt.Await(ctx); outcome {
		case inflight.Applied:
			return nil, false, &result, nil
		case inflight.Lost:
			return nil, false, nil, errLostWrite
		}
	}
	return reply, refused, nil, err
}

// unanswered reports whether the error of a forwarded write leaves its outcome unknown.
func unanswered(err error) bool {
	if e, is := errors.AsType[*AnswerError](err); is {
		return e.Status == http.StatusGatewayTimeout
	}
	return errors.Is(err, node.ErrUnknownOutcome)
}
