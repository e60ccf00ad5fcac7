package authority

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/strictjson"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// Paths that nodes ask each other.
const (
	// CertificatePath signs certificates. Who has none yet sends a token.
	CertificatePath = "/certificate"
	// KeyPath has the authority's key, for voters.
	KeyPath = "/certificate/key"
	// TakePath gives a member another authority, and a voter its key.
	TakePath = "/certificate/take"
	// RotatePath replaces the authority of the cluster.
	RotatePath = "/certificate/rotate"
)

// maxBody bounds a request, in bytes.
const maxBody = 64 << 10

// A Key answers POST /certificate/key.
type Key struct {
	Key         string `json:"key"`         // in PEM; empty for who does not vote
	Authorities string `json:"authorities"` // as in [Answer]
}

// Server answers the nodes that ask for certificates.
type Server struct {
	Folder    Folder
	ClusterID string

	// Caller is the node whose certificate a request came with, and whether that has ended.
	Caller func(r *http.Request) (n nodecert.Node, ended, ok bool)
	// IsMember says whether a node is one of the cluster as it is now, and whether it votes.
	IsMember func(n nodecert.Node) (member, voter bool)
	// WasRemoved says whether an incarnation was removed from the cluster.
	WasRemoved func(incarnation uint64) bool
	// Open says whether the cluster takes plain text still. Its members need no token then. Nil
	// for never.
	Open func() bool
	// JoinToken checks a token for machines that join.
	JoinToken func(text string) error
	// PassOn has the leader answer instead, unless a node has passed on the request before.
	PassOn func(w http.ResponseWriter, r *http.Request, body []byte) bool

	// Take has this node use what it is given.
	Take func(k Key) error
	// Rotate replaces the authority, if this node leads.
	Rotate func(ctx context.Context) error

	Logger *slog.Logger
}

// problem is what went wrong, for the one who asked.
type problem struct {
	status       int
	code, detail string
}

func (p *problem) Error() string { return p.detail }

