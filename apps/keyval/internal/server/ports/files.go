package ports

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/reply"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// Files are the certificates that the operator provides. A port without any uses plaintext.
type Files struct {
	Raft   certs.Files
	Verify certs.Verify
	HTTP   certs.HTTPSFiles // its Nodes are taken from Raft

	// AutoRaft and AutoHTTP give a port a self-signed certificate instead. See [certs.Unverified].
	AutoRaft, AutoHTTP bool

	// IgnoreNames keeps a client certificate from naming a user.
	IgnoreNames bool
}

func (f Files) forRaft() bool { return f.Raft != certs.Files{} || f.Verify != "" || f.AutoRaft }
func (f Files) forHTTP() bool { return f.HTTP != certs.HTTPSFiles{} || f.AutoHTTP }

// files is the mode with [Files].
type files struct {
	*member
	raft, http port
	source     *certs.Source // nil unless Raft's certificates are files
	web        *https
}

func openFiles(m *member) (*files, error) {
	f := &files{member: m}
	if err := f.openRaft(); err != nil {
		return nil, err
	}
	if !m.cfg.Files.forHTTP() {
		return f, nil
	}
	source, err := f.openHTTPS()
	if err != nil {
		return nil, errors.Join(cmdline.Usagef("HTTPS: %w", err), f.Close())
	}
	f.http, f.web = port{required, source.Server()}, &https{HTTPS: source, from: m}
	if m.cfg.Files.verifiesClients() {
		f.http.conf = closingAtExpiry(f.http.conf)
	}
	m.cfg.Peers.Lookup = f.web.lookup
	return f, nil
}

func (f *files) openRaft() (err error) {
	c := f.cfg.Files
	if !c.forRaft() {
		return nil
	}
	f.raft.step = required
	if c.AutoRaft {
		f.raft.conf, err = certs.Unverified(f.cfg.Hosts...)
		return err
	}
	// A custom transport may use addresses that are not host:port. Then there is no host to check.
	host, _, _ := net.SplitHostPort(f.cfg.RaftAddr)
	if f.source, err = certs.Open(c.Raft, certs.Options{Verify: c.Verify, Host: host, Logger: f.log}); err != nil {
		return cmdline.Usagef("certificates: %w", err)
	}
	f.raft.conf = f.source.TLS()
	return nil
}

func (f *files) openHTTPS() (*certs.HTTPS, error) {
	c := f.cfg.Files
	if c.AutoHTTP {
		return certs.OpenUnverifiedHTTPS(c.HTTP, f.cfg.Hosts...)
	}
	host, _, err := net.SplitHostPort(f.cfg.HTTPAddr)
	if err != nil {
		return nil, err
	}
	c.HTTP.Nodes, c.HTTP.ClientsOnly = c.Raft, f.cfg.PeerPort
	return certs.OpenHTTPS(c.HTTP, host, f.log)
}

// warnOfOpenPorts logs what unknown clients could do, at a node that does not use the cluster's CA.
func (m *member) warnOfOpenPorts() {
	c := m.cfg
	remedy := func(flags string) string {
		if !m.followsCluster() {
			return "restrict it to a trusted network, or give certificates with " + flags
		}
		return "run keyval secure (or start a new cluster with -secure), or restrict it to a trusted network"
	}
	if !c.Files.forRaft() && address.IsRemote(c.RaftAddr) {
		m.log.Warn("Raft's connections are not encrypted, and anyone who can reach this address can pose as a node: "+remedy("-raft-ca, -raft-cert and -raft-key"),
			"raft_addr", c.RaftAddr)
	}
	switch {
	case !address.IsRemote(c.HTTPAddr):
	case !c.Files.forHTTP():
		m.log.Warn("HTTP is not encrypted, and anyone who can reach this address can read and write everything: "+remedy("-http-cert, -http-key and -http-ca"),
			"http_addr", c.HTTPAddr)
	case !c.Files.verifiesClients():
		m.log.Warn("anyone who can reach this address can read and write everything: restrict it to a trusted network, or require client certificates with -http-ca",
			"http_addr", c.HTTPAddr)
	}
}

func (f *files) raftPort() port { return f.raft }
func (f *files) httpPort() port { return f.http }
func (f *files) https() *https  { return f.web }

