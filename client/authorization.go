package client

import (
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"strings"

	"github.com/forkbikash/keyval/client/api/pinned"
)

// errInClear is of what was not sent, since others could have read it.
var errInClear = errors.New("keyval: passwords and tokens go over HTTPS alone, unless a node is on this machine")

func inClear(e *endpoint) error {
	return fmt.Errorf("%w: write https:// before the address of %s", errInClear, e.url)
}

// authorization is the header that says who asks, and what nodes must be known by to be told;
// nil leaves that to the settings. Its errors have no secret in them.
func (o Options) authorization() (string, *tls.Config, error) {
	switch {
	case o.Token != "" && (o.Username != "" || o.Password != ""):
		return "", nil, errors.New("keyval: Options has both a Token and a Username with Password: give one of them")
	case o.Token != "":
		t, err := pinned.Parse(o.Token)
		if err != nil {
			return "", nil, fmt.Errorf("keyval: the Token of Options: %w", err)
		}
		if t.Authority == "" || o.TLS != nil {
			return "Bearer " + t.Secret, nil, nil
		}
		return "Bearer " + t.Secret, t.TLS(), nil
	case o.Username == "" && o.Password == "":
		return "", nil, nil
	case o.Username == "" || o.Password == "":
		return "", nil, errors.New("keyval: Username and Password of Options go together: give both, or none")
	case strings.Contains(o.Username, ":"):
		return "", nil, errors.New("keyval: the Username of Options has a colon, which HTTP Basic authentication cannot carry: get a Token with Client.LogIn, and give that")
	}
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(o.Username+":"+o.Password)), nil, nil
}

func newEndpoint(at string) *endpoint {
	u, err := url.Parse(at)
	return &endpoint{url: at, inClear: err != nil || u.Scheme != "https" && !isLoopback(u.Hostname())}
}

// isLoopback says whether a host is certainly this machine. Names other than localhost are not
// looked up: what they mean may change.
func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return strings.EqualFold(strings.TrimSuffix(host, "."), "localhost") || err == nil && ip.Unmap().IsLoopback()
}

// mayTell is an error if e cannot be told who asks.
func (c *Client) mayTell(e *endpoint) error {
	if c.authorization != "" && e.inClear {
		return inClear(e)
	}
	return nil
}
