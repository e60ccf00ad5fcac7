package authority

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// Paths for requests between nodes.
const (
	// CertificatePath signs certificates. A node that has none yet sends a token.
	CertificatePath = "/certificate"
	// KeyPath returns the CA key to voters.
	KeyPath = "/certificate/key"
	// PreparePath makes a member trust a new CA, and request a certificate for a new key.
	PreparePath = "/certificate/prepare"
	// TakePath gives a member the new CA, and a voter also its key.
	TakePath = "/certificate/take"
	// RotatePath replaces the cluster's CA.
	RotatePath = "/certificate/rotate"
)

// maxBody bounds a request, in bytes.
const maxBody = 64 << 10

// A Key is the response to POST /certificate/key.
type Key struct {
	Key         string `json:"key"`         // in PEM; empty for non-voters
	Authorities string `json:"authorities"` // as in [Answer]

	// Certificate answers the request of [Folder.Prepare]. It is set only in a rotation.
	Certificate string `json:"certificate,omitempty"`
}

// Server handles certificate requests from nodes.
type Server struct {
	Folder    Folder
	ClusterID string

	// Caller returns the node whose certificate came with r, and whether that has expired.
	Caller func(r *http.Request) (n nodecert.Node, ended, ok bool)
	// IsMember reports whether a node is currently a member, and whether it votes.
	IsMember func(n nodecert.Node) (member, voter bool)
	// IsJoining reports whether a member is still catching up. Nil means never.
	IsJoining func(n nodecert.Node) bool
	// WasRemoved reports whether an incarnation was removed from the cluster.
	WasRemoved func(incarnation uint64) bool
	// Open reports whether the cluster still accepts plaintext, in which case members need no
	// token. Nil means never.
	Open func() bool
	// JoinToken checks a join token. It returns [ErrNotLeading] to leave the check to the leader.
	JoinToken func(text string) error
	// PassOn forwards the request to the leader, unless it has already been forwarded. It reports
	// whether it wrote a response.
	PassOn func(w http.ResponseWriter, r *http.Request, body []byte) bool

	// Prepare is [Folder.Prepare] for this node.
	Prepare func(authorities string) (Request, error)
	// Take installs k on this node.
	Take func(k Key) error
	// Taking is held from the check of the caller until Prepare or Take has returned. Otherwise a
	// request that was checked before the last step of a rotation could undo it. It may be nil.
	Taking sync.Locker
	// Rotate replaces the authority, if this node leads.
	Rotate func(ctx context.Context) error

	Logger *slog.Logger
}

// problem is an error to send to the client.
type problem struct {
	status       int
	code, detail string
}

func (p *problem) Error() string { return p.detail }

// Codes that the API does not have. docs/reference/errors.md is generated from the comments.
const (
	codeInvalidRequest = "invalid_request" // 400: between nodes: the request for a certificate is invalid
	codeTokenEnded     = "token_ended"     // 401: between nodes: the join token has expired
	codeNotRotated     = "not_rotated"     // 409: between nodes: the cluster's CA could not be replaced
	codeNoAuthority    = "no_authority"    // 503: between nodes: this node does not have the key of the cluster's CA
)

