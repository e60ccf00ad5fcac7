package server

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/apps/keyval/authority"
	"github.com/forkbikash/keyval/apps/keyval/certs"
	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/datadir"
	"github.com/forkbikash/keyval/apps/keyval/membership"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// secured is a node's state in a cluster that has its own CA.
type secured struct {
	folder authority.Folder
	hosts  []string // this node's host names and addresses
	seed   *authority.Authority

	https       atomic.Pointer[https] // nil until the node has a certificate
	interim     *tls.Config           // presented until then
	node        atomic.Pointer[node.Node]
	ready       atomic.Bool  // the node knows whether authentication is required
	founded     bool         // the cluster was secured in this run
	asking      *http.Client // for requests to other nodes
	certSources atomic.Pointer[certSources]
	opened      chan struct{} // closed once node is set; nil for a node that starts without state
	renewing    sync.Mutex    // held while the node's certificate is replaced
	taking      sync.Mutex    // held while a step of a rotation is checked and taken
	rotating    sync.Mutex    // held while the authority is replaced
	changing    sync.Mutex    // held while files in folder are written, once the node runs
}

// certSources reload the certificate files of the two ports.
type certSources struct {
	raft *certs.Source
	web  *certs.HTTPS
}

// isSecured reports whether the node uses, or is about to use, the cluster's own CA.
func (c Config) isSecured() bool {
	return c.Secure || c.JoinToken.Secret != "" || !c.InMemory() && authority.Folder(datadir.SecurityDir(c.Dir)).Exists()
}

// isInvited reports whether an existing cluster issued the node's join token. In that case there is
// no cluster to form, whatever -bootstrap-expect says.
func (c *secured) isInvited(cfg Config) bool {
	return c != nil && c.seed == nil && cfg.JoinToken.Secret != ""
}

// openSecured prepares a node whose certificates come from its cluster.
func (s *server) openSecured() error {
	seed, err := authority.FromToken(s.cfg.JoinToken)
	if err != nil {
		return cmdline.Usagef("invalid join token: %w", err)
	}
	interim, err := authority.Meantime()
	if err != nil {
		return err
	}
	s.secured = &secured{seed: seed, interim: interim, hosts: s.cfg.hosts()}
	s.tls = interim // until the node has its certificate
	return nil
}

// hosts returns the names and addresses under which clients and peers may reach this node.
func (c Config) hosts() []string {
	var all []string
	add := func(host string) {
		if host != "" && !slices.Contains(all, host) && address.CheckHost(host) == nil {
			all = append(all, host)
		}
	}
	local := false
	for _, addr := range []string{c.peerHTTPAddr(), c.HTTPAddr, c.peerRaftAddr(), c.RaftAddr} {
		host, _, err := net.SplitHostPort(addr)
		if err != nil {
			continue // a transport with its own address format
		}
		local = local || address.IsLoopback(addr) || address.IsWildcard(addr)
		if !address.IsWildcard(addr) {
			add(host)
		}
	}
	if local {
		for _, host := range []string{"localhost", "127.0.0.1", "::1"} {
			add(host)
		}
	}
	for _, host := range c.CertHosts {
		add(host)
	}
	return all
}

// settings returns the server TLS configuration of the HTTP port.
func (c *secured) settings() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			if h := c.https.Load(); h != nil {
				return h.Server().GetConfigForClient(hello)
			}
			return c.interim, nil
		},
	}
}

// enableAuth creates the first user of a new or newly secured cluster. No requests are served until
// it returns.
func (s *server) enableAuth(ctx context.Context) error {
	if s.secured == nil || s.secured.folder.Finished() {
		return nil
	}
	if s.id.joining {
		return s.secured.folder.GiveUp()
	}
	if !s.await(ctx, s.node.CaughtUp) {
		return ctx.Err()
	}
	var err error
	if !s.await(ctx, func() bool {
		err = s.secured.folder.Secure(ctx, s.node)
		return !authority.TooEarly(err)
	}) {
		return ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("create the cluster's first user: %w", err)
	}
	s.secured.founded = true
	s.auditOwn("created the user root and enabled authentication")
	return nil
}

// certifyFounder certifies the node that bootstrapping chose as founder, now that the cluster has
// an ID.
func (s *server) certifyFounder(ctx context.Context, peers *membership.Client) error {
	if s.secured == nil {
		return nil
	}
	if err := s.secured.folder.Begin(); err != nil {
		return err
	}
	return s.certify(ctx, peers)
}

// isNode reports whether a node sent r. The two nodes need not share a cluster yet.
func (c *secured) isNode(r *http.Request) bool {
	h := c.https.Load()
	if h == nil {
		return false
	}
	leaf := h.Node(r.TLS)
	return leaf != nil && authority.OriginOf(leaf).Token == 0
}

// printLoginHints prints the next steps after founding a secured cluster.
func (s *server) printLoginHints(stdout io.Writer) {
	if s.secured == nil || !s.secured.founded {
		return
	}
	addr := s.cfg.peerHTTPAddr()
	_, _ = fmt.Fprintf(stdout, "log in as root: keyval login -token-file %s https://%s\n", s.secured.folder.RootToken(), addr)
	_, _ = fmt.Fprintf(stdout, "let another node join: keyval token join > FILE, and there keyval -id NAME -join %s -join-token-file FILE DIR\n", addr)
}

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
	ctx, cancel := context.WithTimeout(r.Context(), membership.RequestTimeout)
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
