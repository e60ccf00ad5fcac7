package server

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/authority"
	"github.com/forkbikash/keyval/apps/keyval/membership"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// web returns the TLS state of the HTTP port.
func (s *server) web() *https {
	if s.secured != nil {
		return s.secured.https.Load()
	}
	return s.https
}

// certificateUser returns the user named in the client's certificate.
func (s *server) certificateUser(r *http.Request) (name string, ok bool) { return s.https.User(r.TLS) }

// securedHandler is the middleware of a secured cluster. It issues certificates and checks those
// that nodes present.
func (s *server) securedHandler(next http.Handler, checker *credentials.Checker) http.Handler {
	certificates := s.audited(s.issuer(checker))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == authority.CertificatePath || strings.HasPrefix(r.URL.Path, authority.CertificatePath+"/") {
			w.Header().Set(api.HeaderNode, s.id.nodeID)
			certificates.ServeHTTP(w, r)
			return
		}
		if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
			if refusal := s.checkNode(r); refusal != nil {
				w.Header().Set("Connection", "close") // or the answer would wait for the body of a stream
				writeProblem(w, s.id.nodeID, *refusal)
				return
			}
		}
		if !s.secured.ready.Load() && !s.mayServe(r) {
			s.gate.refuse(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// issuer serves the paths below /certificate.
func (s *server) issuer(checker *credentials.Checker) http.Handler {
	issuer := &authority.Server{
		Folder: s.secured.folder, ClusterID: s.id.clusterID,
		Caller: s.caller, IsMember: s.isMember,
		WasRemoved: func(incarnation uint64) bool { return s.node.Registry().Removed(incarnation) },
		IsJoining:  func(n nodecert.Node) bool { return !s.hasJoined(n) },
		Open:       func() bool { return !s.steps.Required() },
		JoinToken:  func(text string) error { return s.checkJoinToken(checker, text) },
		PassOn:     s.passOn, Logger: s.log,
		Prepare: s.prepareAuthority,
		Take:    func(k authority.Key) error { return s.takeAuthority(context.Background(), k) },
		Taking:  &s.secured.taking,
		Rotate:  s.rotateAuthority,
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Renewal needs no quorum. The key is handed over only by the current membership.
		if leaf, _ := s.nodeCertificate(r); leaf != nil && !s.catchUp(r.Context()) && r.URL.Path != authority.CertificatePath {
			writeProblem(w, s.id.nodeID, *noLeader())
			return
		}
		issuer.ServeHTTP(w, r)
	})
}

// checkJoinToken checks a token at the leader: a follower may not know yet that it was revoked.
func (s *server) checkJoinToken(checker *credentials.Checker, text string) error {
	if leader, _ := s.node.Leader(); leader.ID != s.id.nodeID || s.readBarrier(context.Background()) != nil {
		return authority.ErrNotLeading
	}
	_, err := checker.JoinToken(text)
	return err
}

// mayServe reports whether a node that has just started can serve r. While the node is behind, it
// cannot know whether authentication is required, so it admits only other nodes and probes.
func (s *server) mayServe(r *http.Request) bool {
	if s.node.Access().Enforced() || s.node.CaughtUp() {
		s.secured.ready.Store(true)
		return true
	}
	_, isNode := s.peerNode(r)
	return isNode || slices.Contains([]string{"/healthz", livePath, "/readyz"}, r.URL.Path)
}

// maxPassedOn limits a forwarded response to a joining node, in bytes.
const maxPassedOn = 1 << 20

// passOn forwards a request with a join token to the leader, which knows every token and has the CA
// key. It reports whether it wrote a response.
func (s *server) passOn(w http.ResponseWriter, r *http.Request, body []byte) bool {
	leader, known := s.node.Leader()
	if !known || leader.ID == s.id.nodeID || leader.HTTPAddr == "" || r.Header.Get("Authorization") == "" || r.Header.Get(api.HeaderForwardedBy) != "" {
		return false
	}
	ctx, cancel := context.WithTimeout(r.Context(), membership.AskTimeout)
	defer cancel()
	ask, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+leader.HTTPAddr+r.URL.Path, bytes.NewReader(body))
	if err != nil {
		return false
	}
	ask.Header.Set("Authorization", r.Header.Get("Authorization"))
	ask.Header.Set(api.HeaderForwardedBy, s.id.nodeID)
	answer, err := s.secured.asking.Do(ask)
	if err != nil {
		return false
	}
	defer answer.Body.Close() //nolint:errcheck // it was only read
	w.Header().Set("Content-Type", answer.Header.Get("Content-Type"))
	w.WriteHeader(answer.StatusCode)
	_, _ = io.Copy(w, io.LimitReader(answer.Body, maxPassedOn)) // the node may be gone
	return true
}