func refuse(status int, code, detail string) error { return &problem{status, code, detail} }

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		writeProblem(w, refuse(http.StatusMethodNotAllowed, api.CodeMethodNotAllowed, "this path accepts only POST, from nodes that need a certificate"))
		return
	}
	var body json.RawMessage
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBody)).Decode(&body); err != nil {
		writeProblem(w, refuse(http.StatusBadRequest, api.CodeMalformedJSON, "the body is not JSON, or too large"))
		return
	}
	answer, err := s.answer(r, body)
	var refused *problem
	// The leader decides about tokens, and has the key.
	if errors.As(err, &refused) && (refused.status == http.StatusUnauthorized || refused.status == http.StatusServiceUnavailable) && s.PassOn(w, r, body) {
		return
	}
	if err != nil {
		if refused == nil { // refusals are in the audit log
			s.Logger.Error("a request for certificates failed", "path", r.URL.Path, "error", err)
		}
		writeProblem(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(answer) // the node may be gone
}

func (s *Server) answer(r *http.Request, body []byte) (any, error) {
	if s.Taking != nil && (r.URL.Path == PreparePath || r.URL.Path == TakePath) {
		s.Taking.Lock()
		defer s.Taking.Unlock()
	}
	authority, err := s.Folder.Authority()
	if err != nil {
		return nil, err
	}
	caller, expired, isNode := s.Caller(r)
	if isNode && s.WasRemoved(caller.Incarnation) {
		return nil, refuse(http.StatusGone, api.RefusedRemoved, "this node was removed from the cluster: to join again, run keyval rejoin DIR on it")
	}
	if r.URL.Path == CertificatePath {
		return s.issue(r, body, authority)
	}
	if _, voter := s.IsMember(caller); !voter || !isNode || expired {
		return nil, refuse(http.StatusForbidden, api.CodeForbidden, "only voters may have the cluster's CA key")
	}
	switch r.URL.Path {
	case KeyPath:
		return s.key(r, authority)
	case PreparePath:
		return s.prepare(body)
	case TakePath:
		return s.take(body)
	case RotatePath:
		if err := s.Rotate(r.Context()); err != nil {
			return nil, refuse(http.StatusConflict, codeNotRotated, err.Error())
		}
		return struct{}{}, nil
	}
	return nil, refuse(http.StatusNotFound, api.CodeNotFound, "there is nothing at this path")
}

// issue answers a request for a certificate. The authority is nil at a node that cannot sign.
func (s *Server) issue(r *http.Request, body []byte, authority *Authority) (any, error) {
	var asked Request
	if err := api.UnmarshalRequest(body, &asked); err != nil {
		return nil, refuse(http.StatusBadRequest, api.CodeMalformedJSON, "the body is not a node's request for a certificate")
	}
	request, node, err := asked.parse()
	if err == nil {
		err = httpapi.CheckID(node.ID)
	}
	if err != nil {
		return nil, refuse(http.StatusBadRequest, codeInvalidRequest, err.Error())
	}
	origin, err := s.authorize(r, request, node, authority)
	if err != nil {
		return nil, err
	}
	if authority == nil {
		return nil, errNoKey
	}
	node.Cluster = s.ClusterID
	chain, err := authority.sign(request, node, origin)
	if err != nil {
		return nil, refuse(http.StatusBadRequest, codeInvalidRequest, err.Error())
	}
	s.Logger.Info("signed the certificate of a node", "id", node.ID, "incarnation", strconv.FormatUint(node.Incarnation, 16), "from", r.RemoteAddr)
	return s.withAuthorities(func(all string) any { return Answer{s.ClusterID, string(chain), all} })
}

// ErrNotLeading means that only the leader knows whether a join token is still valid.
var ErrNotLeading = errors.New("only the leader checks join tokens, and it cannot be reached")

var (
	errNoKey = refuse(http.StatusServiceUnavailable, codeNoAuthority, "this node does not have the key of the cluster's authority: ask a voter")

	// During a rotation both authorities are trusted. A certificate of one must not be traded for a
	// certificate or the key of the other, or it would outlive the rotation.
	errOtherAuthority = refuse(http.StatusForbidden, api.CodeForbidden,
		"the certificate is not from the authority that this node signs with: if keyval cert rotate was interrupted, run it again")
)

// authorize returns the origin of the certificate that node may get. A member renews its own
// certificate, also one that has expired, and for the same key only. All others need a join token.
func (s *Server) authorize(r *http.Request, request *x509.CertificateRequest, node nodecert.Node, authority *Authority) (Origin, error) {
	if s.WasRemoved(node.Incarnation) {
		return Origin{}, refuse(http.StatusGone, api.RefusedRemoved, "node "+node.ID+" was removed from the cluster: to join again, run keyval rejoin DIR on it")
	}
	if member, _ := s.IsMember(node); !member {
		return s.checkToken(r)
	}
	if s.Open != nil && s.Open() {
		return Origin{}, nil
	}
	caller, _, isNode := s.Caller(r)
	leaf := leafOf(r)
	switch {
	case !isNode || caller.ID != node.ID || caller.Incarnation != node.Incarnation,
		leaf != nil && !bytes.Equal(leaf.RawSubjectPublicKeyInfo, request.RawSubjectPublicKeyInfo):
		return Origin{}, refuse(http.StatusUnauthorized, api.CodeUnauthorized,
			"node "+node.ID+" is a member, and renews its certificate only with the certificate and the key that it has: if they are lost, stop it and run keyval rejoin DIR")
	case signedByOther(leaf, authority):
		return Origin{}, errOtherAuthority
	case leaf != nil && s.IsJoining != nil && s.IsJoining(node): // the join may still fail
		return OriginOf(leaf), nil
	}
	return Origin{}, nil
}

func (s *Server) checkToken(r *http.Request) (Origin, error) {
	token, sent := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if !sent {
		return Origin{}, refuse(http.StatusUnauthorized, api.CodeUnauthorized, "a node that joins this cluster needs a token from keyval token join: pass it with -join-token-file")
	}
	switch err := s.JoinToken(token); {
	case errors.Is(err, ErrNotLeading):
		return Origin{}, refuse(http.StatusServiceUnavailable, api.CodeNoLeader, err.Error())
	case errors.Is(err, credentials.ErrExpired):
		return Origin{}, refuse(http.StatusUnauthorized, codeTokenEnded, "the join token has expired: create another with keyval token join")
	case err != nil:
		return Origin{}, refuse(http.StatusUnauthorized, api.CodeUnauthorized, "the token is not a join token for this cluster, or was revoked: create another with keyval token join")
	}
	id, _, _ := credentials.ParseToken(token)
	return Origin{Token: id}, nil
}

// leafOf returns the certificate that came with r, or nil.
func leafOf(r *http.Request) *x509.Certificate {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
		return nil
	}
	return r.TLS.PeerCertificates[0]
}

