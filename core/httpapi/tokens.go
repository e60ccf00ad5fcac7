package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
)

// joinTTL is the default lifetime of a join token, in seconds.
const joinTTL = 3600

var tokenKinds = map[commandpb.Token_Kind]string{
	commandpb.Token_KIND_PROGRAM: api.TokenProgram,
	commandpb.Token_KIND_LOGIN:   api.TokenLogin,
	commandpb.Token_KIND_JOIN:    api.TokenJoin,
}

func wireToken(rules *access.Rules, t *commandpb.Token) api.Token {
	token := api.Token{ID: strconv.FormatUint(t.GetId(), 10), Kind: tokenKinds[t.GetKind()], Name: t.GetName(), Created: dateOf(t.GetCreatedMs())}
	if u, known := rules.UserByID(t.GetUser()); known {
		token.User = u.Name()
	}
	if ends := dateOf(t.GetEndsMs()); t.GetEndsMs() != 0 {
		token.Ends = &ends
	}
	if used := dateOf(t.GetUsedMs()); t.GetUsedMs() != 0 {
		token.Used = &used
	}
	return token
}

func dateOf(ms int64) time.Time { return time.UnixMilli(ms).UTC() } //nolint:forbidigo // a wall-clock date is intended

// getTokens lists the user's own tokens. Root can ask for those of all users.
func (h *Handler) getTokens(w *response, r *http.Request, _ string) error {
	p := parseParameters(r.URL.RawQuery)
	allUsers := p.flag("all")
	if p.err != nil {
		return p.err
	}
	rules, handled, err := h.beforeRules(w, r)
	if handled || err != nil {
		return err
	}
	if allUsers {
		if err := h.require(w, r, access.NeedsRoot); err != nil {
			return err
		}
	}
	u, err := h.userOf(w, r)
	if err != nil {
		return err
	}
	all := api.Tokens{Tokens: []api.Token{}}
	for _, t := range rules.Tokens() {
		if allUsers || u == access.Everybody || t.GetUser() == u.ID() {
			all.Tokens = append(all.Tokens, wireToken(rules, t))
		}
	}
	return h.sendJSON(w, http.StatusOK, typeJSON, all)
}

func (h *Handler) postToken(w *response, r *http.Request, _ string) error {
	var req api.NewToken
	body, err := h.readObject(w, r, &req, `{"name":"nightly backup","ttl":86400}`)
	if err != nil {
		return err
	}
	kind := commandpb.Token_KIND_PROGRAM
	switch req.Kind {
	case "", api.TokenProgram:
	case api.TokenJoin:
		kind, req.TTL = commandpb.Token_KIND_JOIN, cmp.Or(req.TTL, joinTTL)
	default:
		return badRequest(codeInvalidParameter, "unknown token kind %s: kind must be %s or %s", quote(req.Kind), api.TokenProgram, api.TokenJoin)
	}
	if err := checkTokenTTL(req.TTL); err != nil {
		return err
	}
	return h.makeToken(w, r, newToken{
		body: body, ttl: req.TTL,
		token: func() (*commandpb.Token, error) {
			owner, err := h.ownerOf(w, r, req.User, kind)
			return &commandpb.Token{User: owner, Kind: kind, Name: req.Name}, err
		},
	})
}

func checkTokenTTL(ttl uint64) error {
	if ttl > maxLeaseTTL {
		return badRequest(codeInvalidTTL, "ttl is %d: the limit is %d seconds; omit ttl for a token that never expires", ttl, maxLeaseTTL)
	}
	return nil
}

// ownerOf returns the id of the user who will own a new token. The default is the sender.
func (h *Handler) ownerOf(w *response, r *http.Request, name string, kind commandpb.Token_Kind) (id uint64, err error) {
	u, err := h.userOf(w, r)
	switch {
	case err != nil:
		return 0, err
	case name == "" && u == access.Everybody && kind != commandpb.Token_KIND_JOIN:
		return 0, badRequest(codeMissingField, `access is not enforced, so the request has no user: name the owner of the token, as in {"user":"anna"}`)
	case name == "" || name == u.Name():
		return u.ID(), nil
	case !u.IsRoot():
		return 0, &access.DeniedError{User: u.Name(), Other: "create tokens for other users: that requires the role root"}
	}
	owner, found := h.rules().User(name)
	if !found {
		return 0, access.ErrNoUser
	}
	if kind == commandpb.Token_KIND_JOIN { // it is valid only while its owner has this right
		return owner.ID(), owner.CheckRight(commandpb.Right_RIGHT_MEMBERS)
	}
	return owner.ID(), nil
}