// serve has nothing to check: requireClientCert runs earlier, also while the node starts.
func (f *files) serve(w http.ResponseWriter, r *http.Request, next http.Handler) {
	next.ServeHTTP(w, r)
}

func (f *files) Close() (err error) {
	if f.web != nil {
		err = f.web.Close()
	}
	if f.source != nil {
		err = errors.Join(err, f.source.Close())
	}
	return err
}

// configureAPI lets the API identify nodes and users, if their certificates can tell.
func (f *files) configureAPI(o *httpapi.Options) {
	if f.web != nil && f.web.IdentifiesNodes() {
		o.PeerNode = f.peerNode
	}
	if f.cfg.Files.namesUsers() {
		o.CertificateUser = func(r *http.Request) (string, bool) { return f.web.User(r.TLS) }
	}
}

// verifiesClients reports whether clients need a certificate.
func (f Files) verifiesClients() bool { return f.HTTP.Clients != "" }

// namesUsers reports whether that certificate also names their user.
func (f Files) namesUsers() bool { return f.verifiesClients() && !f.IgnoreNames }

// isVerified reports whether a client has shown a certificate that was verified.
func isVerified(c *tls.ConnectionState) bool { return c != nil && len(c.VerifiedChains) > 0 }

func (f *files) peerNode(r *http.Request) (id string, ok bool) {
	leaf := f.web.Node(r.TLS)
	if leaf == nil {
		return "", false
	}
	return f.holderOf(leaf)
}

// holderOf returns the node that a verified certificate from the operator belongs to, unless that is not
// a member any more. A certificate that names no node is valid for any, and is described instead.
func (m *member) holderOf(leaf *x509.Certificate) (id string, ok bool) {
	peer, named, err := nodecert.Of(leaf)
	switch {
	case err != nil:
		return "", false
	case !named:
		return describe(leaf), true
	case peer.Cluster != "" && peer.Cluster != m.id.Cluster, m.node.State().Removed(peer.Incarnation):
		return "", false
	}
	return peer.ID, true
}

// describe returns a name for the holder of a certificate, for the audit log.
func describe(leaf *x509.Certificate) string {
	switch {
	case len(leaf.DNSNames) > 0:
		return leaf.DNSNames[0]
	case len(leaf.IPAddresses) > 0:
		return leaf.IPAddresses[0].String()
	}
	return cmp.Or(leaf.Subject.CommonName, "unnamed")
}

// closeWithdrawn closes the connections of clients whose CA is no longer trusted, until ctx is done.
// Those that have a new certificate then connect with that.
func closeWithdrawn(ctx context.Context, source *certs.HTTPS, l *modeListener) {
	for {
		replaced := source.Replaced()
		l.closeTLS(source.Withdrawn)
		select {
		case <-replaced:
		case <-ctx.Done():
			return
		}
	}
}

// requireClientCert is middleware that admits only clients with a verified certificate. Others can
// only check liveness and readiness, since probes rarely have a certificate. It does not apply to
// tunnels, or to an unencryptedListener.
func requireClientCert(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		reads := r.Method == http.MethodGet || r.Method == http.MethodHead
		switch {
		case isVerified(r.TLS), tunnelOf(r) != nil, r.Context().Value(unencryptedKey{}) != nil:
			next.ServeHTTP(w, r)
		case reads && r.URL.Path == "/healthz":
			reply.JSON(w, http.StatusOK, api.Liveness{Live: true})
		case reads && r.URL.Path == reply.LivePath:
			reply.Live(w)
		case reads && r.URL.Path == "/readyz":
			status, _ := reply.Record(next, r)
			reply.JSON(w, status, api.Readiness{Ready: status == http.StatusOK, Checks: []api.Check{}})
		case strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc"):
			w.Header().Set("Connection", "close")
			reply.Status(w, reply.PermissionDenied, "this node requires a client certificate from its client CA: pass yours with --cert and --key to etcdctl")
		default:
			w.Header().Set("Connection", "close") // the next connection may have a certificate
			reply.Problem(w, reply.NewProblem(http.StatusForbidden, api.CodeCertificateRequired,
				"this node requires a client certificate from its client CA: pass yours with -cert and -key to keyval, or --cert and --key to curl"))
		}
	})
}