// signedByOther reports whether leaf was signed by a CA other than a.
func signedByOther(leaf *x509.Certificate, a *Authority) bool {
	return leaf != nil && a != nil && leaf.CheckSignatureFrom(a.cert) != nil
}

func (s *Server) prepare(body []byte) (any, error) {
	var k Key
	if err := api.UnmarshalRequest(body, &k); err != nil || s.Prepare == nil {
		return nil, refuse(http.StatusBadRequest, api.CodeMalformedJSON, "the body has no authorities to trust")
	}
	return s.Prepare(k.Authorities)
}

func (s *Server) take(body []byte) (any, error) {
	var k Key
	if err := api.UnmarshalRequest(body, &k); err != nil {
		return nil, refuse(http.StatusBadRequest, api.CodeMalformedJSON, "the body has no key of an authority")
	}
	if k.Certificate == "" && !s.Folder.onlyDistrusts(k.Authorities) {
		return nil, refuse(http.StatusConflict, codeNotRotated, "the new CA came without a certificate for this node, as older releases send it: upgrade all nodes first")
	}
	return struct{}{}, s.Take(k)
}

func (s *Server) key(r *http.Request, authority *Authority) (any, error) {
	if authority == nil {
		return nil, errNoKey
	}
	if signedByOther(leafOf(r), authority) {
		return nil, errOtherAuthority
	}
	key, err := encodeKey(authority.key)
	if err != nil {
		return nil, err
	}
	return s.withAuthorities(func(all string) any { return Key{Key: string(key), Authorities: all} })
}

func (s *Server) withAuthorities(answer func(all string) any) (any, error) {
	all, err := s.Folder.authorities()
	if err != nil {
		return nil, err
	}
	return answer(string(encodeAll(all))), nil
}

func writeProblem(w http.ResponseWriter, err error) {
	p := &problem{http.StatusInternalServerError, api.CodeInternal, "cannot read this node's certificates: see its log"}
	_ = errors.As(err, &p)
	w.Header().Set("Content-Type", api.ProblemType)
	w.WriteHeader(p.status)
	_ = json.NewEncoder(w).Encode(api.Problem{
		Type: "about:blank", Title: http.StatusText(p.status), Status: p.status, Code: p.code, Detail: p.detail,
	})
}
