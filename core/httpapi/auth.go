package httpapi

import (
	"context"
	"errors"
	"net/http"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/service"
)

// PeerPort carries requests between nodes through the port of Raft, which clients do not use.
type PeerPort interface {
	service.PeerPort

	// Node is like [Options.PeerNode], for a request that came through that port. It reports false
	// for any other.
	Node(r *http.Request) (id string, ok bool)
}

type userKey struct{}

// WithUser returns a context whose requests are those of the named user, unless they have credentials of
// their own. It is for connections that never leave the process, which also count as encrypted.
func WithUser(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, userKey{}, name)
}

// localUser returns the name from [WithUser], or "".
func localUser(r *http.Request) string {
	name, _ := r.Context().Value(userKey{}).(string)
	return name
}

// servesHTTPS reports whether the members' HTTP addresses need TLS, which r itself may not have used.
func (h *Handler) servesHTTPS(r *http.Request) bool {
	return r.TLS != nil || h.opts.PeerPort != nil && h.opts.PeerPort.ClientTLS()
}

// encrypted returns the [service.Origin.Encrypted] of r.
func (h *Handler) encrypted(r *http.Request) bool {
	if encrypted := r.TLS != nil || localUser(r) != ""; encrypted || !h.servesHTTPS(r) {
		return encrypted
	}
	_, fromNode := h.opts.PeerPort.Node(r)
	return fromNode
}

// proof is what a request presents. It implements [service.Proof].
type proof struct {
	h *Handler
	r *http.Request
}

func (p *proof) origin() service.Origin {
	return service.Origin{Addr: p.r.RemoteAddr, Encrypted: p.h.encrypted(p.r), Forwarded: forwarded(p.r), Proof: p}
}

func (p *proof) Node() (id string, ok bool) {
	if port := p.h.opts.PeerPort; port != nil {
		if id, ok = port.Node(p.r); ok {
			return id, true
		}
	}
	if p.h.opts.PeerNode == nil {
		return "", false
	}
	return p.h.opts.PeerNode(p.r)
}

func (p *proof) CertificateUser() string {
	if p.h.opts.CertificateUser != nil {
		if name, ok := p.h.opts.CertificateUser(p.r); ok {
			return name
		}
	}
	return localUser(p.r)
}

func (p *proof) Credentials() service.Credentials {
	c := service.Credentials{Forwarded: forwarded(p.r), OnBehalfOf: p.r.Header.Get(api.HeaderUser), Authorization: p.r.Header.Get("Authorization")}
	if c.OnBehalfOf != "" {
		c.Checked = p.r.Header.Get(leaderlink.HeaderCredential)
	}
	if c.Authorization == "" {
		_, c.Token = loginCookie(p.r)
	}
	return c
}

// callProof is the proof of a call that is not a request itself. Only the certificate comes from a
// request: the one that carries the call.
type callProof struct {
	proof
	presented service.Credentials
}

func (p *callProof) Credentials() service.Credentials { return p.presented }

func (h *Handler) callOrigin(carrier *http.Request, presented service.Credentials) service.Origin {
	return service.Origin{Addr: carrier.RemoteAddr, Encrypted: h.encrypted(carrier), Forwarded: presented.Forwarded, Proof: &callProof{proof{h, carrier}, presented}}
}

// forwarded reports whether the request claims that another node forwarded it.
func forwarded(r *http.Request) bool { return r.Header[api.HeaderForwardedBy] != nil }

// streamCaller returns the caller of an admitted request that stays open. It may outlive w.
func (w *response) streamCaller() *service.Caller {
	p := w.proof
	return w.caller.Stream(&p)
}

// lostAccess returns why [service.Caller.AfterRevoked] has canceled ctx, or nil if it has not.
func lostAccess(ctx context.Context) error {
	why := context.Cause(ctx)
	if errors.Is(why, context.Canceled) || errors.Is(why, context.DeadlineExceeded) {
		return nil
	}
	return why
}
