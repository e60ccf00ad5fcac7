package load

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// HTTP creates clients that speak plain HTTP/1.1, each with its own connections and one request at
// a time. They do as little work as possible, to leave the CPU to nodes on the same machine.
// Writes, and reads at a level that needs the leader, go to the leader; other reads are spread over
// all nodes.
type HTTP struct {
	cluster *cluster
	level   string
	lease   string // the query of a write
	header  string
}

// HTTPOptions configures [HTTP] clients. The zero value is valid.
type HTTPOptions struct {
	// Consistency is the consistency level of reads. Empty means the server's default.
	Consistency string
	// Lease is the lease of the keys, if they have one.
	Lease string
	// Header is sent with every request, for example to carry credentials.
	Header http.Header
	// TLS configures https endpoints. Nil means the system's CAs.
	TLS *tls.Config
}

// NewHTTP returns clients of the cluster at endpoints, such as http://localhost:11000.
func NewHTTP(endpoints []string, o HTTPOptions) (*HTTP, error) {
	c, err := newCluster(endpoints, o)
	if err != nil {
		return nil, err
	}
	h := &HTTP{cluster: c}
	if o.Consistency != "" {
		h.level = "?consistency=" + url.QueryEscape(o.Consistency)
	}
	if o.Lease != "" {
		h.lease = "?lease=" + url.QueryEscape(o.Lease)
	}
	for name, values := range o.Header {
		for _, v := range values {
			h.header += name + ": " + v + "\r\n"
		}
	}
	return h, nil
}

// Connect returns the given number of clients, which dial on demand.
func (h *HTTP) Connect(clients int) []Conn {
	conns := make([]Conn, clients)
	for i := range conns {
		conns[i] = &httpConn{HTTP: h, home: i % len(h.cluster.endpoints), wires: make([]*wire, len(h.cluster.endpoints))}
	}
	return conns
}

// httpConn has at most one connection to each node.
type httpConn struct {
	*HTTP
	home  int // the node that it reads from
	wires []*wire
	out   []byte
}

func (c *httpConn) Put(ctx context.Context, key string, value []byte) error {
	at := c.cluster.leader(ctx, c.home)
	c.begin(http.MethodPut, at, key, c.lease)
	c.out = append(c.out, "Content-Length: "...)
	c.out = strconv.AppendInt(c.out, int64(len(value)), 10)
	c.out = append(c.out, "\r\n\r\n"...)
	c.out = append(c.out, value...)
	return c.lead(ctx, at)
}

func (c *httpConn) Get(ctx context.Context, key string) error {
	anywhere := c.level == "" || c.level == "?consistency=stale"
	at := c.home
	if !anywhere {
		at = c.cluster.leader(ctx, c.home)
	}
	c.begin(http.MethodGet, at, key, c.level)
	c.out = append(c.out, "\r\n"...)
	if anywhere {
		_, err := c.exchange(ctx, at)
		return err
	}
	return c.lead(ctx, at)
}

func (c *httpConn) begin(method string, at int, key, query string) {
	c.out = append(c.out[:0], method...)
	c.out = append(c.out, ' ')
	c.out = append(c.out, c.cluster.endpoints[at].path...)
	c.out = append(c.out, "/key/"...)
	c.out = append(c.out, url.PathEscape(key)...)
	c.out = append(c.out, query...)
	c.out = append(c.out, " HTTP/1.1\r\nHost: "...)
	c.out = append(c.out, c.cluster.endpoints[at].host...)
	c.out = append(c.out, "\r\n"...)
	c.out = append(c.out, c.header...)
}

// lead sends a request that only the leader serves without forwarding, and triggers a leader lookup
// if at is no longer the leader.
func (c *httpConn) lead(ctx context.Context, at int) error {
	served, err := c.exchange(ctx, at)
	c.cluster.served(at, served, err)
	return err
}

// exchange sends c.out, and returns which node served it.
func (c *httpConn) exchange(ctx context.Context, at int) (node string, err error) {
	w := c.wires[at]
	if w == nil {
		if w, err = c.cluster.endpoints[at].dial(ctx); err != nil {
			return "", plain(err)
		}
		c.wires[at] = w
	}
	resp, err := w.exchange(c.out)
	if err != nil {
		w.close()
		c.wires[at] = nil
		return "", plain(err)
	}
	if resp.StatusCode != http.StatusOK {
		err = refusal(resp)
	}
	if _, e := io.Copy(io.Discard, resp.Body); e != nil || resp.Close {
		w.close()
		c.wires[at] = nil
	}
	return resp.Header.Get(api.HeaderNode), err
}

// refusal returns an error with the status and keyval's error code, without request-specific
// details.
func refusal(resp *http.Response) error {
	var p api.Problem
	if json.NewDecoder(resp.Body).Decode(&p) != nil || p.Code == "" {
		return fmt.Errorf("HTTP status %s", resp.Status)
	}
	return fmt.Errorf("HTTP status %d: %s", resp.StatusCode, p.Code)
}

// plain strips network addresses from err.
func plain(err error) error {
	var op *net.OpError
	switch {
	case errors.As(err, &op) && op.Timeout():
		return errors.New("no answer in time")
	case errors.As(err, &op):
		return op.Err
	}
	return err
}

