package ports

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofrs/flock"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/reply"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/audit"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// clusterCA is the mode in which the cluster issues the node's certificates. It is in use at every
// step but plain.
type clusterCA struct {
	*member
	api     API
	trail   *audit.Trail
	waiting func(reason string)

	folder   authority.Folder     // empty until the node first needs one
	lock     *flock.Flock         // on an in-memory node's temporary folder; otherwise nil
	seed     *authority.Authority // derived from the secret of nodes that start together; otherwise nil
	interim  *tls.Config          // presented until the node has a certificate
	opened   chan struct{}        // closed once node is set
	hasState bool                 // as in id, which handshakes must not read while the node starts
	founded  bool                 // the cluster was secured in this run

	current  atomic.Int32           // the step that governs how connections are dialed and accepted
	loaded   atomic.Pointer[loaded] // nil until the node has a certificate
	ready    atomic.Bool            // the node knows whether authentication is required
	rotating atomic.Bool            // this node is replacing the CA

	// renewing is held while the node's certificate is replaced, which may wait for other nodes.
	// changing is held from the check of a change to the folder until it is written, and never waits
	// for another node. Lock them in this order.
	renewing, changing sync.Mutex
}

// loaded holds the certificates of both ports, which follow the files in the folder.
type loaded struct {
	raft     *certs.Source
	raftConf *tls.Config
	web      *https
}

// open prepares a node that starts with the cluster's CA. It requires TLS until its folder is read.
func (c *clusterCA) open() (err error) {
	if c.seed, err = authority.FromToken(c.cfg.JoinToken); err != nil {
		return cmdline.Usagef("invalid join token: %w", err)
	}
	c.current.Store(int32(required))
	c.interim, err = authority.InterimTLS()
	return err
}

// openFolder chooses the folder for the node's certificates. An in-memory node uses a temporary
// one, which Close removes.
func (c *clusterCA) openFolder() error {
	switch {
	case c.folder != "":
	case c.id.Dir != "":
		c.folder = authority.Folder(datadir.SecurityDir(c.id.Dir))
	default:
		f, lock, err := authority.Temporary()
		if err != nil {
			return err
		}
		c.folder, c.lock = f, lock
	}
	return nil
}

// unload stops watching the certificate files. The last certificates stay valid.
func (c *clusterCA) unload() error {
	if l := c.loaded.Load(); l != nil {
		return errors.Join(l.raft.Close(), l.web.Close())
	}
	return nil
}

// removeCertificates leaves nothing behind that would make this node look secured. A temporary folder
// keeps its lock, since the node may use it again.
func (c *clusterCA) removeCertificates() error {
	if c.id.Dir != "" { // a node that was killed while it removed them has restarted without its folder
		if err := c.openFolder(); err != nil {
			return err
		}
	}
	if err := c.unload(); err != nil || c.folder == "" {
		return err
	}
	if c.lock == nil {
		return c.folder.Remove()
	}
	files, err := os.ReadDir(string(c.folder))
	for _, f := range files {
		if name := filepath.Join(string(c.folder), f.Name()); name != c.lock.Path() {
			err = errors.Join(err, os.Remove(name))
		}
	}
	return err
}

func (c *clusterCA) Close() error {
	if c.lock == nil {
		return c.unload()
	}
	return errors.Join(c.unload(), c.lock.Close(), os.RemoveAll(string(c.folder)))
}

func (c *clusterCA) step() pb.Encryption { return pb.Encryption(c.current.Load()) }
func (c *clusterCA) inUse() bool         { return c.step() != plain }
func (c *clusterCA) invited() bool       { return authority.IsInvitation(c.cfg.JoinToken) }

// Required implements httpapi.Encryption.
func (c *clusterCA) Required() bool { return c.step() == required }

// Authorities implements httpapi.Encryption.
func (c *clusterCA) Authorities() string {
	if !c.inUse() {
		return ""
	}
	return c.folder.AuthoritiesPEM()
}

func (c *clusterCA) https() *https {
	if l := c.loaded.Load(); l != nil {
		return l.web
	}
	return nil
}

func (c *clusterCA) raftPort() port {
	if l := c.loaded.Load(); l != nil {
		return port{c.step(), l.raftConf}
	}
	return port{c.step(), c.interim}
}

func (c *clusterCA) httpPort() port {
	return port{c.step(), &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			if h := c.https(); h != nil {
				return h.Server().GetConfigForClient(hello)
			}
			return c.interim, nil
		},
	}}
}

