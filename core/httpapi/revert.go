//nolint:forbidigo // the times of the history are wall-clock times
package httpapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

const (
	pathHistory = "/history"
	pathRevert  = "/revert"
)

var explicitParams = append([]string{"all"}, keyOrRangeParams...)

// parseExplicitRange parses the range of a revert or a purge, which has no default.
func parseExplicitRange(r *http.Request, _ string) (fsm.Range, error) {
	p := parseParameters(r.URL.RawQuery)
	keys := p.keyOrRange()
	p.checkExplicit()
	return keys, p.err
}

const revertExample = `{"to":"2026-12-23T03:10:00Z"} or {"to_revision":12}`

// postRevert gives the keys of a range their earlier values.
func (h *Handler) postRevert(w *response, r *http.Request, keys fsm.Range, body []byte) (proposal, error) {
	var req struct {
		api.RevertRequest
		To json.RawMessage `json:"to"` // also Unix seconds
	}
	if err := decodeObject(body, &req, revertExample); err != nil {
		return proposal{}, err
	}
	w.readOnly = req.DryRun
	to, err := h.revertTarget(w, r, req.To, &req.RevertRequest)
	if err != nil {
		return proposal{}, err
	}
	revert := &commandpb.Revert{
		From: []byte(keys.From), To: []byte(keys.To), Revision: to.First, ExpectedRevision: req.ExpectedRevision, Partial: req.Partial, Change: req.Change > 0,
	}
	message := fmt.Sprintf("revert to r%d", to.First) // the request's own message replaces it
	if req.Change > 0 {
		message = fmt.Sprintf("revert r%d", req.Change)
	}
	if to.Last > to.First {
		revert.LastRevision = to.Last
		message = fmt.Sprintf("revert to a time between r%d and r%d", to.First, to.Last)
	}
	p := proposal{
		command: command.WithMessage(command.Revert(revert), message),
		check:   h.checkRevert,
		reply: func(w *response, result fsm.Result) error {
			return w.sendJSON(http.StatusOK, typeJSON, api.Reverted{
				Revision: result.Revision, To: to.First, ToLast: revert.GetLastRevision(), Written: result.Written, Deleted: result.Deleted,
				Skipped: result.Skipped, Incomplete: result.Incomplete, DryRun: req.DryRun,
			})
		},
	}
	if req.DryRun {
		p.look = (*fsm.State).DryRun
	}
	return p, nil
}

// checkRevert refuses a revert of too many keys, because every member would block its requests while
// it counts them. Other errors are left to the state machine, which recognizes a retry first.
func (h *Handler) checkRevert(c *commandpb.Command) error {
	if err := h.node.State().DryRun(c).Err; errors.Is(err, fsm.ErrRevertTooLarge) {
		return refusedCommand(err)
	}
	return nil
}

// revertTarget returns the revisions that a revert names. It resolves a time on a current state.
func (h *Handler) revertTarget(w *response, r *http.Request, to json.RawMessage, req *api.RevertRequest) (span fsm.Span, err error) {
	switch byTime, revision := to != nil && string(to) != "null", req.ToRevision; {
	case req.Change > 0 && (byTime || *req != api.RevertRequest{Change: req.Change, DryRun: req.DryRun}):
		return span, badRequest(api.CodeMissingField, `"change" can be combined only with "dry_run"`)
	case req.Change > 0:
		return fsm.Span{First: req.Change - 1, Last: req.Change - 1}, nil
	case byTime == (revision != nil):
		return span, badRequest(api.CodeMissingField, `give exactly one of "to", "to_revision" and "change": send a JSON object such as %s`, revertExample)
	case !byTime:
		return fsm.Span{First: *revision, Last: *revision}, nil
	}
	text := string(to)
	_ = api.UnmarshalRequest(to, &text) // a number stays text
	t, ok := parseTime(text)
	if !ok {
		return span, badRequest(api.CodeInvalidType, `"to" is not a time: give %s, or use "to_revision"`, timeFormats)
	}
	if err := h.catchUp(w, r); err != nil {
		return span, err
	}
	if now := h.opts.Now(); t.After(now) && t.After(h.node.State().Time()) {
		return span, badRequest(api.CodeFutureTime, "cannot revert to %s, which is in the future: this node's time is %s; nothing was changed",
			t.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	}
	span, err = h.spanAtTime(t)
	return span, historyFailure(err)
}

// deleteHistory purges the earlier versions of a range.
func deleteHistory(_ *response, _ *http.Request, keys fsm.Range, _ []byte) (proposal, error) {
	return proposal{command: command.Purge([]byte(keys.From), []byte(keys.To)), reply: func(w *response, result fsm.Result) error {
		return w.sendJSON(http.StatusOK, typeJSON, api.Purged{Revision: result.Revision, Versions: result.Deleted})
	}}, nil
}

// setMessage copies the request's message, if any, to c.
func setMessage(r *http.Request, c *commandpb.Command) error {
	given := r.Header[api.HeaderMessage]
	if given == nil {
		return nil
	}
	message, err := api.ParseMessage(given[0])
	if len(given) > 1 {
		err = errors.New("it must be given once")
	}
	switch {
	case err != nil:
		return badRequest(api.CodeInvalidMessage, "invalid %s: %v; nothing was changed", api.HeaderMessage, err)
	case message == "":
		return nil
	}
	command.WithMessage(c, message)
	return nil
}
