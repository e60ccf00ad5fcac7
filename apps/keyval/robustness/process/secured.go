//go:build linux

package process

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/pinned"
)

// credentials holds what clients and nodes need to access a secured cluster.
type credentials struct {
	root  pinned.Token
	trust *tls.Config
	join  string // path of the join token
}

// logIn reads the administrator's credentials that the first node created. It writes a
// join token for the other nodes, and for nodes that later lose their disks.
func (c *Cluster) logIn(ctx context.Context, founder *node) error {
	security := filepath.Join(founder.Dir, "security")
	text, err := c.awaitFile(ctx, founder, filepath.Join(security, "root.token"))
	if err != nil {
		return err
	}
	if c.secured.root, err = pinned.Parse(string(text)); err != nil {
		return err
	}
	authority, err := os.ReadFile(filepath.Join(security, "ca.crt"))
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(authority) {
		return errors.New("the authority of the cluster cannot be read")
	}
	c.secured.trust = &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots}
	if err := c.connect(); err != nil {
		return err
	}
	t, err := c.client.AddToken(ctx, api.NewToken{Kind: api.TokenJoin, TTL: uint64((24 * time.Hour).Seconds())})
	if err != nil {
		return err
	}
	return os.WriteFile(c.secured.join, []byte(pinned.Token{Authority: c.secured.root.Authority, Secret: t.Secret}.String()+"\n"), 0o600)
}

func (c *Cluster) awaitFile(ctx context.Context, n *node, name string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	for {
		text, err := os.ReadFile(name)
		if err == nil && n.serves() {
			return text, nil
		}
		select {
		case <-n.Current().Exited:
			return nil, fmt.Errorf("%s: %w: %s", n.ID, errEnded, n.Current().LastWords())
		case <-ctx.Done():
			return nil, fmt.Errorf("%s created no credentials: %w; output: %s", n.ID, err, n.Current().LastWords())
		case <-time.After(pollInterval):
		}
	}
}

func (c *Cluster) urls() (all []string) {
	for _, n := range c.nodes {
		all = append(all, n.Endpoint())
	}
	return all
}

func (c *Cluster) connect() (err error) {
	for _, n := range c.nodes {
		n.Access = client.Options{Transport: c.transport(""), Token: c.secured.root.Secret, Timeout: 2 * time.Second}
	}
	c.client, err = client.New(c.urls(), client.Options{Transport: c.transport(""), Token: c.secured.root.Secret})
	return err
}

// transport returns the HTTP transport for a client, or nil for the default of package
// client.
func (c *Cluster) transport(string) http.RoundTripper {
	if c.router == nil && !c.opts.Secured {
		return nil
	}
	return &http.Transport{
		DialContext: c.dialer().DialContext, TLSClientConfig: c.secured.trust,
		MaxIdleConnsPerHost: 64, IdleConnTimeout: time.Minute,
	}
}

// securityFlags returns the flags that a node of a secured cluster needs.
func (n *node) securityFlags() []string {
	switch {
	case !n.c.opts.Secured:
		return nil
	case n.number == 0 && n.generations == 1:
		return []string{"-secure"}
	}
	return []string{"-join-token-file", n.c.secured.join}
}