func (c *httpConn) Close() error {
	for _, w := range c.wires {
		if w != nil {
			w.close()
		}
	}
	clear(c.wires)
	return nil
}

// opTimeout limits an operation, which times out after one to two times this duration.
const opTimeout = 5 * time.Second

// wire is a raw connection. net/http's transport runs two goroutines per connection, which would
// cost as much as the node spends on the request.
type wire struct {
	net.Conn
	in       *bufio.Reader
	deadline time.Time
	unhook   func() bool
}

func (e *endpoint) dial(ctx context.Context) (*wire, error) {
	d := net.Dialer{Timeout: opTimeout}
	var conn net.Conn
	var err error
	if e.tls != nil {
		conn, err = (&tls.Dialer{NetDialer: &d, Config: e.tls}).DialContext(ctx, "tcp", e.address)
	} else {
		conn, err = d.DialContext(ctx, "tcp", e.address)
	}
	if err != nil {
		return nil, err
	}
	w := &wire{Conn: conn, in: bufio.NewReader(conn)}
	w.unhook = context.AfterFunc(ctx, func() { _ = conn.Close() })
	return w, nil
}

func (w *wire) close() {
	w.unhook()
	_ = w.Conn.Close()
}

func (w *wire) exchange(request []byte) (*http.Response, error) {
	// Reading the clock is cheaper than moving the deadline.
	if now := time.Now(); w.deadline.Sub(now) < opTimeout {
		w.deadline = now.Add(2 * opTimeout)
		if err := w.SetDeadline(w.deadline); err != nil {
			return nil, err
		}
	}
	if _, err := w.Write(request); err != nil {
		return nil, err
	}
	return http.ReadResponse(w.in, nil)
}

// cluster tracks the leader on behalf of all clients.
type cluster struct {
	endpoints []*endpoint
	client    *client.Client

	known  atomic.Pointer[leader] // nil when the leader must be looked up
	findMu sync.Mutex
}

type leader struct {
	at int    // endpoint index; -1 if there is no leader among the endpoints
	id string // node ID
}

type endpoint struct {
	url           string
	host, address string // for the Host header, and for dialing
	path          string
	tls           *tls.Config // nil for plain text
}

func newCluster(endpoints []string, o HTTPOptions) (*cluster, error) {
	c := new(cluster)
	for _, text := range endpoints {
		e, err := newEndpoint(text, o.TLS)
		if err != nil {
			return nil, err
		}
		c.endpoints = append(c.endpoints, e)
	}
	var err error
	c.client, err = client.New(endpoints, client.Options{Transport: &withHeader{
		http.Transport{TLSClientConfig: o.TLS}, o.Header,
	}})
	return c, err
}

func newEndpoint(text string, config *tls.Config) (*endpoint, error) {
	if !strings.Contains(text, "://") {
		text = "http://" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, fmt.Errorf("invalid endpoint %q: use the HTTP address of a node, such as http://localhost:11000", text)
	}
	e := &endpoint{url: text, host: u.Host, address: u.Host, path: strings.TrimSuffix(u.EscapedPath(), "/")}
	if u.Port() == "" {
		e.address = net.JoinHostPort(u.Hostname(), u.Scheme)
	}
	if u.Scheme == "https" {
		if e.tls = config.Clone(); e.tls == nil {
			e.tls = new(tls.Config)
		}
	}
	return e, nil
}

// withHeader adds headers to every request.
type withHeader struct {
	http.Transport
	header http.Header
}

func (t *withHeader) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	maps.Copy(r.Header, t.header)
	return t.Transport.RoundTrip(r)
}

// leader returns the index of the leader's endpoint. If there is none, it returns fallback, whose
// node forwards requests.
func (c *cluster) leader(ctx context.Context, fallback int) int {
	l := c.known.Load()
	if l == nil {
		l = c.findLeader(ctx)
	}
	if l.at < 0 {
		return fallback
	}
	return l.at
}

// findTimeout limits the status request to each node, since a dead node may never refuse the
// connection.
const findTimeout = 500 * time.Millisecond

func (c *cluster) findLeader(ctx context.Context) *leader {
	c.findMu.Lock()
	defer c.findMu.Unlock()
	if l := c.known.Load(); l != nil {
		return l // another client has found it
	}
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	found := make(chan *leader, len(c.endpoints))
	for i, e := range c.endpoints {
		go func() {
			s, err := c.client.Status(ctx, e.url)
			if err != nil || s.Node.State != "leader" {
				found <- nil
				return
			}
			found <- &leader{i, s.Node.ID}
		}()
	}
	l := &leader{at: -1}
	for range c.endpoints {
		if f := <-found; f != nil {
			l = f
			break
		}
	}
	c.known.Store(l)
	return l
}

// served records which node served a request sent to endpoint at. Unless it was the known leader,
// the next request looks the leader up again.
func (c *cluster) served(at int, node string, err error) {
	l := c.known.Load()
	if l == nil || l.at >= 0 && l.at != at {
		return // a lookup is pending, or has found another leader since
	}
	if err != nil || l.at >= 0 && node != l.id {
		c.known.CompareAndSwap(l, nil)
	}
}
