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
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
)

// loginTTL is the default lifetime of a login, in seconds: 30 days.
const loginTTL = 30 * 24 * 3600

// maxLogin limits the body that unauthenticated clients can send. It fits the longest password with
// every byte escaped.
const maxLogin = 32 << 10

// getLogin returns the identity of the client.
func (h *Handler) getLogin(w *response, r *http.Request, _ string) error {
	self := api.Self{Enforced: h.rules().Enforced()}
	if self.Enforced {
		s, err := h.senderOf(w, r)
		if err != nil {
			return err
		}
		if s.user != nil { // otherwise it is a node
			self.Name, self.Roles, self.Rights = s.user.Name(), s.user.Roles(), s.user.Rights()
		}
	}
	return h.sendJSON(w, http.StatusOK, typeJSON, self)
}

// postLogin exchanges a name and a password for a token.
func (h *Handler) postLogin(w *response, r *http.Request, _ string) error {
	body, err := h.readUpTo(w, r, maxLogin, func() error {
		return tooLarge(codeBodyTooLarge, "the body is too large: the limit for a login is %d bytes", maxLogin)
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
		return h.keepToken(w, r, req)
	case req.Token != "", req.Name == "", req.Password == "":
		return badRequest(codeMissingField, `a login requires either a name and a password, or only a token: send a JSON object such as {"name":"anna","password":"..."}`)
	}
	u, err := h.logIn(w, r, req)
	if err != nil {
		return err
	}
	return h.makeToken(w, r, newToken{
		body: body, as: u, ttl: req.TTL,
		token: func() (*commandpb.Token, error) {
			return &commandpb.Token{User: u.ID(), Kind: commandpb.Token_KIND_LOGIN}, nil
		},
		onCreated: func(w *response, t api.Token) { h.setLoginCookie(w, r, t.Secret, req.TTL) },
	})
}

// keepToken stores a user's existing token in the browser's cookie. It creates no new token, which
// could outlive that one.
func (h *Handler) keepToken(w *response, r *http.Request, req api.Login) error {
	s := &sender{}
	err := h.checkTwice(r.Context(), func() error {
		s.rules = h.rules()
		return h.checkToken(s, req.Token)
	})
	if err != nil {
		return err
	}
	w.sender = s
	h.setLoginCookie(w, r, req.Token, req.TTL)
	return h.sendJSON(w, http.StatusOK, typeJSON, wireToken(s.rules, s.token))
}

// logIn checks the password on the node that the client is connected to, so that guesses are rate
// limited by the client's address. That node then names the user in the forwarded request.
func (h *Handler) logIn(w *response, r *http.Request, req api.Login) (*access.User, error) {
	if e := h.authInfoOf(r); e.peer && e.onBehalfOf != "" {
		s, err := h.identify(r.Context(), e)
		if err != nil {
			return nil, err
		}
		return s.requireUser()
	}
	u, err := h.authenticatePassword(r.Context(), req.Name, req.Password, r.RemoteAddr)
	if err != nil {
		return nil, readFailure(err)
	}
	w.sender = &sender{rules: h.rules(), user: u}
	return u, nil
}

// authenticatePassword is checkPassword for a node whose rules may be outdated.
func (h *Handler) authenticatePassword(ctx context.Context, name, password, from string) (u *access.User, err error) {
	waitCtx, cancel := context.WithTimeout(ctx, h.opts.RequestTimeout)
	defer cancel()
	if err := h.awaitRules(waitCtx); err != nil {
		return nil, err
	}
	err = h.checkTwice(ctx, func() error {
		u, err = h.checkPassword(ctx, name, password, from)
		return err
	})
	return u, err
}

// checkTwice runs check again if it failed under outdated rules.
func (h *Handler) checkTwice(ctx context.Context, check func() error) error {
	version := h.rules().Changes()
	err := check()
	if errors.Is(err, credentials.ErrWrong) && h.refreshRules(ctx, version) {
		return check()
	}
	return err
}

// deleteLogin revokes the login token that the request presents.
func (h *Handler) deleteLogin(w *response, r *http.Request, _ string) error {
	s, err := h.senderOf(w, r)
	if err != nil {
		return err
	}
	switch isLogin := s.token.GetKind() == commandpb.Token_KIND_LOGIN; {
	case !isLogin && h.authInfoOf(r).cookie != "": // keepToken set this cookie, and its token is also used elsewhere
		clearLoginCookie(w, r)
		return h.sendWritten(w, fsm.Result{Revision: h.node.Status().Revision})
	case !isLogin:
		return badRequest(codeNoLogin, "not logged in: the request has no token from POST /login. To revoke other tokens, use DELETE /tokens/ID")
	}
	clearLoginCookie(w, r)
	id := strconv.FormatUint(s.token.GetId(), 10)
	revoke := r.Clone(r.Context()) // the leader does not know which token the client presented
	revoke.URL = &url.URL{Path: "/tokens/" + id}
	return h.deleteToken(w, revoke, id)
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
	setCookie(w, r, h.cookieName(r), base64.RawURLEncoding.EncodeToString(sealed), int(ttl)) //nolint:gosec // checkTokenTTL bounds it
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
