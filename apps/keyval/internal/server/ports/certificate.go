package ports

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// ensureCertificate returns once both ports use a certificate for the node's current identity.
func (c *clusterCA) ensureCertificate(ctx context.Context) error {
	if c.https() == nil { // the first call of this start
		if err := c.useToken(); err != nil {
			return err
		}
	}
	if err := c.ensureAuthority(); err != nil {
		return err
	}
	if err := c.obtainCertificate(ctx); err != nil {
		return err
	}
	c.cfg.Peers.AuthAdvice = c.authAdvice()
	if c.https() != nil { // since greeting the others, the node has a new incarnation or became the founder
		return c.useFiles(ctx)
	}
	return c.load()
}

// useToken makes a node that has never been a member follow the token that it has now, and not that of
// an earlier start. A member does not need its token until it loses its data.
func (c *clusterCA) useToken() error {
	token := c.cfg.JoinToken
	if token.Secret == "" {
		return nil
	}
	if c.id.Stateful {
		if c.folder.Exists() && !c.usesTokenCA() {
			c.log.Warn(otherCAWarning)
		}
		return nil
	}
	discarded, err := c.folder.Provision(token)
	if discarded {
		c.log.Info("the join token has changed, and this node has never been a member: discarded the certificates of the earlier token")
	}
	return err
}

const (
	renewTokenAdvice = ", so a node without data cannot join with it: replace it with a token from keyval token join"
	otherCAWarning   = "the join token is for another CA than this cluster's" + renewTokenAdvice
)

// watchToken warns once when the node's join token stops working. Otherwise that shows only when the
// node has lost its data.
func (c *clusterCA) watchToken(ctx context.Context) {
	if !c.usesTokenCA() { // it has none, or useToken has warned
		return
	}
	checker := credentials.NewChecker(credentials.Config{Rules: c.node.Access}) // this one records no use
	ended := func() bool {
		_, err := checker.JoinToken(c.cfg.JoinToken.Secret)
		return err != nil
	}
	for {
		select {
		case <-time.After(renewEvery):
		case <-ctx.Done():
			return
		}
		switch {
		case !c.usesTokenCA():
			c.log.Warn(otherCAWarning)
			return
		case c.invited() && ended() && c.readBarrier(ctx) == nil && ended(): // the node may have been behind
			c.log.Warn("the join token that this node started with has expired or was revoked" + renewTokenAdvice)
			return
		}
	}
}

// usesTokenCA reports whether the node has the CA that its token names.
func (c *clusterCA) usesTokenCA() bool {
	return c.cfg.JoinToken.Secret != "" && c.folder.Trusts(c.cfg.JoinToken.Authority)
}

// otherCAAdvice is for a node whose CA is neither its cluster's nor from its token.
const otherCAAdvice = "this node keeps the certificates that were in its data directory: stop it, and run keyval rejoin -join ADDR -join-token-file FILE DIR with the cluster's secret or a token from keyval token join"

// authAdvice explains why a cluster refuses the certificate that this node joins with.
func (c *clusterCA) authAdvice() string {
	if c.seed != nil && c.usesTokenCA() {
		return "it does not accept the secret of keyval token new, which keyval cert rotate revokes: create a token with keyval token join, and pass that with -join-token-file"
	}
	return "it does not accept this node's certificate, and " + otherCAAdvice
}

// explainDial adds the cause and the remedy to err, if a node that is not a member yet has failed to
// verify another.
func (c *clusterCA) explainDial(err error) error {
	var unknown x509.UnknownAuthorityError
	if !errors.As(err, &unknown) || unknown.Cert == nil {
		return err
	}
	if certs.IsPlaceholder(unknown.Cert) {
		return pinned.ErrNotReady
	}
	select {
	case <-c.opened:
		return err
	default:
	}
	switch {
	case c.hasState || !strings.HasPrefix(unknown.Cert.Issuer.CommonName, "keyval cluster "): // not a cluster's own CA
		return err
	case c.usesTokenCA():
		return errors.New("its certificate is from another CA, so the secrets differ: restart the node that has the wrong one with the others' secret, or with a token from keyval token join")
	}
	return errors.New("its certificate is from another CA, and " + otherCAAdvice)
}

