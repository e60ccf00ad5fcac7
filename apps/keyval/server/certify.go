package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/authority"
	"github.com/forkbikash/keyval/apps/keyval/certs"
	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/membership"
	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// inCert returns the identity that the node's certificate should carry.
func (id *identity) inCert() nodecert.Node {
	return nodecert.Node{Cluster: id.clusterID, ID: id.nodeID, Incarnation: id.incarnation}
}

// certify ensures that the node has a certificate for its current identity, and that both ports use
// it.
func (s *server) certify(ctx context.Context, peers *membership.Client) error {
	if s.secured == nil {
		return nil
	}
	if err := s.ensureAuthority(); err != nil {
		return err
	}
	if err := s.ensureCertificate(ctx, peers); err != nil {
		return err
	}
	if s.https != nil { // since greeting the others, the node has a new incarnation or became the founder
		return s.useFiles(ctx)
	}
	return s.useCertificate(peers)
}

// ensureAuthority creates the CA of a new cluster, or of one that is being secured.
func (s *server) ensureAuthority() error {
	f, id := s.secured.folder, &s.id
	if f.Exists() {
		return nil
	}
	if s.secured.seed != nil && !id.stateful {
		return f.Keep(s.secured.seed)
	}
	switch {
	case id.stateful:
		members, err := node.StoredMembers(id.store, id.snapshots)
		if err != nil {
			return err
		}
		if len(members) > 1 {
			return fmt.Errorf("%s belongs to an open cluster of %d nodes, which cannot be secured one by one: start it as before, and secure all of them with keyval secure", s.cfg.Dir, len(members))
		}
	case s.cfg.BootstrapExpect > 0 && !s.secured.isInvited(s.cfg):
		return cmdline.Usagef("nodes that start together need a shared secret: create it with keyval token new, and give each node the same file with -join-token-file")
	case !id.founding && s.cfg.JoinToken.Secret == "":
		return cmdline.Usagef("a node that joins a secured cluster needs a token: create one on that cluster with keyval token join, and pass it with -join-token-file")
	case !id.founding:
		return nil // the cluster has one
	}
	a := s.secured.seed
	if a == nil {
		var err error
		if a, err = authority.New(); err != nil {
			return err
		}
	}
	if err := f.Begin(); err != nil {
		return err
	}
	return f.Keep(a)
}

func (s *server) ensureCertificate(ctx context.Context, peers *membership.Client) error {
	f, self := s.secured.folder, s.id.inCert()
	need, err := f.Need(self, s.secured.hosts)
	if err != nil || need == authority.NeedsNone {
		return err
	}
	own, err := f.Authority()
	if err != nil {
		return err
	}
	if own != nil {
		return f.IssueFor(own, self, s.originAtStart(), s.secured.hosts)
	}
	if need == authority.NeedsSoon {
		return nil // renewed in the background once the node runs
	}
	return s.askForCertificate(ctx, peers)
}

// originAtStart returns the origin of a certificate that this node signs for itself before Raft
// runs.
func (s *server) originAtStart() authority.Origin {
	member := s.id.founding || s.id.stateful && !s.secured.hasJoinCertificate()
	return authority.Origin{Key: !member}
}

// useCertificate makes both ports use the certificate files, and reload them when they change.
func (s *server) useCertificate(peers *membership.Client) error {
	source, web, err := s.openCertificates()
	if err != nil {
		return err
	}
	s.steps.files = []func() error{source.Close, web.Close}
	s.tls, s.https = source.TLS(), newHTTPS(web)
	s.secured.https.Store(s.https)
	peers.Lookup = s.https.lookup
	s.secured.asking = peers.HTTP
	return nil
}

func (s *server) openCertificates() (*certs.Source, *certs.HTTPS, error) {
	f := s.secured.folder
	files := certs.Files{CA: f.CA(), Cert: f.Cert(), Key: f.Key()}
	// Peers are identified by the node in their certificate, so host names need no check.
	source, err := certs.Open(files, certs.Options{Verify: certs.VerifyCA, Refuse: s.secured, Logger: s.log})
	if err != nil {
		return nil, nil, err
	}
	web, err := certs.OpenHTTPS(certs.HTTPSFiles{Cert: f.Cert(), Key: f.Key(), Nodes: files, AnyHost: true}, "", s.log)
	if err != nil {
		return nil, nil, errors.Join(err, source.Close())
	}
	s.secured.certSources.Store(&certSources{source, web})
	return source, web, nil
}

// renewJoinCertificate replaces a join certificate that is about to expire. A node may wait for its
// cluster longer than the certificate is valid.
func (s *server) renewJoinCertificate(ctx context.Context, peers *membership.Client) error {
	s.secured.renewing.Lock()
	defer s.secured.renewing.Unlock()
	if need, err := s.secured.folder.Need(s.id.inCert(), s.secured.hosts); err != nil || need == authority.NeedsNone {
		return err
	}
	if err := s.askForCertificate(ctx, peers); err != nil {
		return err
	}
	return s.useFiles(ctx)
}

