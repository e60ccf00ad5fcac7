package httpapi

import (
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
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

func (h *Handler) parseGetTokens(r *http.Request, _ string) (allUsers bool, o node.ReadOptions, err error) {
	p := parseParameters(r.URL.RawQuery)
	if allUsers = p.flag("all"); p.err != nil {
		return false, o, p.err
	}
	o, err = h.readOptions(r)
	return allUsers, o, err
}

// getTokens lists the user's own tokens. Root can ask for those of all users.
func (h *Handler) getTokens(w *response, r *http.Request, allUsers bool, info readInfo) error {
	w.setStateHeaders(info)
	rules := h.rules()
	tokens, err := w.caller.VisibleTokens(r.Context(), rules, allUsers)
	if err != nil {
		return err
	}
	all := api.Tokens{Tokens: []api.Token{}}
	for _, t := range tokens {
		all.Tokens = append(all.Tokens, wireToken(rules, t))
	}
	return w.sendJSON(http.StatusOK, typeJSON, all)
}

func (h *Handler) postToken(w *response, r *http.Request, _ string, body []byte) (proposal, error) {
	var req api.NewToken
	if err := decodeObject(body, &req, `{"name":"nightly backup","ttl":86400}`); err != nil {
		return proposal{}, err
	}
	kind := commandpb.Token_KIND_PROGRAM
	switch req.Kind {
	case "", api.TokenProgram:
	case api.TokenJoin:
		kind, req.TTL = commandpb.Token_KIND_JOIN, cmp.Or(req.TTL, joinTTL)
	default:
		return proposal{}, badRequest(api.CodeInvalidParameter, "unknown token kind %s: kind must be %s or %s", quote(req.Kind), api.TokenProgram, api.TokenJoin)
	}
	if err := checkTokenTTL(req.TTL); err != nil {
		return proposal{}, err
	}
	return h.makeToken(w, newToken{
		ttl: req.TTL,
		token: func() (*commandpb.Token, error) {
			owner, err := w.caller.TokenOwner(r.Context(), req.User, kind)
			if err != nil {
				return nil, err
			}
			if owner == access.Anonymous && kind != commandpb.Token_KIND_JOIN {
				return nil, badRequest(api.CodeMissingField, `access is not enforced, so the request has no user: name the owner of the token, as in {"user":"anna"}`)
			}
			return &commandpb.Token{User: owner.ID(), Kind: kind, Name: req.Name}, nil
		},
	}), nil
}

func checkTokenTTL(ttl uint64) error {
	if ttl > maxLeaseTTL {
		return badRequest(api.CodeInvalidTTL, "ttl is %d: the limit is %d seconds; omit ttl for a token that never expires", ttl, maxLeaseTTL)
	}
	return nil
}

// newToken is a request for a token that expires after ttl seconds, or never if ttl is 0.
type newToken struct {
	as    *access.User // the acting user; nil means the sender
	ttl   uint64
	token func() (*commandpb.Token, error)
	// onCreated is called with the token before it is sent, both on the leader and on a forwarding
	// node. It may be nil.
	onCreated func(w *response, t api.Token)
}

// makeToken returns the proposal that creates a token. Its secret appears only in the response.
func (h *Handler) makeToken(w *response, n newToken) proposal {
	secret, hash := credentials.NewSecret()
	return proposal{
		as: n.as,
		build: func(context.Context) (*commandpb.Command, error) {
			t, err := n.token()
			if err != nil {
				return nil, err
			}
			now := h.opts.Now()
			t.SecretHash, t.CreatedMs = hash, now.UnixMilli() //nolint:forbidigo // nodes have no other clock in common
			if n.ttl > 0 {
				t.EndsMs = t.GetCreatedMs() + int64(n.ttl)*1000
			}
			return command.AddToken(t), nil
		},
		reply: func(w *response, result fsm.Result) error {
			rules := h.rules()
			t, found := rules.Token(result.ID)
			if !found { // it has since been revoked or evicted
				return errNoToken
			}
			made := wireToken(rules, t)
			made.Secret = credentials.FormatToken(result.ID, secret)
			if n.onCreated != nil {
				n.onCreated(w, made)
			}
			return w.sendJSON(http.StatusOK, typeJSON, made)
		},
		relayed: func(body []byte) {
			var made api.Token
			if n.onCreated != nil && json.Unmarshal(body, &made) == nil {
				n.onCreated(w, made)
			}
		},
	}
}

var errNoToken = &failure{status: http.StatusNotFound, code: api.CodeTokenNotFound, detail: "there is no such token: it was revoked, was evicted or never existed"}

func (h *Handler) deleteToken(_ *response, _ *http.Request, arg string, _ []byte) (proposal, error) {
	id, err := strconv.ParseUint(arg, 10, 64)
	if err != nil {
		return proposal{}, errNoToken
	}
	return h.revokeToken(id), nil
}

func (h *Handler) revokeToken(id uint64) proposal {
	return proposal{
		build: func(context.Context) (*commandpb.Command, error) {
			if _, found := h.rules().Token(id); !found {
				return nil, errNoToken
			}
			return command.RevokeTokens(id), nil
		},
		reply: sendWritten,
	}
}

// loginTTL is the default lifetime of a login, in seconds: 30 days.
const loginTTL = 30 * 24 * 3600

// maxLogin limits the body that unauthenticated clients can send. It fits the longest password with
// every byte escaped.
const maxLogin = 32 << 10

// getLogin returns the identity of the client.
func (h *Handler) getLogin(w *response, _ *http.Request, _ string) error {
	self := api.Self{Enforced: h.rules().Enforced()}
	err := w.caller.Check(func(u *access.User) error {
		self.Name, self.Roles, self.Rights = u.Name(), u.Roles(), u.Rights()
		return nil
	})
	if err != nil && !errors.Is(err, service.ErrUnauthenticated) { // a node has no user
		return err
	}
	return w.sendJSON(http.StatusOK, typeJSON, self)
}

// postLogin exchanges a name and a password for a token. Its credentials are in the body, so it
// authenticates after it decodes, and then joins the pipeline at commit.
func (h *Handler) postLogin(w *response, r *http.Request, _ string) error {
	body, err := h.readUpTo(w, r, maxLogin, func() error {
		return tooLarge(api.CodeBodyTooLarge, "the body is too large: the limit for a login is %d bytes", maxLogin)
	})
	if err == nil {
		body, err = h.checkText(w, r, body)
	}
	if err != nil {
		return err
	}
	var req api.Login
	if err := decodeObject(body, &req, `{"name":"anna","password":"..."}`); err != nil {
		return err
	}
	req.TTL = cmp.Or(req.TTL, loginTTL)
	if err := checkTokenTTL(req.TTL); err != nil {
		return err
	}
	switch byPassword := req.Name != "" || req.Password != ""; {
	case req.Token != "" && !byPassword:
		return h.storeToken(w, r, req)
	case req.Token != "", req.Name == "", req.Password == "":
		return badRequest(api.CodeMissingField, `a login requires either a name and a password, or only a token: send a JSON object such as {"name":"anna","password":"..."}`)
	}
	u, err := w.caller.UsePassword(r.Context(), req.Name, req.Password)
	if err != nil {
		return readFailure(err)
	}
	return h.commit(w, r, body, h.makeToken(w, newToken{
		as: u, ttl: req.TTL,
		token: func() (*commandpb.Token, error) {
			return &commandpb.Token{User: u.ID(), Kind: commandpb.Token_KIND_LOGIN}, nil
		},
		onCreated: func(w *response, t api.Token) { h.setLoginCookie(w, r, t.Secret, req.TTL) },
	}))
}

// storeToken stores a user's existing token in the browser's cookie. It creates no new token, which
// could outlive that one.
func (h *Handler) storeToken(w *response, r *http.Request, req api.Login) error {
	t, err := w.caller.UseToken(r.Context(), req.Token)
	if err != nil {
		return err
	}
	h.setLoginCookie(w, r, req.Token, req.TTL)
	return w.sendJSON(http.StatusOK, typeJSON, wireToken(h.rules(), t))
}

// deleteLogin revokes the login token that the request presents.
func (h *Handler) deleteLogin(w *response, r *http.Request, _ string) error {
	t, err := w.caller.Token()
	if err != nil {
		return err
	}
	switch isLogin := t.GetKind() == commandpb.Token_KIND_LOGIN; {
	case !isLogin && w.proof.Credentials().Token != "": // storeToken set this cookie, and its token is also used elsewhere
		clearLoginCookie(w, r)
		return sendWritten(w, fsm.Result{Revision: h.node.Status().Revision})
	case !isLogin:
		return badRequest(api.CodeNoLogin, "not logged in: the request has no token from POST /login. To revoke other tokens, use DELETE /tokens/ID")
	}
	clearLoginCookie(w, r)
	revoke := r.Clone(r.Context()) // the leader does not know which token the client presented
	revoke.URL = &url.URL{Path: "/tokens/" + strconv.FormatUint(t.GetId(), 10)}
	return h.commit(w, revoke, nil, h.revokeToken(t.GetId()))
}

// Browsers send a cookie to every port of its host (RFC 6265, section 8.5), so the login cookie
// must be useless by itself. It holds the token encrypted with a random key. The page keeps the key
// in localStorage, which is separate for each port, and sends it in [api.HeaderLoginKey]. Nodes
// store neither part, so a login works at every node of the cluster.

const (
	cookiePrefix = "keyval-"
	loginKeySize = 32 // AES-256
)

// cookieName differs between the nodes, clusters and proxies of a host, so that a login at one
// does not replace the cookie of another. It is a hash because ids may contain characters that
// cookie names may not.
func (h *Handler) cookieName(r *http.Request) string {
	sum := sha256.Sum256([]byte(h.clusterID + "\x00" + h.node.ID() + "\x00" + r.Host))
	return cookiePrefix + hex.EncodeToString(sum[:8])
}

// setLoginCookie adds the cookie for token, and its key, to the response. Only the node that the
// client talks to does so.
func (h *Handler) setLoginCookie(w http.ResponseWriter, r *http.Request, token string, ttl uint64) {
	if forwarded(r) {
		return
	}
	key := make([]byte, loginKeySize)
	_, _ = rand.Read(key) // it never fails
	sealed := loginCipher(key).Seal(nil, nil, []byte(token), nil)
	w.Header().Set(api.HeaderLoginKey, base64.RawURLEncoding.EncodeToString(key))
	setCookie(w, r, h.cookieName(r), base64.RawURLEncoding.EncodeToString(sealed), int(ttl))
}

// clearLoginCookie deletes the cookie that r has the key for. A request without the key deletes
// nothing: any page of the host can make the browser send one.
func clearLoginCookie(w http.ResponseWriter, r *http.Request) {
	if name, _ := loginCookie(r); name != "" {
		setCookie(w, r, name, "", -1)
	}
}

func setCookie(w http.ResponseWriter, r *http.Request, name, value string, maxAge int) {
	http.SetCookie(w, &http.Cookie{
		Name: name, Value: value, Path: "/", MaxAge: maxAge,
		HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: r.TLS != nil,
	})
}

// loginCookie returns the name and the token of the cookie that the key in r decrypts, or empty
// strings. It tries all login cookies: behind a load balancer, another node may have named it.
func loginCookie(r *http.Request) (name, token string) {
	presented := r.Header[api.HeaderLoginKey]
	if presented == nil {
		return "", ""
	}
	key, err := base64.RawURLEncoding.DecodeString(presented[0])
	if err != nil || len(key) != loginKeySize {
		return "", ""
	}
	aead := loginCipher(key)
	for _, c := range r.Cookies() {
		sealed, err := base64.RawURLEncoding.DecodeString(c.Value)
		if err != nil || !isLoginCookie(c) {
			continue
		}
		if plain, err := aead.Open(nil, nil, sealed, nil); err == nil {
			return c.Name, string(plain)
		}
	}
	return "", ""
}

// lacksLoginKey reports whether r has a login cookie and no key.
func lacksLoginKey(r *http.Request) bool {
	return r.Header[api.HeaderLoginKey] == nil && slices.ContainsFunc(r.Cookies(), isLoginCookie)
}

func isLoginCookie(c *http.Cookie) bool { return strings.HasPrefix(c.Name, cookiePrefix) }

// loginCipher returns AES-GCM for a key of loginKeySize bytes.
func loginCipher(key []byte) cipher.AEAD {
	block, err := aes.NewCipher(key)
	if err != nil {
		panic(err) // the size is valid
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic(err) // the block is AES
	}
	return aead
}

func (h *Handler) postTokenUse(w *response, r *http.Request, _ string) error {
	body, err := h.readJSON(w, r)
	if err != nil {
		return err
	}
	var uses map[uint64]int64
	if err := json.Unmarshal(body, &uses); err != nil {
		return badRequest(api.CodeInvalidType, "the body must be an object that maps token ids to times")
	}
	ctx, cancel := w.withTimeout(r, h.opts.RequestTimeout)
	defer cancel()
	if err := h.service.RecordUses(ctx, uses); err != nil {
		return err
	}
	w.send(http.StatusNoContent, nil, nil)
	return nil
}