// ensureAuthority creates the CA of a new cluster, or of one that is being secured, and notes that
// such a cluster still needs its first user.
func (c *clusterCA) ensureAuthority() error {
	f, id := c.folder, &c.id
	switch exists := f.Exists(); {
	case exists && id.Founding:
		return f.Begin()
	case exists:
		return nil
	case id.Stateful:
		members, err := node.StoredMembers(id.Store, id.Snapshots)
		if err != nil {
			return err
		}
		if len(members) > 1 {
			return fmt.Errorf("%s belongs to an open cluster of %d nodes, which cannot be secured one by one: start it as before, and secure all of them with keyval secure", id.Dir, len(members))
		}
	case c.seed != nil && !id.Founding:
		return f.Keep(c.seed)
	case c.cfg.Together && c.cfg.JoinToken.Secret == "":
		return cmdline.Usagef("nodes that start together need a shared secret: create it with keyval token new, and give each node the same file with -join-token-file")
	case !id.Founding && c.cfg.JoinToken.Secret == "":
		return cmdline.Usagef("a node that joins a secured cluster needs a token: create one on that cluster with keyval token join, and pass it with -join-token-file")
	case !id.Founding:
		return nil // the cluster has one
	}
	a := c.seed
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

func (c *clusterCA) obtainCertificate(ctx context.Context) error {
	f, self := c.folder, c.id.Node
	need, err := f.Need(self, c.cfg.Hosts)
	if err == nil && c.id.Stateful && c.lostKey() {
		need, err = authority.NeedsNow, c.checkNewKey()
	}
	if err != nil || need == authority.NeedsNone {
		return err
	}
	own, err := f.Authority()
	if err != nil {
		return err
	}
	if own != nil {
		return f.IssueFor(own, self, c.originAtStart(), c.cfg.Hosts)
	}
	if need == authority.NeedsSoon {
		return nil // renewed in the background once the node runs
	}
	return c.askForCertificate(ctx)
}

// lostKey reports whether the node has a certificate, but not its key.
func (c *clusterCA) lostKey() bool {
	_, certErr := os.Stat(c.folder.Cert())
	_, keyErr := os.Stat(c.folder.Key())
	return certErr == nil && errors.Is(keyErr, fs.ErrNotExist)
}

// checkNewKey fails unless the node is the only member: the others would refuse another key.
func (c *clusterCA) checkNewKey() error {
	members, err := node.StoredMembers(c.id.Store, c.id.Snapshots)
	if err == nil && len(members) > 1 {
		return fmt.Errorf("%s is missing, and the cluster knows this node by that key: restore it, or join again with keyval rejoin DIR", c.folder.Key())
	}
	return err
}

// originAtStart returns the origin of a certificate that this node signs for itself before Raft
// runs.
func (c *clusterCA) originAtStart() authority.Origin {
	member := c.id.Founding || c.id.Stateful && !c.hasJoinCertificate()
	return authority.Origin{Key: !member}
}

// load makes both ports use the certificate files, and reload them when they change.
func (c *clusterCA) load() error {
	if err := c.unload(); err != nil {
		return err
	}
	f := c.folder
	files := certs.Files{CA: f.CA(), Cert: f.Cert(), Key: f.Key()}
	// Peers are identified by the node in their certificate, so host names need no check.
	source, err := certs.Open(files, certs.Options{Verify: certs.VerifyCA, Refuse: c, Logger: c.log})
	if errors.Is(err, fs.ErrPermission) {
		return err
	}
	if err != nil {
		return fmt.Errorf("%w: restore the file, or stop the node and run keyval rejoin DIR", err)
	}
	web, err := certs.OpenHTTPS(certs.HTTPSFiles{Cert: f.Cert(), Key: f.Key(), Nodes: files, AnyHost: true}, "", c.log)
	if err != nil {
		return errors.Join(err, source.Close())
	}
	c.loaded.Store(&loaded{source, source.TLS(), &https{HTTPS: web, from: c.member}})
	return nil
}

// renewJoinCertificate replaces a join certificate that is about to expire. A node may wait for its
// cluster longer than the certificate is valid.
func (c *clusterCA) renewJoinCertificate(ctx context.Context) error {
	c.renewing.Lock()
	defer c.renewing.Unlock()
	if need, err := c.folder.Need(c.id.Node, c.cfg.Hosts); err != nil || need == authority.NeedsNone {
		return err
	}
	if err := c.askForCertificate(ctx); err != nil {
		return err
	}
	return c.useFiles(ctx)
}

// askForCertificate requests a certificate from the cluster. It authenticates with the join token
// or with the node's previous certificate.
func (c *clusterCA) askForCertificate(ctx context.Context) error {
	f, recorded := c.folder, c.recordedAddrs()
	addrs := slices.Concat(c.cfg.JoinAddrs, recorded)
	if len(addrs) == 0 {
		return fmt.Errorf("the certificate of %s is no longer valid, and only its cluster can issue a new one: list nodes of the cluster with -join; "+
			"if it is the only member, restore ca.key in %s, or create a new CA with keyval recover", c.id.ID, f)
	}
	reason := "this node is waiting for a certificate from its cluster"
	if c.cfg.Together && c.invited() && !c.id.Stateful {
		reason += " (a token from keyval token join cannot create one: if every node has lost its data, give them all a new secret from keyval token new)"
	}
	c.waiting(reason)
	asking, err := c.certificateClient()
	if err != nil {
		return err
	}
	request, err := f.Request(c.id.Node, c.cfg.Hosts)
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
func (c *clusterCA) certificateClient() (*membership.Client, error) {
	conf, err := c.folder.TLS()
	token := c.cfg.JoinToken
	// A member trusts the CAs on its disk: the one in its token may have been rotated.
	if token.Secret != "" && (err != nil || !c.id.Stateful) {
		old := conf
		if conf = token.TLS(); err == nil { // the certificate suffices once the node is admitted
			conf.GetClientCertificate = old.GetClientCertificate
		}
	} else if err != nil {
		return nil, err
	}
	client := membership.New(c.log)
	client.Self, client.AfterTry = c.cfg.Peers.Self, c.cfg.Peers.AfterTry
	client.HTTP = membership.NewHTTP(c.dialer(conf))
	client.HTTP.Transport = &bearer{token.Secret, client.HTTP.Transport}
	return client, nil
}

// recordedAddrs returns the other members' HTTP addresses from the data directory, except those in
// -join. Raft cannot run without a certificate, so this replays the log, which takes about as long
// as a normal start.
func (c *clusterCA) recordedAddrs() (addrs []string) {
	if !c.id.Stateful {
		return nil
	}
	stored, err := c.id.storedState()
	if err != nil {
		c.log.Warn("cannot read the other members' addresses from the data directory", "error", err)
		return nil
	}
	named := c.cfg.JoinAddrs
	for _, m := range stored.Members {
		if m.ID != c.id.ID && m.HTTPAddr != "" && !slices.Contains(named, m.HTTPAddr) {
			addrs = append(addrs, m.HTTPAddr)
		}
	}
	return addrs
}

// storedState reads the newest intact snapshot and the log after it.
func (id *Identity) storedState() (*node.StoredState, error) {
	list, err := id.Snapshots.List()
	if err != nil {
		return nil, err
	}
	if len(list) == 0 {
		return node.ReadStoredState(nil, nil, id.Store)
	}
	var errs []error
	for _, listed := range list {
		meta, state, err := id.Snapshots.Open(listed.ID)
		if err == nil {
			var stored *node.StoredState
			stored, err = node.ReadStoredState(meta, state, id.Store)
			_ = state.Close() // it was only read
			if err == nil {
				return stored, nil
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
		return fmt.Errorf("refusing to send the join token to %s: %w; if the cluster has run keyval cert rotate since, create a new token with keyval token join", addr, pinned.ErrOtherAuthority)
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
func (m *member) dialer(conf *tls.Config) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		return m.dialTLS(ctx, network, addr, peerTimeout, conf)
	}
}

const (
	// renewEvery is how often a node checks whether it needs a new certificate.
	renewEvery = 10 * time.Second
	// fetchEvery replaces renewEvery on a node that has just joined or lacks the CA key.
	fetchEvery = time.Second
)

// renewLoop renews this node's certificate before it expires, and fetches the CA key once the
// node votes. It runs until ctx is done.
func (c *clusterCA) renewLoop(ctx context.Context) {
	failed := "" // the last error logged, to avoid repeating it
	for {
		wait := renewEvery
		if own, err := c.folder.Authority(); own == nil && err == nil || c.hasJoinCertificate() {
			wait = fetchEvery
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
		err := errors.Join(c.fetchKey(ctx), c.renew(ctx))
		if err != nil && ctx.Err() == nil && err.Error() != failed {
			c.log.Warn("cannot update this node's certificates, retrying", "error", err)
		}
		failed = ""
		if err != nil {
			failed = err.Error()
		}
	}
}

// fetchKey gets the CA key from another voter.
func (c *clusterCA) fetchKey(ctx context.Context) error {
	own, err := c.folder.Authority()
	if _, voter := c.isMember(c.id.Node); err != nil || own != nil || !voter {
		return err
	}
	var key authority.Key
	if err := c.askMembers(ctx, authority.KeyPath, struct{}{}, &key); err != nil {
		if errors.Is(err, errNoOtherMember) {
			return fmt.Errorf("the cluster's CA key is lost, so nodes cannot join or renew their certificates: restore ca.key in %s from a backup, or stop this node and create a new CA with keyval recover", c.folder)
		}
		return fmt.Errorf("fetch the cluster's CA key: %w", err)
	}
	c.changing.Lock()
	defer c.changing.Unlock()
	if own, err := c.folder.Authority(); err != nil || own != nil {
		return err // a rotation installed a key in the meantime
	}
	return c.folder.KeepKey(key)
}

// hasJoinCertificate reports whether the node's certificate was issued before it was a member.
func (c *clusterCA) hasJoinCertificate() bool {
	cert, err := c.folder.Certificate()
	return err == nil && cert != nil && authority.OriginOf(cert) != authority.Origin{}
}

// renew replaces a certificate that is due for renewal, and makes both ports use the new one.
func (c *clusterCA) renew(ctx context.Context) error {
	c.renewing.Lock()
	defer c.renewing.Unlock()
	f, self := c.folder, c.id.Node
	needed, signed, err := c.signOwn(self)
	if !needed || err != nil {
		return err
	}
	if !signed {
		request, err := f.Request(self, c.cfg.Hosts)
		if err != nil {
			return err
		}
		var answer authority.Answer
		if err := c.askMembers(ctx, authority.CertificatePath, request, &answer); err != nil {
			return fmt.Errorf("renew the certificate: %w", err)
		}
		c.changing.Lock()
		err = f.Accept(answer)
		c.changing.Unlock()
		if err != nil {
			return err
		}
	}
	return c.useFiles(ctx)
}

// signOwn reports whether this node needs another certificate, and whether it has signed one itself.
func (c *clusterCA) signOwn(self nodecert.Node) (needed, signed bool, err error) {
	c.changing.Lock()
	defer c.changing.Unlock()
	f := c.folder
	need, err := f.Need(self, c.cfg.Hosts)
	forJoin, joined := c.hasJoinCertificate(), c.hasJoined(self)
	if err != nil || need == authority.NeedsNone && (!forJoin || !joined) {
		return false, false, err
	}
	own, err := f.Authority()
	if err != nil || own == nil {
		return true, false, err
	}
	return true, true, f.IssueFor(own, self, authority.Origin{Key: forJoin && !joined}, c.cfg.Hosts)
}

// useFiles returns once both ports use the current certificate files. It also reconnects the stream
// to the leader, which would end when the certificate that opened it does.
func (c *clusterCA) useFiles(ctx context.Context) error {
	now := c.loaded.Load()
	err := errors.Join(now.raft.Refresh(ctx), now.web.Refresh(ctx))
	if c.api.Reconnect != nil {
		c.api.Reconnect()
	}
	return err
}

var errNoOtherMember = errors.New("there is no other member to ask")

// askMembers tries the members in turn until one answers.
func (c *clusterCA) askMembers(ctx context.Context, path string, in, out any) error {
	err := errNoOtherMember
	addrs := c.cfg.Peers.Resolve(ctx, append(c.node.PeerHTTPAddrs(), c.cfg.JoinAddrs...))
	for addr, silent := range c.cfg.Peers.InTurn(ctx, addrs) {
		if err = silent; err != nil {
			continue
		}
		if err = c.cfg.Peers.Call(ctx, membership.RequestTimeout, http.MethodPost, addr, path, in, out); err == nil {
			return nil
		}
	}
	return err
}