// enableAuth waits until the cluster can take its first user, if that is still to be created.
func (c *clusterCA) enableAuth(ctx context.Context) error {
	if c.folder.Finished() {
		return nil
	}
	if c.id.Joining {
		return c.folder.Finish()
	}
	for {
		if c.node.CaughtUp() {
			if err := c.recordNewCA(ctx); err != nil {
				return fmt.Errorf("record the cluster's new CA: %w", err)
			}
			if err := c.folder.Secure(ctx, c.node); err != nil {
				return fmt.Errorf("create the cluster's first user: %w", err)
			}
			break
		}
		select {
		case <-time.After(5 * time.Millisecond):
		case <-c.node.Removed():
			return ctx.Err()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	c.founded = true
	c.auditOwn("created the user root and enabled authentication")
	return nil
}

// auditOwn records a change that this node made on its own initiative.
func (c *clusterCA) auditOwn(what string) {
	c.trail.Write(audit.Event{Kind: audit.Changed, Node: c.id.ID, Details: slog.StringValue(what)})
}

// isNode reports whether a node sent r. The two nodes need not share a cluster yet.
func (c *clusterCA) isNode(r *http.Request) bool {
	h := c.https()
	if h == nil {
		return false
	}
	leaf := h.Node(r.TLS)
	return leaf != nil && authority.OriginOf(leaf).Token == 0
}

// serve issues certificates, and checks those that nodes present.
func (c *clusterCA) serve(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if r.TLS == nil && c.Required() { // the connection was opened at an earlier step
		w.Header().Set("Connection", "close")
		if page := httpsPage(r); page != nil {
			w.Header().Set("Content-Type", htmlType)
			w.WriteHeader(http.StatusBadRequest)
			_, _ = w.Write(page) // fails only if the client is gone
			return
		}
		c.refuse(w, httpsRequired(r.Host))
		return
	}
	if r.URL.Path == authority.CertificatePath || strings.HasPrefix(r.URL.Path, authority.CertificatePath+"/") {
		w.Header().Set(api.HeaderNode, c.id.ID)
		c.audited(w, r, c.serveCertificates)
		return
	}
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		if refusal := c.checkNode(r); refusal != nil {
			w.Header().Set("Connection", "close")           // or the answer would wait for the body of a stream
			w.Header().Set(api.HeaderCluster, c.id.Cluster) // a rebuilt cluster may have the same CA
			c.refuse(w, refusal)
			return
		}
	}
	if c.withholdsReasons(r) {
		w.Header().Set(api.HeaderNode, c.id.ID)
		w.Header().Set("Cache-Control", "no-store")
		reply.JSON(w, http.StatusServiceUnavailable, api.Readiness{Checks: []api.Check{}})
		return
	}
	if !c.mayServe(r) {
		c.api.Starting(w, r)
		return
	}
	next.ServeHTTP(w, r)
}

func (c *clusterCA) refuse(w http.ResponseWriter, p *api.Problem) {
	w.Header().Set(api.HeaderNode, c.id.ID)
	reply.Problem(w, p)
}

// serveCertificates serves the paths below /certificate.
func (c *clusterCA) serveCertificates(w http.ResponseWriter, r *http.Request) {
	// Renewal needs no quorum. The key is handed over only by the current membership.
	if leaf, _ := c.nodeCertificate(r); leaf != nil {
		if behind := c.catchUp(r.Context()); behind != nil && r.URL.Path != authority.CertificatePath {
			c.refuse(w, behind)
			return
		}
	}
	issuer := &authority.Server{
		Folder: c.folder, ClusterID: c.id.Cluster,
		Caller: c.caller, IsMember: c.isMember,
		WasRemoved: func(incarnation uint64) bool { return c.node.Registry().Removed(incarnation) },
		IsJoining:  func(n nodecert.Node) bool { return !c.hasJoined(n) },
		Open:       func() bool { return !c.Required() },
		JoinToken:  c.checkJoinToken,
		PassOn:     c.passOn, Logger: c.log,
		Prepare: c.prepareAuthority,
		Take:    func(k authority.Key) error { return c.takeAuthority(context.Background(), k) },
		Taking:  &c.changing,
		Rotate:  c.rotateAuthority,
	}
	issuer.ServeHTTP(w, r)
}

// audited records a request for a certificate or for the CA key.
func (c *clusterCA) audited(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
	n, _, isNode := c.caller(r)
	if isNode && r.Header.Get(api.HeaderForwardedBy) != "" { // the forwarding node records it
		serve(w, r)
		return
	}
	answer := &statusRecorder{ResponseWriter: w, status: http.StatusOK}
	serve(answer, r)
	e := audit.Event{Kind: audit.Changed, From: r.RemoteAddr, Request: r.Method + " " + r.URL.Path, Status: answer.status, Node: n.ID}
	switch {
	case answer.status == http.StatusUnauthorized:
		e.Kind = audit.LoginFailed
	case answer.status == http.StatusForbidden:
		e.Kind = audit.Refused
	case answer.status >= http.StatusBadRequest:
		e.Kind = audit.NotChanged
	}
	if id, _, ok := credentials.ParseToken(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")); ok {
		e.Details = slog.GroupValue(slog.Uint64("token", id))
	}
	c.trail.Write(e)
}

// statusRecorder is a ResponseWriter that remembers the status code.
type statusRecorder struct {
	http.ResponseWriter
	status int
}

func (w *statusRecorder) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

// checkJoinToken checks a token at the leader: a follower may not know yet that it was revoked.
func (c *clusterCA) checkJoinToken(text string) error {
	if !c.leads() || c.readBarrier(context.Background()) != nil {
		return authority.ErrNotLeading
	}
	_, err := c.api.Credentials.JoinToken(text)
	return err
}

// mayServe reports whether a node that has just started can serve r. While the node is behind, it
// cannot know whether authentication is required, so it admits only other nodes and probes.
func (c *clusterCA) mayServe(r *http.Request) bool {
	if c.admitsClients() {
		return true
	}
	if _, isNode := c.peerNode(r); isNode || slices.Contains([]string{"/healthz", reply.LivePath, "/readyz"}, r.URL.Path) {
		return true
	}
	return c.loadsAccess(r.Context())
}

// loadsAccess is admitsClients after a look at the log, which has the rules. Without a quorum the node never
// catches up, but operators need its status.
func (c *clusterCA) loadsAccess(ctx context.Context) bool {
	return c.node.LoadAccess(ctx) == nil && c.admitsClients()
}

// KnowsAccess reports whether the node can tell if authentication is required. The node must be open.
func (s *Security) KnowsAccess(ctx context.Context) bool {
	return !s.ca.inUse() || s.ca.admitsClients() || s.ca.loadsAccess(ctx)
}

// withholdsReasons reports whether r asks why the node is not ready, before the node can tell users
// from other clients. Only a request with credentials is worth reading the rules from the log.
func (c *clusterCA) withholdsReasons(r *http.Request) bool {
	if r.URL.Path != "/readyz" || c.admitsClients() {
		return false
	}
	if q := r.URL.Query(); q.Has("verbose") || q.Has("exclude") { // etcd's checks
		return false
	}
	if _, isNode := c.peerNode(r); isNode {
		return false
	}
	return r.Header.Get("Authorization") == "" || c.node.LoadAccess(r.Context()) != nil
}

// admitsClients reports whether the node knows if authentication is required. It then stays true.
func (c *clusterCA) admitsClients() bool {
	if !c.ready.Load() && (c.node.Access().Enforced() || c.node.CaughtUp()) {
		c.ready.Store(true)
	}
	return c.ready.Load()
}

// maxPassedOn limits a forwarded response to a joining node, in bytes.
const maxPassedOn = 1 << 20

// passOn forwards a request with a join token to the leader, which knows every token and has the CA
// key. It reports whether it wrote a response.
func (c *clusterCA) passOn(w http.ResponseWriter, r *http.Request, body []byte) bool {
	leader, known := c.node.Leader()
	if !known || leader.ID == c.id.ID || leader.HTTPAddr == "" || r.Header.Get("Authorization") == "" || r.Header.Get(api.HeaderForwardedBy) != "" {
		return false
	}
	ctx, cancel := context.WithTimeout(r.Context(), membership.RequestTimeout)
	defer cancel()
	ask, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+leader.HTTPAddr+r.URL.Path, bytes.NewReader(body))
	if err != nil {
		return false
	}
	ask.Header.Set("Authorization", r.Header.Get("Authorization"))
	ask.Header.Set(api.HeaderForwardedBy, c.id.ID)
	answer, err := c.cfg.Peers.HTTP.Do(ask)
	if err != nil {
		return false
	}
	defer answer.Body.Close() //nolint:errcheck // it was only read
	w.Header().Set("Content-Type", answer.Header.Get("Content-Type"))
	w.WriteHeader(answer.StatusCode)
	_, _ = io.Copy(w, io.LimitReader(answer.Body, maxPassedOn)) // the node may be gone
	return true
}
