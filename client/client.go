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
)

// Options of a [Client]. The zero value works.
type Options struct {
	// Timeout bounds a call with all its tries, but not a watch. Default 30 s. The
	// context of a call may end it sooner.
	Timeout time.Duration

	// WatchTimeout bounds how long a watch tries to go on while no node serves it. 0 is
	// for ever.
	WatchTimeout time.Duration

	// TLS is for endpoints that begin with https://. Its RootCAs are the authorities that
	// the nodes' certificates are from, and its Certificates what nodes are shown that
	// demand one. Nil trusts those that the system does. It has no effect on Transport.
	TLS *tls.Config

	// Token says to a cluster with users who asks: what keyval token add printed. It is sent
	// over HTTPS alone, unless a node is on this machine. If it names the cluster's own
	// authority, it goes to nothing but its nodes, and there need be no TLS.
	Token string
	// Username and Password do the same in place of a Token, for names without a colon.
	Username, Password string

	// Header adds to the requests of a call what belongs to its context, such as the
	// traceparent of a trace. It is asked for each try. It is not for credentials, nor for
	// headers that this package sets itself. Nil adds nothing.
	Header HeaderSource

	// Transport sends the requests. The default is an [http.Transport] that reaches
	// the nodes directly, without a proxy. One of your own brings certificates, or
	// adds credentials. It must not follow redirects.
	Transport http.RoundTripper
}

// HeaderSource has headers for the requests of a call. [HeaderFunc] is one.
type HeaderSource interface {
	Header(ctx context.Context) http.Header
}

// HeaderFunc is a function that is a [HeaderSource].
type HeaderFunc func(ctx context.Context) http.Header

// Header implements [HeaderSource].
func (f HeaderFunc) Header(ctx context.Context) http.Header { return f(ctx) }

// Client talks to a cluster. It is safe for concurrent use, and is meant to be
// kept.
type Client struct {
	endpoints []*endpoint
	timeout   time.Duration
	patience  time.Duration // of watches
	header    HeaderSource
	transport http.RoundTripper
	made      time.Time
	// authorization is the header that says who asks; empty for nobody.
	authorization string

	turn    atomic.Uint64          // of the endpoints, for reads
	leader  atomic.Pointer[leader] // nil while unknown
	finding sync.Mutex             // held by whoever looks for the leader

	asks      atomic.Pointer[asks]
	known     atomic.Pointer[known]
	comparing sync.Mutex // held by whoever finds out which cluster is there
}

// New returns a client of the cluster that endpoints belong to: the HTTP
// addresses of some or all of its nodes, such as "http://localhost:11000" or
// "localhost:11000". It connects to none of them yet.
func New(endpoints []string, o Options) (*Client, error) {
	if len(endpoints) == 0 {
		return nil, errors.New("keyval: no endpoints: give the HTTP address of at least one node")
	}
	c := &Client{timeout: o.Timeout, patience: o.WatchTimeout, header: o.Header, transport: o.Transport, made: time.Now()}
	var err error
	var known *tls.Config
	if c.authorization, known, err = o.authorization(); err != nil {
		return nil, err
	}
	if known != nil {
		o.TLS = known
	}
	for _, text := range endpoints {
		e, err := parseEndpoint(text)
		if err == nil {
			err = c.mayTell(e)
		}
		if err != nil {
			return nil, err
		}
		c.endpoints = append(c.endpoints, e)
	}
	if c.timeout <= 0 {
		c.timeout = 30 * time.Second
	}
	if c.patience <= 0 {
		c.patience = math.MaxInt64
	}
	c.known.Store(newKnown(0))
	c.asks.Store(newAsks())
	if c.transport == nil {
		c.transport = newTransport(o.TLS)
	}
	c.turn.Store(rand.Uint64N(uint64(len(endpoints)))) // many clients start at different nodes
	return c, nil
}

// Close drops the idle connections. The client can be used on.
func (c *Client) Close() {
	c.asks.Swap(newAsks()).cancel()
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
		// Less than what a node allows, so that no request meets a connection that is
		// just being closed.
		IdleConnTimeout: time.Minute,
	}
}

func parseEndpoint(text string) (*endpoint, error) {
	full := text
	if !strings.Contains(text, "://") {
		full = "http://" + text
	}
	u, err := url.Parse(full)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, fmt.Errorf("keyval: %q is no endpoint: give the HTTP address of a node, such as http://localhost:11000", text)
	}
	if u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return nil, fmt.Errorf("keyval: the endpoint at %s has more than an address and a path: credentials go into Options.Token, or Username and Password", u.Host)
	}
	return newEndpoint(strings.TrimSuffix(u.String(), "/")), nil
}