func refuse(status int, code, detail string) error { return &problem{status, code, detail} }

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		answerProblem(w, refuse(http.StatusMethodNotAllowed, "method_not_allowed", "nodes that need a certificate POST here"))
		return
	}
	var body json.RawMessage
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBody)).Decode(&body); err != nil {
		answerProblem(w, refuse(http.StatusBadRequest, "malformed_json", "the body is not JSON, or too large"))
		return
	}
	answer, err := s.answer(r, body)
	var refused *problem
	// A node that follows may not know of a token yet, and one that does not vote has no key.
	if errors.As(err, &refused) && (refused.status == http.StatusUnauthorized || refused.status == http.StatusServiceUnavailable) && s.PassOn(w, r, body) {
		return
	}
	if err != nil {
		if refused == nil { // refusals are in the audit log
			s.Logger.Error("a request for certificates failed", "path", r.URL.Path, "error", err)
		}
		answerProblem(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(answer) // the node may be gone
}

func (s *Server) answer(r *http.Request, body []byte) (any, error) {
	authority, err := s.Folder.Authority()
	if err != nil {
		return nil, err
	}
	caller, ended, isNode := s.Caller(r)
	if isNode && s.WasRemoved(caller.Incarnation) {
		return nil, refuse(http.StatusGone, "removed", "this node was removed from the cluster: give it an empty data directory to join again")
	}
	if r.URL.Path != CertificatePath {
		if _, voter := s.IsMember(caller); !voter || !isNode || ended {
			return nil, refuse(http.StatusForbidden, "forbidden", "the key of the cluster's authority is for its voters alone")
		}
	}
	switch r.URL.Path {
	case KeyPath:
		return s.key(authority)
	case TakePath:
		return s.take(body)
	case RotatePath:
		if err := s.Rotate(r.Context()); err != nil {
			return nil, refuse(http.StatusConflict, "not_rotated", err.Error())
		}
		return struct{}{}, nil
	}
	var asked Request
	if err := strictjson.Decode(body, &asked); err != nil {
		return nil, refuse(http.StatusBadRequest, "malformed_json", "the body is not a node's request for a certificate")
	}
	request, node, err := asked.parse()
	if err == nil {
		err = httpapi.CheckID(node.ID)
	}
	if err != nil {
		return nil, refuse(http.StatusBadRequest, "invalid_request", err.Error())
	}
	if err := s.mayAsk(r, node, caller, isNode && !ended); err != nil {
		return nil, err
	}
	if authority == nil {
		return nil, errNoKey
	}
	node.Cluster = s.ClusterID
	chain, err := authority.sign(request, node)
	if err != nil {
		return nil, refuse(http.StatusBadRequest, "invalid_request", err.Error())
	}
	s.Logger.Info("signed the certificate of a node", "id", node.ID, "incarnation", strconv.FormatUint(node.Incarnation, 16), "from", r.RemoteAddr)
	return s.withAuthorities(func(all string) any { return Answer{s.ClusterID, string(chain), all} })
}

var errNoKey = refuse(http.StatusServiceUnavailable, "no_authority", "this node does not have the key of the cluster's authority: ask a voter")

// mayAsk says why a certificate for node is not for who asks. Whoever has one gets another for
// itself, so that a join can be repeated when its token has ended; if the one that it has has ended
// too, it must be a member, and gets one for the same incarnation only: a certificate for another
// would stay valid when the member is removed. All others need a token.
func (s *Server) mayAsk(r *http.Request, node, caller nodecert.Node, valid bool) error {
	if s.WasRemoved(node.Incarnation) {
		return refuse(http.StatusGone, "removed", "node "+node.ID+" was removed from the cluster: give it an empty data directory to join again")
	}
	if s.Open != nil && s.Open() {
		if member, _ := s.IsMember(node); member {
			return nil
		}
	}
	if caller.ID == node.ID {
		if member, _ := s.IsMember(caller); valid || member && caller.Incarnation == node.Incarnation {
			return nil
		}
	}
	token, sent := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if !sent {
		return refuse(http.StatusUnauthorized, "unauthorized", "a machine that joins this cluster needs a token, which keyval token join writes: give it with -join-token-file")
	}
	switch err := s.JoinToken(token); {
	case errors.Is(err, credentials.ErrEnded):
		return refuse(http.StatusUnauthorized, "token_ended", "the token for machines that join has ended: write another with keyval token join")
	case err != nil:
		return refuse(http.StatusUnauthorized, "unauthorized", "the token is none for machines that join this cluster, or was revoked: write another with keyval token join")
	}
	return nil
}

func (s *Server) take(body []byte) (any, error) {
	var k Key
	if err := strictjson.Decode(body, &k); err != nil {
		return nil, refuse(http.StatusBadRequest, "malformed_json", "the body has no key of an authority")
	}
	return struct{}{}, s.Take(k)
}

func (s *Server) key(authority *Authority) (any, error) {
	if authority == nil {
		return nil, errNoKey
	}
	key, err := encodeKey(authority.key)
	if err != nil {
		return nil, err
	}
	return s.withAuthorities(func(all string) any { return Key{string(key), all} })
}

func (s *Server) withAuthorities(answer func(all string) any) (any, error) {
	all, err := s.Folder.authorities()
	if err != nil {
		return nil, err
	}
	return answer(string(encodeAll(all))), nil
}

func answerProblem(w http.ResponseWriter, err error) {
	p := &problem{http.StatusInternalServerError, "internal", "the certificates of this node cannot be read: its log says why"}
	_ = errors.As(err, &p)
	w.Header().Set("Content-Type", api.ProblemType)
	w.WriteHeader(p.status)
	_ = json.NewEncoder(w).Encode(api.Problem{
		Type: "about:blank", Title: http.StatusText(p.status), Status: p.status, Code: p.code, Detail: p.detail,
	})
}

// KeepKey makes the node one that signs, with what another has sent: the key is that of the first
// authority. Without a key it signs no more, and only trusts the authorities.
func (f Folder) KeepKey(k Key) error {
	all, err := certificates([]byte(k.Authorities))
	if err != nil {
		return err
	}
	if k.Key == "" {
		err = f.remove(caKey) // which it has if it used to vote
	} else {
		err = f.writeKey(k.Key, all[0])
	}
	if err != nil {
		return err
	}
	if err := f.write(caCert, encodeAll(all)); err != nil {
		return err
	}
	return f.repinRoot(all[0])
}

// writeKey comes before the authority's certificate is written. A rotation has the node trust an
// authority before it brings the key, so the two always match.
func (f Folder) writeKey(text string, of *x509.Certificate) error {
	key, err := decodeKey([]byte(text))
	if err != nil {
		return err
	}
	if !key.PublicKey.Equal(of.PublicKey) {
		return errors.New("the key is not that of the first authority")
	}
	return f.write(caKey, []byte(text))
}