// newToken is a request for a token that expires after ttl seconds, or never if ttl is 0.
type newToken struct {
	body  []byte
	as    *access.User // the acting user; nil means the sender
	ttl   uint64
	token func() (*commandpb.Token, error)
	// onCreated is called with the token before it is sent, both on the leader and on a forwarding
	// node. It may be nil.
	onCreated func(w *response, t api.Token)
}

// makeToken creates a token. Its secret appears only in this response.
func (h *Handler) makeToken(w *response, r *http.Request, n newToken) error {
	secret, hash := credentials.NewSecret()
	return h.changeAccess(w, r, accessChange{
		body: n.body, as: n.as,
		build: func(context.Context) (*commandpb.Command, error) {
			t, err := n.token()
			if err != nil {
				return nil, err
			}
			now := h.opts.Now()
			t.SecretHash, t.CreatedMs = hash, now.UnixMilli() //nolint:forbidigo // nodes have no other clock in common
			if n.ttl > 0 {
				t.EndsMs = t.GetCreatedMs() + int64(n.ttl)*1000 //nolint:gosec // it is checked
			}
			return command.AddToken(t), nil
		},
		reply: func(w *response, rules *access.Rules, result fsm.Result) error {
			t, found := rules.Token(result.ID)
			if !found { // it has since been revoked or evicted
				return errNoToken
			}
			made := wireToken(rules, t)
			made.Secret = credentials.FormatToken(result.ID, secret)
			if n.onCreated != nil {
				n.onCreated(w, made)
			}
			return h.sendJSON(w, http.StatusOK, typeJSON, made)
		},
		relayed: func(body []byte) {
			var made api.Token
			if n.onCreated != nil && json.Unmarshal(body, &made) == nil {
				n.onCreated(w, made)
			}
		},
	})
}

var errNoToken = &failure{status: http.StatusNotFound, code: codeTokenNotFound, detail: "there is no such token: it was revoked, was evicted or never existed"}

func (h *Handler) deleteToken(w *response, r *http.Request, arg string) error {
	id, err := strconv.ParseUint(arg, 10, 64)
	if err != nil {
		return errNoToken
	}
	return h.changeAccess(w, r, accessChange{
		build: func(context.Context) (*commandpb.Command, error) {
			if _, found := h.rules().Token(id); !found {
				return nil, errNoToken
			}
			return command.RevokeTokens(id), nil
		},
		reply: h.sendAccessChanged,
	})
}

// pathTokenUse is where followers report token use to the leader.
const pathTokenUse = "/token-use"

const (
	// Uses are recorded in batches.
	useDelay      = time.Second
	useRetry      = 10 * time.Second
	useBatchSize  = 100
	useLogTimeout = 5 * time.Second
)

// tokenUses records token use in the log in the background, so that no request waits for it.
type tokenUses struct {
	background *background
	record     func(ctx context.Context, uses map[uint64]int64) error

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
		u.background.after(d, u.send)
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
	if u.record(ctx, uses) != nil {
		u.enqueue(uses, useRetry)
	}
}

// recordUses asks the leader to record when tokens were used.
func (h *Handler) recordUses(ctx context.Context, uses map[uint64]int64) error {
	leader, err := h.knownLeader()
	if err != nil {
		return err
	}
	if leader.ID == h.node.ID() {
		return h.proposeUses(ctx, uses)
	}
	body, err := json.Marshal(uses)
	if err != nil {
		return err
	}
	result, err := h.leader.Do(ctx, leader, &mux.Operation{Method: http.MethodPost, Target: pathTokenUse, Body: body})
	if err == nil && result.Status != http.StatusNoContent {
		err = fmt.Errorf("the leader answered %d", result.Status)
	}
	return err
}

func (h *Handler) proposeUses(ctx context.Context, uses map[uint64]int64) error {
	commands := make([]*commandpb.Command, 0, len(uses))
	for token, at := range uses {
		commands = append(commands, command.UseToken(token, at))
	}
	for batch := range slices.Chunk(commands, useBatchSize) {
		if _, err := h.node.ProposeAll(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

func (h *Handler) postTokenUse(w *response, r *http.Request, _ string) error {
	body, err := h.readJSON(w, r)
	if err != nil {
		return err
	}
	var uses map[uint64]int64
	if err := json.Unmarshal(body, &uses); err != nil {
		return badRequest(codeInvalidType, "the body must be an object that maps token ids to times")
	}
	ctx, cancel := w.withTimeout(r, useLogTimeout)
	defer cancel()
	if err := h.proposeUses(ctx, uses); err != nil {
		return err
	}
	h.send(w, http.StatusNoContent, nil, nil)
	return nil
}
