package server

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/apps/keyval/authority"
	"github.com/forkbikash/keyval/apps/keyval/certs"
	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/datadir"
	"github.com/forkbikash/keyval/apps/keyval/membership"
	"github.com/forkbikash/keyval/core/node"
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
