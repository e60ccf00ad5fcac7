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

// secured is what a node has of a cluster that made its own authority.
type secured struct {
	folder authority.Folder
	hosts  []string // at which this node is reached
	seed   *authority.Authority

	https    atomic.Pointer[https] // nil until the node has a certificate
	meantime *tls.Config           // what it shows until then
	node     atomic.Pointer[node.Node]
	ready    atomic.Bool  // it has seen whether credentials are demanded
	founded  bool         // in this run
	asking   *http.Client // of other nodes
	using    atomic.Pointer[using]
	opened   chan struct{} // closed once node is set; nil for a node that starts without state
	renewing sync.Mutex    // held while the node's certificate is replaced
	taking   sync.Mutex    // held while a step of a rotation is checked and taken
	rotating sync.Mutex    // held while the authority is replaced
	changing sync.Mutex    // held while files in folder are written, once the node runs
}

// using is what follows the files for both ports.
type using struct {
	raft *certs.Source
	web  *certs.HTTPS
}

// isSecured says whether the cluster's own authority is to be used, or is already.
func (c Config) isSecured() bool {
	return c.Secure || c.JoinToken.Secret != "" || !c.InMemory() && authority.Folder(datadir.SecurityDir(c.Dir)).Exists()
}

// isInvited says whether a cluster has written the token that the node joins with. Then there is one,
// and none to form, however many nodes are expected.
func (c *secured) isInvited(cfg Config) bool {
	return c != nil && c.seed == nil && cfg.JoinToken.Secret != ""
}

// openSecured prepares a node whose certificates come from its cluster.
func (s *server) openSecured() error {
	seed, err := authority.FromToken(s.cfg.JoinToken)
	if err != nil {
		return cmdline.Usagef("the join token: %w", err)
	}
	meantime, err := authority.Meantime()
	if err != nil {
		return err
	}
	s.secured = &secured{seed: seed, meantime: meantime, hosts: s.cfg.hosts()}
	s.tls = meantime // until the transport is there to stay
	return nil
}

// hosts are the names and addresses that clients and nodes may know this one by.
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
			continue // of a transport with addresses of its own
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

// settings are those for who connects to the HTTP port.
func (c *secured) settings() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			if h := c.https.Load(); h != nil {
				return h.Server().GetConfigForClient(hello)
			}
			return c.meantime, nil
		},
	}
}

// demandCredentials gives a cluster that is new, or was open, its first user. Nobody is served
// before.
func (s *server) demandCredentials(ctx context.Context) error {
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
		return fmt.Errorf("give the cluster its first user: %w", err)
	}
	s.secured.founded = true
	s.auditOwn("made the user root, and has everybody log in")
	return nil
}

// certifyFounder is for the one of several nodes that is to found their cluster, which has a name now.
func (s *server) certifyFounder(ctx context.Context, peers *membership.Client) error {
	if s.secured == nil {
		return nil
	}
	if err := s.secured.folder.Begin(); err != nil {
		return err
	}
	return s.certify(ctx, peers)
}

// isNode says whether a node sent r, which this one may not have a cluster with yet.
func (c *secured) isNode(r *http.Request) bool {
	h := c.https.Load()
	if h == nil {
		return false
	}
	leaf := h.Node(r.TLS)
	return leaf != nil && authority.OriginOf(leaf).Token == 0
}

// sayCredentials tells who has founded a secured cluster how it goes on.
func (s *server) sayCredentials(stdout io.Writer) {
	if s.secured == nil || !s.secured.founded {
		return
	}
	addr := s.cfg.peerHTTPAddr()
	_, _ = fmt.Fprintf(stdout, "log in as root: keyval login -token-file %s https://%s\n", s.secured.folder.RootToken(), addr)
	_, _ = fmt.Fprintf(stdout, "let another node join: keyval token join > FILE, and there keyval -id NAME -join %s -join-token-file FILE DIR\n", addr)
}
