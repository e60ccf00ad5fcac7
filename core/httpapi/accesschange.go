package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/strictjson"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// accessChange is a request to change who may do what. It reaches the leader whatever Forward
// says: to redirect it would have a password sent twice. There it is made, since passwords are
// hashed and secrets drawn where they are proposed.
type accessChange struct {
	body []byte       // as it was received, to send on
	as   *access.User // who asks; nil is the sender
	make func(ctx context.Context) (*commandpb.Command, error)
	// reply answers it by the rules that it has left.
	reply func(w *answer, rules *access.Rules, result fsm.Result) error
	// relayed is that of [leaderCall].
	relayed func(body []byte)
}

func (h *Handler) changeAccess(w *answer, r *http.Request, c accessChange) error {
	return h.onLeader(w, r, leaderCall{
		body: c.body, timeout: h.opts.RequestTimeout, forward: Proxy, learn: true, relayed: c.relayed,
		do: func(ctx context.Context) error {
			u := c.as
			if u == nil {
				var err error
				if u, err = h.userOf(w, r); err != nil {
					return err
				}
			}
			made, err := c.make(ctx)
			if err != nil {
				return err
			}
			return h.propose(ctx, w, command.As(made, u.ID()), func(w *answer, result fsm.Result) error {
				return c.reply(w, h.rules(), result)
			})
		},
	})
}

// made is for changes whose command needs no time.
func made(c *commandpb.Command) func(context.Context) (*commandpb.Command, error) {
	return func(context.Context) (*commandpb.Command, error) { return c, nil }
}

func (h *Handler) answerChanged(w *answer, _ *access.Rules, result fsm.Result) error {
	return h.answerWritten(w, result)
}

// readObject reads the body of r into v, as [decodeObject] does, and returns it to send on.
func (h *Handler) readObject(w *answer, r *http.Request, v any, example string) ([]byte, error) {
	body, err := h.readJSON(w, r)
	if err != nil {
		return nil, err
	}
	return body, decodeObject(body, v, example)
}

// decodeObject reads a body into v, a pointer to what has its fields. The errors repeat none of
// the values: they may be passwords.
func decodeObject(body []byte, v any, example string) error {
	var known *failure
	if err := checkJSON(body); errors.As(err, &known) {
		plain, _, _ := strings.Cut(known.detail, ", not ")
		return badRequest(known.code, "%s; send a JSON object such as %s", plain, example)
	}
	err := strictjson.Decode(body, v)
	var wrongType *json.UnmarshalTypeError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &wrongType):
		kind, _, _ := strings.Cut(wrongType.Value, " ")
		return badRequest(codeInvalidType, "%s cannot be a %s: send a JSON object such as %s", wrongType.Field, kind, example)
	case strings.Contains(err.Error(), "unknown field"):
		return badRequest(codeUnknownField, "%s, which this version does not know: send a JSON object such as %s", strings.TrimPrefix(err.Error(), "json: "), example)
	}
	return badRequest(codeInvalidPermission, "%v: send a JSON object such as %s", err, example) // only permissions have rules of their own
}

// beforeRules is beforeRead for what the rules tell.
func (h *Handler) beforeRules(w *answer, r *http.Request) (rules *access.Rules, elsewhere bool, err error) {
	how, elsewhere, err := h.beforeRead(w, r, 0)
	if elsewhere || err != nil {
		return nil, elsewhere, err
	}
	setReadHeaders(w.Header(), how, node.Read{Revision: h.node.Revision(), Term: h.node.Term()})
	return h.rules(), false, nil
}

func (h *Handler) getAccess(w *answer, r *http.Request, _ string) error {
	rules, elsewhere, err := h.beforeRules(w, r)
	if elsewhere || err != nil {
		return err
	}
	return h.sendJSON(w, http.StatusOK, typeJSON, api.Access{Enforced: rules.Enforced()})
}

// patchAccess switches on that whoever asks must be a user who may, or off.
func (h *Handler) patchAccess(w *answer, r *http.Request, _ string) error {
	var asked struct{ Enforced *bool }
	body, err := h.readObject(w, r, &asked, `{"enforced":true}`)
	if err != nil {
		return err
	}
	if asked.Enforced == nil {
		return badRequest(codeMissingField, `the body does not say what is wanted: send {"enforced":true} or {"enforced":false}`)
	}
	return h.changeAccess(w, r, accessChange{
		body: body,
		make: func(context.Context) (*commandpb.Command, error) {
			if *asked.Enforced {
				if err := h.checkEnforceable(h.proven()); err != nil {
					return nil, err
				}
			}
			return command.Enforce(*asked.Enforced), nil
		},
		reply: func(w *answer, rules *access.Rules, _ fsm.Result) error {
			return h.sendJSON(w, http.StatusOK, typeJSON, api.Access{Enforced: rules.Enforced()})
		},
	})
}
