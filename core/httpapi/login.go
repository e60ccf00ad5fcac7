package httpapi

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
)

// loginTTL is how long a login lasts for which no time is given, in seconds: 30 days.
const loginTTL = 30 * 24 * 3600

// maxLogin is what strangers can send, in bytes: the longest password, each byte escaped.
const maxLogin = 32 << 10

// getLogin tells who asks.
func (h *Handler) getLogin(w *answer, r *http.Request, _ string) error {
	self := api.Self{Enforced: h.rules().Enforced()}
	if self.Enforced {
		s, err := h.senderOf(w, r)
		if err != nil {
			return err
		}
		if s.user != nil { // else it is a node
			self.Name, self.Roles, self.Rights = s.user.Name(), s.user.Roles(), s.user.Rights()
		}
	}
	return h.sendJSON(w, http.StatusOK, typeJSON, self)
}

// postLogin makes a token of a name and a password.
func (h *Handler) postLogin(w *answer, r *http.Request, _ string) error {
	body, err := h.readUpTo(w, r, maxLogin, func() error {
		return tooLarge(codeBodyTooLarge, "the body is too large: to log in takes at most %d bytes", maxLogin)
	})
	if err == nil {
		body, err = h.takeText(w, r, body)
	}
	if err != nil {
		return err
	}
	var asked api.Login
	if err := decodeObject(body, &asked, `{"name":"anna","password":"..."}`); err != nil {
		return err
	}
	asked.TTL = cmp.Or(asked.TTL, loginTTL)
	if err := checkTokenTTL(asked.TTL); err != nil {
		return err
	}
	switch byPassword := asked.Name != "" || asked.Password != ""; {
	case asked.Token != "" && !byPassword:
		return h.keepToken(w, r, asked)
	case asked.Token != "", asked.Name == "", asked.Password == "":
		return badRequest(codeMissingField, `to log in takes a name and a password, or a token alone: send a JSON object such as {"name":"anna","password":"..."}`)
	}
	u, err := h.logIn(w, r, asked)
	if err != nil {
		return err
	}
	return h.makeToken(w, r, newToken{
		body: body, as: u, ttl: asked.TTL,
		token: func() (*commandpb.Token, error) {
			return &commandpb.Token{User: u.ID(), Kind: commandpb.Token_KIND_LOGIN}, nil
		},
		told: func(w *answer, t api.Token) { h.setLoginCookie(w, r, t.Secret, asked.TTL) },
	})
}

// keepToken has a browser keep a token that its user has. No other is made, which would outlive that one.
func (h *Handler) keepToken(w *answer, r *http.Request, asked api.Login) error {
	s := &sender{}
	err := h.checkTwice(r.Context(), func() error {
		s.rules = h.rules()
		return h.checkToken(s, asked.Token)
	})
	if err != nil {
		return err
	}
	w.sender = s
	h.setLoginCookie(w, r, asked.Token, asked.TTL)
	return h.sendJSON(w, http.StatusOK, typeJSON, wireToken(s.rules, s.token))
}

// logIn checks the password at the node that its user talks to: those who guess are slowed down
// by where they are. That node then says whom it passes the request on for.
func (h *Handler) logIn(w *answer, r *http.Request, asked api.Login) (*access.User, error) {
	if e := h.evidenceOf(r); e.peer && e.asks != "" {
		s, err := h.identify(r.Context(), e)
		if err != nil {
			return nil, err
		}
		return s.who()
	}
	u, err := h.knownBy(r.Context(), asked.Name, asked.Password, r.RemoteAddr)
	if err != nil {
		return nil, readFailure(err)
	}
	w.sender = &sender{rules: h.rules(), user: u}
	return u, nil
}

// knownBy is checkPassword at a node that may be behind.
func (h *Handler) knownBy(ctx context.Context, name, password, from string) (u *access.User, err error) {
	patient, cancel := context.WithTimeout(ctx, h.opts.RequestTimeout)
	defer cancel()
	if err := h.awaitRules(patient); err != nil {
		return nil, err
	}
	err = h.checkTwice(ctx, func() error {
		u, err = h.checkPassword(ctx, name, password, from)
		return err
	})
	return u, err
}

// checkTwice checks a secret again if it is wrong by rules that are not the newest.
func (h *Handler) checkTwice(ctx context.Context, check func() error) error {
	judged := h.rules().Changes()
	err := check()
	if errors.Is(err, credentials.ErrWrong) && h.learnRights(ctx, judged) {
		return check()
	}
	return err
}

// deleteLogin ends the login that the request shows.
func (h *Handler) deleteLogin(w *answer, r *http.Request, _ string) error {
	s, err := h.senderOf(w, r)
	if err != nil {
		return err
	}
	switch isLogin := s.token.GetKind() == commandpb.Token_KIND_LOGIN; {
	case !isLogin && h.evidenceOf(r).cookie != "": // keepToken has set it, and its token is used elsewhere, too
		clearLoginCookie(w, r)
		return h.answerWritten(w, fsm.Result{Revision: h.node.Status().Revision})
	case !isLogin:
		return badRequest(codeNoLogin, "there is no login to end: the request shows no token that POST /login made. DELETE /tokens/ID revokes others")
	}
	clearLoginCookie(w, r)
	id := strconv.FormatUint(s.token.GetId(), 10)
	revoke := r.Clone(r.Context()) // the leader does not know by what its sender was found
	revoke.URL = &url.URL{Path: "/tokens/" + id}
	return h.deleteToken(w, revoke, id)
}
