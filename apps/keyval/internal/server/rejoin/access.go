package rejoin

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/ports"
	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// A credential is how the node proves who it is.
type credential int

const (
	byLink        credential = iota // as its flags say; the cluster has no CA of its own
	byCAKey                         // it signs its own certificate
	byToken                         // it gets a certificate for a token
	byCertificate                   // with the old member's certificate, which allows no join
)

// credentials returns the ways in which the node may reach its cluster, the best one first.
func (s *search) credentials() (all []credential) {
	f := s.security()
	if s.Plain {
		return []credential{byLink}
	}
	own, _ := f.Authority()
	if _, err := f.Progress(); own != nil && err == nil { // otherwise the whole folder is set aside
		all = append(all, byCAKey)
	}
	if s.Token.Secret != "" {
		all = append(all, byToken)
	}
	if _, err := f.TLS(); err == nil && len(all) == 0 && s.Record.Link.Files == (ports.Files{}) {
		all = append(all, byCertificate)
	}
	if entries, _ := os.ReadDir(string(f)); len(all) == 0 && len(entries) == 0 {
		all = append(all, byLink)
	}
	return all
}

func (s *search) security() authority.Folder {
	return authority.Folder(datadir.SecurityDir(s.Dir.Path()))
}

func newClient() *membership.Client { return membership.New(slog.New(slog.DiscardHandler)) }

// connect returns a client that presents the credential.
func (s *search) connect(ctx context.Context, with credential) (c *membership.Client, err error) {
	c = newClient()
	switch with {
	case byLink:
		err = s.useLink(c)
	case byCertificate:
		c.HTTP, err = s.security().Client()
	default:
		c.HTTP, err = s.asNewNode(ctx, with)
	}
	return c, err
}

// useLink makes c call other nodes as the running node did.
func (s *search) useLink(c *membership.Client) error {
	l := s.Record.Link
	if s.TLS != nil || s.UserToken != "" || s.Plain {
		c.HTTP = httpClient(s.TLS, s.UserToken)
		return nil
	}
	security, err := ports.Open(ports.Config{
		Files: l.Files, PeerPort: l.PeerPort, RaftAddr: l.RaftAddr, HTTPAddr: l.HTTPAddr, Transport: l.Transport.Name,
		Peers: c, Logger: c.Log,
	})
	if err != nil {
		return fmt.Errorf("cannot use the certificates with which the node last ran: %v: name others with -ca, -cert and -key", err)
	}
	s.closers = append(s.closers, security.Close)
	open, known := s.Plugs.Transports[l.Transport.Name]
	if !l.PeerPort || !known || len(s.Join) > 0 {
		return nil
	}
	conf := rafttransport.Config{ID: s.nodeID(), Bind: l.RaftBind, Advertise: l.RaftAddr, HTTPAddr: l.HTTPAddr, Arg: l.Transport.Arg, Logger: c.Log}
	security.ConfigureTransport(&conf)
	t, err := open(conf)
	if err != nil {
		return nil //nolint:nilerr // the machine may have another address by now, and the HTTP ports may do
	}
	s.closers = append(s.closers, t.Close)
	security.UseTunnels(t)
	if finder, ok := t.(rafttransport.Locator); ok {
		c.Locate = func(ctx context.Context, addr string) (string, error) {
			return finder.Locate(ctx, raft.ServerAddress(addr))
		}
	}
	return nil
}

// asNewNode returns a client with the certificate that a new incarnation would get. The cluster answers
// it only if it would admit the node, and does so even if it has removed the old incarnation.
func (s *search) asNewNode(ctx context.Context, with credential) (_ *http.Client, err error) {
	f, lock, err := authority.Temporary()
	if err != nil { // a container may have no other writable place
		f = authority.Folder(filepath.Join(s.Dir.Path(), "security.tmp"))
	}
	defer func() {
		if lock != nil {
			err = errors.Join(err, lock.Close())
		}
		err = errors.Join(err, os.RemoveAll(string(f)))
	}()
	self := nodecert.Node{ID: s.nodeID(), Incarnation: 1 + rand.Uint64N(math.MaxUint64)}
	signer, err := authority.FromToken(s.Token)
	trusted := ""
	if with == byCAKey {
		signer, err = s.security().Authority()
		trusted = s.security().AuthoritiesPEM()
	}
	switch {
	case err != nil:
	case signer == nil:
		err = s.askForCertificate(ctx, f, self)
	case trusted == "":
		err = cmp.Or(f.Keep(signer), f.IssueFor(signer, self, authority.Origin{Key: true}, nil))
	default:
		err = cmp.Or(f.IssueFor(signer, self, authority.Origin{Key: true}, nil), os.WriteFile(f.CA(), []byte(trusted), 0o600))
	}
	if err != nil {
		return nil, err
	}
	return f.Client()
}

func (s *search) askForCertificate(ctx context.Context, f authority.Folder, self nodecert.Node) error {
	request, err := f.Request(self, nil)
	if err != nil {
		return err
	}
	c := newClient()
	c.HTTP = httpClient(s.Token.TLS(), s.Token.Secret)
	failed := new(noLeaderError)
	for _, addr := range c.Resolve(ctx, s.httpAddrs()) {
		var answer authority.Answer
		err := c.Call(ctx, membership.RequestTimeout, http.MethodPost, addr, authority.CertificatePath, request, &answer)
		if err == nil {
			return f.Accept(answer)
		}
		failed.add(addr, err)
	}
	return failed
}

// httpClient returns a client that uses TLS unless conf is nil, and sends the token unless it is empty.
func httpClient(conf *tls.Config, token string) *http.Client {
	c := membership.NewHTTP(nil)
	if conf != nil {
		c = membership.NewHTTP((&tls.Dialer{Config: conf}).DialContext)
	}
	if token != "" {
		c.Transport = bearer{token, c.Transport}
		c.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	}
	return c
}

type bearer struct {
	token string
	http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+b.token)
	return b.RoundTripper.RoundTrip(r)
}

// SavedToken returns the join token in r, or the zero value.
func (r Record) SavedToken() pinned.Token {
	t, _ := pinned.Parse(r.Token) // it was valid when it was written
	return t
}
