package httpapi

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/credentials"
)

// evidence is what a request shows of who sends it.
type evidence struct {
	peer          bool   // it comes from a node of the cluster, as a certificate proves
	passedOn      bool   // by a node, or so it says
	asks          string // whom it is passed on for: a user by id, or 0 for a node; empty for a stranger
	authorization string
	cookie        string // the token in a login cookie, decrypted
	certificate   string // the name in the certificate of a client
	from          string // its address
}

func (h *Handler) evidenceOf(r *http.Request) evidence {
	e := evidence{passedOn: forwarded(r), asks: r.Header.Get(api.HeaderUser), from: r.RemoteAddr}
	if e.peer = h.isPeer(r); e.peer {
		return e
	}
	if e.authorization = r.Header.Get("Authorization"); e.authorization != "" {
		return e
	}
	if _, e.cookie = loginCookie(r); e.cookie != "" {
		return e
	}
	if h.opts.CertificateUser != nil {
		e.certificate, _ = h.opts.CertificateUser(r)
	}
	return e
}

// isPeer says whether a node of the cluster sent r.
func (h *Handler) isPeer(r *http.Request) bool {
	if h.opts.PeerNode == nil {
		return false
	}
	_, is := h.opts.PeerNode(r)
	return is
}

// ErrCertificate says that the certificate of a client names nobody here. To ask again with another
// password or token would not help.
var ErrCertificate = errors.New("there is no such user")

// identify finds out who sends what shows e. To show nothing is no error: some calls are for
// everybody.
func (h *Handler) identify(ctx context.Context, e evidence) (*sender, error) {
	switch {
	case e.peer:
		return h.believe(&e)
	case e.passedOn || e.asks != "":
		return nil, forbidden("the headers %s and %s are for the nodes of the cluster, and no certificate proves that this request is from one: leave them out, or see that the node shows its certificate",
			api.HeaderForwardedBy, api.HeaderUser)
	case e.authorization != "", e.cookie != "":
		return h.recognize(ctx, &e)
	}
	s := &sender{rules: h.rules()}
	if e.certificate != "" {
		var known bool
		if s.user, known = s.rules.User(e.certificate); !known {
			return nil, fmt.Errorf("%w: the certificate is of %s, and %w", credentials.ErrWrong, quote(e.certificate), ErrCertificate)
		}
	}
	return s, nil
}

// believe takes a node at its word.
func (h *Handler) believe(e *evidence) (*sender, error) {
	s := &sender{rules: h.rules(), peer: true}
	switch {
	case e.asks == "0", e.asks == "" && !e.passedOn:
		s.node = true
	case e.asks != "": // else a stranger asked, at a node that did not yet want to know who does
		id, err := strconv.ParseUint(e.asks, 10, 64)
		u, known := s.rules.UserByID(id)
		if err != nil || !known {
			return nil, access.ErrUserGone
		}
		s.user = u
	}
	return s, nil
}

// authorize reads the header Authorization.
func (h *Handler) authorize(ctx context.Context, s *sender, e *evidence) (err error) {
	scheme, shown, _ := strings.Cut(e.authorization, " ")
	shown = strings.TrimSpace(shown)
	switch {
	case strings.EqualFold(scheme, "Bearer"):
		return h.checkToken(s, shown)
	case strings.EqualFold(scheme, "Basic"):
		decoded, err := base64.StdEncoding.DecodeString(shown)
		name, password, both := strings.Cut(string(decoded), ":")
		if err != nil || !both {
			return unauthorized("what follows Basic is not a name and a password, in base64 and with a colon between them")
		}
		s.user, err = h.checkPassword(ctx, name, password, e.from)
		return err
	}
	return unauthorized("the header Authorization begins with neither Bearer nor Basic")
}

func (h *Handler) checkToken(s *sender, text string) (err error) {
	if h.opts.Credentials == nil {
		return errNoCredentials
	}
	s.user, s.token, err = h.opts.Credentials.Token(text)
	return err
}

// checkPassword finds the user of a name and a password that came from an address.
func (h *Handler) checkPassword(ctx context.Context, name, password, from string) (*access.User, error) {
	if h.opts.Credentials == nil {
		return nil, errNoCredentials
	}
	at, _ := netip.ParseAddrPort(from) // those without one share their attempts
	u, err := h.opts.Credentials.Password(ctx, name, password, at.Addr())
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return nil, &failure{
			status: http.StatusServiceUnavailable, code: codeBusy, retry: true,
			detail: "too many passwords wait to be checked; nothing was changed: try again soon, or log in once and send the token",
		}
	}
	return u, err
}