// askForCertificate requests a certificate from the cluster. It authenticates with the join token
// or with the node's previous certificate.
func (s *server) askForCertificate(ctx context.Context, peers *membership.Client) error {
	f, recorded := s.secured.folder, s.recordedAddrs()
	addrs := append(s.joinAddrs(), recorded...)
	if len(addrs) == 0 {
		return fmt.Errorf("the certificate of %s is no longer valid, and only its cluster can issue a new one: list nodes of the cluster with -join", s.id.nodeID)
	}
	s.gate.wait("this node is waiting for a certificate from its cluster")
	asking, err := s.certificateClient(peers)
	if err != nil {
		return err
	}
	request, err := f.Request(s.id.inCert(), s.secured.hosts)
	if err != nil {
		return err
	}
	var final error
	refused := map[string]bool{} // by recorded address
	err = asking.Retry(ctx, addrs, func(addr string) error {
		var answer authority.Answer
		err := asking.Call(ctx, membership.RequestTimeout, http.MethodPost, addr, authority.CertificatePath, request, &answer)
		if err == nil {
			return f.Accept(answer)
		}
		// A member may be too far behind to know this node, or another program may have its address
		// now.
		if slices.Contains(recorded, addr) && isRefusal(addr, err) && !membership.WasRemoved(err) {
			if refused[addr] = true; len(refused) < len(recorded) {
				return errors.New(err.Error()) // drop the type, so that Retry continues
			}
		}
		if final = permanentError(addr, err); final != nil {
			return new(membership.Refusal)
		}
		return err
	})
	return cmp.Or(final, err)
}

// certificateClient returns a client that presents the join token and the node's old certificate,
// whichever of them the node has.
func (s *server) certificateClient(peers *membership.Client) (*membership.Client, error) {
	conf, err := s.secured.folder.TLS()
	token := s.cfg.JoinToken
	// A member trusts the CAs on its disk: the one in its token may have been rotated.
	if token.Secret != "" && (err != nil || !s.id.stateful) {
		old := conf
		if conf = token.TLS(); err == nil { // the certificate suffices once the node is admitted
			conf.GetClientCertificate = old.GetClientCertificate
		}
	} else if err != nil {
		return nil, err
	}
	c := membership.New(s.log)
	c.Self = peers.Self
	c.HTTP = membership.NewHTTP(dialer(conf))
	c.HTTP.Transport = &bearer{token.Secret, c.HTTP.Transport}
	return c, nil
}

// recordedAddrs returns the other members' HTTP addresses from the data directory, except those in
// -join. Raft cannot run without a certificate, so this replays the log, which takes about as long
// as a normal start.
func (s *server) recordedAddrs() (addrs []string) {
	if !s.id.stateful {
		return nil
	}
	remains, err := s.id.remains()
	if err != nil {
		s.log.Warn("cannot read the other members' addresses from the data directory", "error", err)
		return nil
	}
	named := s.joinAddrs()
	for _, m := range remains.Members {
		if m.ID != s.id.nodeID && m.HTTPAddr != "" && !slices.Contains(named, m.HTTPAddr) {
			addrs = append(addrs, m.HTTPAddr)
		}
	}
	return addrs
}

