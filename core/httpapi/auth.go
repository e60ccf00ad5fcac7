package httpapi

import (
	"context"
	"errors"
	"net/http"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/service"
)

// proof is what a request presents. It implements [service.Proof].
type proof struct {
	h *Handler
	r *http.Request
}

func (p *proof) origin() service.Origin {
	return service.Origin{Addr: p.r.RemoteAddr, Encrypted: p.r.TLS != nil, Forwarded: forwarded(p.r), Proof: p}
}

func (p *proof) Node() (id string, ok bool) {
	if p.h.opts.PeerNode == nil {
		return "", false
	}
	return p.h.opts.PeerNode(p.r)
}

func (p *proof) CertificateUser() (name string) {
	if p.h.opts.CertificateUser != nil {
		name, _ = p.h.opts.CertificateUser(p.r)
	}
	return name
}

func (p *proof) Credentials() service.Credentials {
	c := service.Credentials{Forwarded: forwarded(p.r), OnBehalfOf: p.r.Header.Get(api.HeaderUser), Authorization: p.r.Header.Get("Authorization")}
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
	return service.Origin{Addr: carrier.RemoteAddr, Encrypted: carrier.TLS != nil, Forwarded: presented.Forwarded, Proof: &callProof{proof{h, carrier}, presented}}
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
