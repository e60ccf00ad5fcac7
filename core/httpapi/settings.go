package httpapi

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

func (h *Handler) getSettings(w *response, _ *http.Request, _ string, info readInfo) error {
	w.setStateHeaders(info)
	return w.sendJSON(http.StatusOK, typeJSON, h.settings())
}

// patchSettings changes the settings that the body names.
func (h *Handler) patchSettings(_ *response, _ *http.Request, _ string, body []byte) (proposal, error) {
	changed, err := decodeSettings(body)
	if err != nil {
		return proposal{}, err
	}
	return proposal{command: command.Configure(changed), reply: func(w *response, _ fsm.Result) error {
		return w.sendJSON(http.StatusOK, typeJSON, h.settings())
	}}, nil
}

func decodeSettings(body []byte) (*commandpb.Settings, error) {
	if err := checkJSON(body); err != nil {
		return nil, err
	}
	// A pointer field cannot distinguish null from an absent setting.
	var named map[string]json.RawMessage
	if err := api.UnmarshalRequest(body, &named); err != nil || len(named) == 0 {
		return nil, badRequest(api.CodeInvalidType, `the body has no settings: send a JSON object such as {"max_value_bytes":2097152}`)
	}
	for name, value := range named {
		var number uint64
		// The error does not quote the value, which may be a secret sent to the wrong endpoint.
		if err := api.UnmarshalRequest(value, &number); err != nil || string(value) == "null" {
			return nil, badRequest(api.CodeInvalidSetting, "invalid value for %s: a setting must be a non-negative integer", quote(name))
		}
	}
	var s api.Settings
	if err := api.UnmarshalRequest(body, &s); err != nil {
		return nil, badRequest(api.CodeUnknownField, "%v: GET /settings lists the settings", err)
	}
	changed := new(commandpb.Settings)
	copySettings(changed, &s)
	return changed, nil
}

// copySettings copies between an *api.Settings and a *commandpb.Settings, whose fields have the same names.
func copySettings(to, from any) {
	for f := range reflect.TypeFor[api.Settings]().Fields() {
		reflect.ValueOf(to).Elem().FieldByName(f.Name).Set(reflect.ValueOf(from).Elem().FieldByName(f.Name))
	}
}

// settings returns all settings, so that a client can write them all back.
func (h *Handler) settings() (s api.Settings) {
	all := proto.CloneOf(h.node.State().Settings())
	all.ReservePercent = new(h.node.State().Reserve().Percent) // the default depends on the keys
	copySettings(&s, all)
	return s
}

// postCompact discards the history before a revision.
func postCompact(_ *response, _ *http.Request, _ string, body []byte) (proposal, error) {
	const example = `{"revision":1000}`
	var req api.CompactRequest
	if err := decodeObject(body, &req, example); err != nil {
		return proposal{}, err
	}
	if req.Revision == 0 {
		return proposal{}, badRequest(api.CodeMissingField, "missing field \"revision\": send a JSON object such as %s", example)
	}
	return proposal{command: command.Compact(req.Revision), reply: sendWritten}, nil
}

// Encryption is what a handler needs to know of a node whose encryption can change while it
// runs.
type Encryption interface {
	// Changeable returns an error if the encryption cannot change on this node.
	Changeable() error
	// Required reports whether this node refuses plain text. Until it does, clients should not send
	// passwords.
	Required() bool
	// Authorities returns the CA certificates that issue node certificates, in PEM. It is empty
	// while this node has none.
	Authorities() string
}

// EncryptionSteps holds the names of the steps, indexed by commandpb.Encryption.
var EncryptionSteps = []string{api.EncryptionOff, api.EncryptionAccept, api.EncryptionSend, api.EncryptionRequire}

// getEncryption returns this node's view of the encryption.
func (h *Handler) getEncryption(w *response, _ *http.Request, _ string) error {
	return h.sendEncryption(w)
}

