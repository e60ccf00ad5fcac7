package membership

import (
	"context"
	"net"
	"net/http"
	"strings"

	"github.com/forkbikash/keyval/core/node"
)

// usesPeerPort reports whether members are called at their Raft addresses.
func (c *Client) usesPeerPort() bool { return c.PeerPort != nil && c.PeerPort.InUse() }

// AddrOf returns the address at which to call a member, or "" if that is not known yet.
func (c *Client) AddrOf(member node.Peer) string {
	if c.usesPeerPort() {
		return RaftScheme + member.RaftAddr
	}
	return member.HTTPAddr
}

// URLOf is like [Client.AddrOf], but returns a base URL for [Client.RoundTrip].
func (c *Client) URLOf(member node.Peer) string { return urlOf(c.AddrOf(member)) }

func urlOf(addr string) string {
	if addr == "" || strings.HasPrefix(addr, RaftScheme) {
		return addr
	}
	return "http://" + addr
}

// RoundTrip sends a request to a URL that begins with a result of [Client.URLOf].
func (c *Client) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme+"://" != RaftScheme {
		return c.HTTP.Transport.RoundTrip(r)
	}
	r = r.Clone(r.Context())
	r.URL.Scheme = "http"
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return c.PeerPort.Dial(ctx, addr) }
	return NewHTTP(dial).Transport.RoundTrip(r)
}