// remains reads the newest intact snapshot and the log after it.
func (id *identity) remains() (*node.StoredState, error) {
	list, err := id.snapshots.List()
	if err != nil {
		return nil, err
	}
	if len(list) == 0 {
		return node.ReadStoredState(nil, nil, id.store)
	}
	var errs []error
	for _, listed := range list {
		meta, state, err := id.snapshots.Open(listed.ID)
		if err == nil {
			var remains *node.StoredState
			remains, err = node.ReadStoredState(meta, state, id.store)
			_ = state.Close() // it was only read
			if err == nil {
				return remains, nil
			}
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// isRefusal reports whether asking addr again would have the same result.
func isRefusal(addr string, err error) bool {
	return errors.As(err, new(*membership.Refusal)) || permanentError(addr, err) != nil
}

// permanentError explains err if no token or certificate could make the request to addr succeed.
// Otherwise it returns nil.
func permanentError(addr string, err error) error {
	switch {
	case errors.Is(err, pinned.ErrOtherAuthority):
		return fmt.Errorf("refusing to send the join token to %s: %w", addr, pinned.ErrOtherAuthority)
	case errors.Is(err, http.ErrSchemeMismatch), errors.As(err, new(tls.RecordHeaderError)):
		return fmt.Errorf("%s does not serve HTTPS: its cluster is not secured, or this is not a node's HTTP address", addr)
	}
	return nil
}

// bearer sends a token with each request.
type bearer struct {
	token string
	http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (b *bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	if b.token != "" {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+b.token)
	}
	return b.RoundTripper.RoundTrip(r)
}

// dialer returns a dial function that uses TLS regardless of the URL's scheme.
func dialer(conf *tls.Config) func(ctx context.Context, network, addr string) (net.Conn, error) {
	d := &tls.Dialer{NetDialer: &net.Dialer{Timeout: peerTimeout}, Config: conf}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, peerTimeout)
		defer cancel()
		return d.DialContext(ctx, network, addr)
	}
}

const (
	// renewEvery is how often a node checks whether it needs a new certificate.
	renewEvery = 10 * time.Second
	// fetchEvery replaces renewEvery on a node that has just joined or lacks the CA key.
	fetchEvery = time.Second
)

// keepCertificate renews this node's certificate before it expires, and fetches the CA key once the
// node votes. It runs until ctx is done.
func (s *server) keepCertificate(ctx context.Context, peers *membership.Client) {
	if s.secured == nil {
		return
	}
	failed := "" // the last error logged, to avoid repeating it
	for {
		wait := renewEvery
		if own, err := s.secured.folder.Authority(); own == nil && err == nil || s.secured.hasJoinCertificate() {
			wait = fetchEvery
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
		err := errors.Join(s.fetchKey(ctx, peers), s.renew(ctx, peers))
		if err != nil && ctx.Err() == nil && err.Error() != failed {
			s.log.Warn("cannot update this node's certificates, retrying", "error", err)
		}
		failed = ""
		if err != nil {
			failed = err.Error()
		}
	}
}

// fetchKey gets the CA key from another voter.
func (s *server) fetchKey(ctx context.Context, peers *membership.Client) error {
	own, err := s.secured.folder.Authority()
	if _, voter := s.isMember(s.id.inCert()); err != nil || own != nil || !voter {
		return err
	}
	var key authority.Key
	if err := s.askMembers(ctx, peers, authority.KeyPath, struct{}{}, &key); err != nil {
		if errors.Is(err, errNoOtherMember) {
			return fmt.Errorf("the cluster's CA key is lost, so nodes cannot join or renew their certificates: restore ca.key in %s from a backup", s.secured.folder)
		}
		return fmt.Errorf("fetch the cluster's CA key: %w", err)
	}
	s.secured.changing.Lock()
	defer s.secured.changing.Unlock()
	if own, err := s.secured.folder.Authority(); err != nil || own != nil {
		return err // a rotation installed a key in the meantime
	}
	return s.secured.folder.KeepKey(key)
}

// hasJoinCertificate reports whether the node's certificate was issued before it was a member.
func (c *secured) hasJoinCertificate() bool {
	cert, err := c.folder.Certificate()
	return err == nil && cert != nil && authority.OriginOf(cert) != authority.Origin{}
}

// replaceJoinCertificate gives a node that has just joined a member's certificate.
func (s *server) replaceJoinCertificate(ctx context.Context, peers *membership.Client) {
	if s.secured == nil || !s.secured.hasJoinCertificate() {
		return
	}
	if err := s.renew(ctx, peers); err != nil {
		s.log.Debug("the join certificate was not replaced yet", "error", err) // keepCertificate retries
	}
}

// renew replaces a certificate that is due for renewal, and makes both ports use the new one.
func (s *server) renew(ctx context.Context, peers *membership.Client) error {
	s.secured.renewing.Lock()
	defer s.secured.renewing.Unlock()
	f, self := s.secured.folder, s.id.inCert()
	needed, signed, err := s.signOwn(self)
	if !needed || err != nil {
		return err
	}
	if !signed {
		request, err := f.Request(self, s.secured.hosts)
		if err != nil {
			return err
		}
		var answer authority.Answer
		if err := s.askMembers(ctx, peers, authority.CertificatePath, request, &answer); err != nil {
			return fmt.Errorf("renew the certificate: %w", err)
		}
		s.secured.changing.Lock()
		err = f.Accept(answer)
		s.secured.changing.Unlock()
		if err != nil {
			return err
		}
	}
	return s.useFiles(ctx)
}

// signOwn reports whether this node needs another certificate, and whether it has signed one itself.
func (s *server) signOwn(self nodecert.Node) (needed, signed bool, err error) {
	s.secured.changing.Lock()
	defer s.secured.changing.Unlock()
	f := s.secured.folder
	need, err := f.Need(self, s.secured.hosts)
	forJoin, joined := s.secured.hasJoinCertificate(), s.hasJoined(self)
	if err != nil || need == authority.NeedsNone && (!forJoin || !joined) {
		return false, false, err
	}
	own, err := f.Authority()
	if err != nil || own == nil {
		return true, false, err
	}
	return true, true, f.IssueFor(own, self, authority.Origin{Key: forJoin && !joined}, s.secured.hosts)
}

// useFiles returns once both ports use the current certificate files. It also reconnects the stream
// to the leader, which would end when the certificate that opened it does.
func (s *server) useFiles(ctx context.Context) error {
	now := s.secured.certSources.Load()
	err := errors.Join(now.raft.Refresh(ctx), now.web.Refresh(ctx))
	if s.steps.reconnect != nil {
		s.steps.reconnect()
	}
	return err
}

var errNoOtherMember = errors.New("there is no other member to ask")

// askMembers tries the members in turn until one answers.
func (s *server) askMembers(ctx context.Context, peers *membership.Client, path string, in, out any) error {
	err := errNoOtherMember
	for _, addr := range peers.Resolve(ctx, append(s.node.PeerHTTPAddrs(), s.joinAddrs()...)) {
		if err = peers.Call(ctx, membership.RequestTimeout, http.MethodPost, addr, path, in, out); err == nil {
			return nil
		}
	}
	return err
}
