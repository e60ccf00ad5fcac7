package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/client/api/pinned"
)

// Options configures a [Client]. The zero value is valid.
type Options struct {
	// Timeout limits a call, including its retries; the call's context may end it sooner. It
	// does not apply to watches. The default is 30 seconds.
	Timeout time.Duration

	// WatchTimeout limits how long a watch keeps reconnecting while no node serves it. Zero
	// means no limit.
	WatchTimeout time.Duration

	// TLS configures connections to https:// endpoints. RootCAs verifies the nodes'
	// certificates, and Certificates is presented to nodes that require a client certificate.
	// Nil trusts the system's authorities. TLS is ignored if Transport is set.
	TLS *tls.Config

	// Token authenticates the client; keyval token add prints one. It is sent only over HTTPS
	// or to a node on this machine. A token that pins the cluster's own certificate authority
	// is sent only to that cluster's nodes, and the TLS field can be left nil. With such a token,
	// an endpoint without a scheme means HTTPS, and one with http:// is refused.
	Token string
	// Username and Password are an alternative to Token. Username must not contain a colon.
	Username, Password string

	// Header adds headers derived from a call's context, such as traceparent. It is called
	// for each attempt, and may be nil. Do not use it for credentials or for headers that
	// this package sets.
	Header HeaderSource

	// Transport sends the requests. The default is an [http.Transport] that connects to the
	// nodes directly, without a proxy. A custom transport can supply certificates or add
	// credentials. It must not follow redirects.
	Transport http.RoundTripper
}

// HeaderSource supplies extra headers for the requests of a call. See [HeaderFunc].
type HeaderSource interface {
	Header(ctx context.Context) http.Header
}

// HeaderFunc adapts a function to [HeaderSource].
type HeaderFunc func(ctx context.Context) http.Header

// Header implements [HeaderSource].
func (f HeaderFunc) Header(ctx context.Context) http.Header { return f(ctx) }

// Client is a client of one cluster. It is safe for concurrent use; create it once and reuse
// it.
type Client struct {
	endpoints    []*endpoint
	timeout      time.Duration
	watchTimeout time.Duration
	header       HeaderSource
	transport    http.RoundTripper
	created      time.Time
	// authorization is the Authorization header, or empty for an anonymous client.
	authorization string
	pinned        bool // the token names the cluster's certificate authority

	turn        atomic.Uint64 // round-robin counter for reads
	busy        atomic.Bool   // it has had many calls in flight
	logTurn     atomic.Uint64 // selects the endpoint that serves Log
	logClusters seenClusters
	leader      atomic.Pointer[leader] // nil while unknown
	finding     sync.Mutex             // held while looking for the leader

	abandoned abandonedWrites
	probes    atomic.Pointer[scope] // of probes, and of streams that are being opened; Close ends it
	state     atomic.Pointer[clusterState]
	comparing sync.Mutex // held while finding out which cluster the endpoints belong to
}

// New returns a client for the cluster at endpoints, the HTTP addresses of some or all of its
// nodes, such as "http://localhost:11000" or "localhost:11000". It does not connect yet.
func New(endpoints []string, o Options) (*Client, error) {
	if len(endpoints) == 0 {
		return nil, errors.New("keyval: no endpoints: give the HTTP address of at least one node")
	}
	if err := errors.Join(checkDuration("Options.Timeout", o.Timeout), checkDuration("Options.WatchTimeout", o.WatchTimeout)); err != nil {
		return nil, err
	}
	c := &Client{timeout: o.Timeout, watchTimeout: o.WatchTimeout, header: o.Header, transport: o.Transport, created: time.Now()}
	var err error
	var known *tls.Config
	if c.authorization, known, err = o.authorization(); err != nil {
		return nil, err
	}
	if known != nil {
		o.TLS = known
	}
	if t, err := pinned.Parse(o.Token); err == nil {
		c.pinned = t.Authority != ""
	}
	for _, text := range endpoints {
		e, err := c.parseEndpoint(text)
		if err == nil {
			err = c.checkCleartext(e)
		}
		if err != nil {
			return nil, err
		}
		if local, is := o.Transport.(mux.Local); is && local.URL() == text {
			e.local = local
		}
		c.endpoints = append(c.endpoints, e)
	}
	if c.timeout <= 0 {
		c.timeout = 30 * time.Second
	}
	if c.watchTimeout <= 0 {
		c.watchTimeout = math.MaxInt64
	}
	c.state.Store(newClusterState(0))
	c.probes.Store(newScope())
	if c.transport == nil {
		c.transport = newTransport(o.TLS)
	}
	c.turn.Store(rand.Uint64N(uint64(len(endpoints)))) // many clients start at different nodes
	return c, nil
}

// Close closes idle connections. The client remains usable.
func (c *Client) Close() {
	c.probes.Swap(newScope()).cancel()
	all := c.endpoints
	if l := c.leader.Load(); l != nil {
		all = append(slices.Clone(all), l.at)
	}
	for _, e := range all {
		if s := e.stream.Load(); s != nil {
			s.Close()
		}
	}
	(&http.Client{Transport: c.transport}).CloseIdleConnections()
}

func newTransport(secure *tls.Config) *http.Transport {
	return &http.Transport{
		TLSClientConfig:     secure,
		DialContext:         (&net.Dialer{Timeout: 2 * time.Second, KeepAlive: 15 * time.Second}).DialContext,
		TLSHandshakeTimeout: 5 * time.Second,
		MaxIdleConnsPerHost: 64,
		// Shorter than a node's idle timeout, so that no request is sent on a connection that
		// the node is closing.
		IdleConnTimeout: time.Minute,
	}
}

func (c *Client) parseEndpoint(text string) (*endpoint, error) {
	full := text
	if !strings.Contains(text, "://") {
		if full = "http://" + text; c.pinned {
			full = "https://" + text
		}
	}
	u, err := url.Parse(full)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, fmt.Errorf("keyval: invalid endpoint %q: give the HTTP address of a node, such as http://localhost:11000", text)
	}
	if u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return nil, fmt.Errorf("keyval: the endpoint at %s has more than an address and a path: credentials go into Options.Token, or Username and Password", u.Host)
	}
	return newEndpoint(strings.TrimSuffix(u.String(), "/")), nil
}