func (h *Handler) sendEncryption(w *response) error {
	resp := api.Encryption{Step: api.EncryptionOff, Goal: api.EncryptionOff, Members: []api.EncryptedMember{}}
	now, changes := h.node.State().Encryption(), h.node.EncryptionChanges()
	resp.Step, resp.Goal, resp.Change = EncryptionSteps[now.Step], EncryptionSteps[now.Goal], now.Changes
	for _, id := range slices.Sorted(maps.Keys(changes)) {
		resp.Members = append(resp.Members, api.EncryptedMember{ID: id, Done: changes[id] == now.Changes})
	}
	if h.opts.Encryption != nil {
		resp.Authorities = h.opts.Encryption.Authorities()
		if err := h.opts.Encryption.Changeable(); err != nil {
			resp.CannotChange = err.Error()
		}
	}
	return w.sendJSON(http.StatusOK, typeJSON, resp)
}

// putEncryption sets the step that the cluster moves toward.
func (h *Handler) putEncryption(w *response, _ *http.Request, _ string, body []byte) (proposal, error) {
	var req struct{ Goal string }
	if err := decodeObject(body, &req, `{"goal":"require"}`); err != nil {
		return proposal{}, err
	}
	goal := slices.Index(EncryptionSteps, req.Goal)
	if goal < 0 {
		return proposal{}, badRequest(api.CodeInvalidStep, "the goal must be off, accept, send or require, not %s", quote(req.Goal))
	}
	return proposal{
		build: func(ctx context.Context) (*commandpb.Command, error) {
			if err := h.checkChangeable(); err != nil {
				return nil, err
			}
			if needsAllMembers(h.node.State().Encryption().Step, commandpb.Encryption(goal)) {
				if err := h.checkMembersChangeable(ctx, w); err != nil {
					return nil, err
				}
			}
			return command.EncryptionGoal(commandpb.Encryption(goal)), nil
		},
		reply: func(w *response, _ fsm.Result) error { return h.sendEncryption(w) },
	}, nil
}

// needsAllMembers reports whether every member must switch its transport to get from step to goal. A
// cluster can always back out of the first step, which a member may have refused.
func needsAllMembers(step, goal commandpb.Encryption) bool {
	return goal > step || goal < step && step > commandpb.Encryption_ENCRYPTION_ACCEPTED
}

func (h *Handler) checkChangeable() error {
	if h.opts.Encryption == nil {
		return &failure{
			status: http.StatusConflict, code: api.CodeNotChangeable,
			detail: "the encryption of this cluster was set when its nodes started and cannot change while they run; nothing was changed",
		}
	}
	if err := h.opts.Encryption.Changeable(); err != nil {
		return &failure{status: http.StatusConflict, code: api.CodeNotChangeable, detail: err.Error() + "; nothing was changed"}
	}
	return nil
}

// memberTimeout is how long the leader waits for the members to say whether they can encrypt.
const memberTimeout = 2 * time.Second

// checkMembersChangeable asks the other members, whose transports may differ from the leader's. One
// that does not answer is no obstacle: the cluster waits for it at the first step, which it refuses
// if it cannot encrypt.
func (h *Handler) checkMembersChangeable(ctx context.Context, w *response) error {
	onBehalfOf, err := w.caller.OnBehalfOf()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	members := h.node.Cluster().Members
	answers := make([]api.Encryption, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		if m.ID == h.node.ID() || m.HTTPAddr == "" {
			continue
		}
		asking.Go(func() {
			if body, err := h.service.Link().GetFor(ctx, onBehalfOf, m.Peer, "/encryption", func(int) error { return nil }); err == nil {
				_ = json.Unmarshal(body, &answers[i]) // on error the member counts as silent
			}
		})
	}
	asking.Wait()
	for i, a := range answers {
		if a.CannotChange != "" {
			return &failure{status: http.StatusConflict, code: api.CodeNotChangeable, detail: "on " + members[i].ID + ", " + a.CannotChange + "; nothing was changed"}
		}
	}
	return nil
}
