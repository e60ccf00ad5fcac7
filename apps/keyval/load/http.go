package load

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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

// HTTP makes clients that speak plain HTTP/1.1, one request at a time on a connection of
// their own. They do little more than to write and to read, so that on a machine which
// also has the nodes there is most left for these. Writes, and reads of a level that needs
// the leader, go to the leader; clients with other reads are spread over all nodes.
type HTTP struct {
	cluster *cluster
	level   string
	header  string
}

// HTTPOptions are settings of [HTTP] clients. The zero value works.
type HTTPOptions struct {
	// Consistency is the level of reads; empty for the server's default.
	Consistency string
	// Header is sent with every request, such as for credentials.
	Header http.Header
	// TLS is for endpoints with https; nil for the system's authorities.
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
	for name, values := range o.Header {
		for _, v := range values {
			h.header += name + ": " + v + "\r\n"
		}
	}
	return h, nil
}

// Connect returns so many clients, which dial when they must.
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
	c.begin(http.MethodPut, at, key, "")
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

// lead sends a request that only the leader serves by itself, and looks for another when
// at does not lead any more.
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

// refusal has the status and keyval's code, and nothing that differs between requests.
func refusal(resp *http.Response) error {
	var p api.Problem
	if json.NewDecoder(resp.Body).Decode(&p) != nil || p.Code == "" {
		return fmt.Errorf("HTTP status %s", resp.Status)
	}
	return fmt.Errorf("HTTP status %d: %s", resp.StatusCode, p.Code)
}

// plain is err without addresses.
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

// patience bounds an operation: it is between one and two of it.
const patience = 5 * time.Second

// wire is a connection. The transport of net/http has two goroutines for each, which
// would cost as much as the node does for the request.
type wire struct {
	net.Conn
	in       *bufio.Reader
	deadline time.Time
	unhook   func() bool
}

func (e *endpoint) dial(ctx context.Context) (*wire, error) {
	d := net.Dialer{Timeout: patience}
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
	// To move the deadline costs more than to look at the clock.
	if now := time.Now(); w.deadline.Sub(now) < patience {
		w.deadline = now.Add(2 * patience)
		if err := w.SetDeadline(w.deadline); err != nil {
			return nil, err
		}
	}
	if _, err := w.Write(request); err != nil {
		return nil, err
	}
	return http.ReadResponse(w.in, nil)
}

// cluster knows for all clients who leads.
type cluster struct {
	endpoints []*endpoint
	client    *client.Client

	known   atomic.Pointer[leader] // nil while it must be looked for
	looking sync.Mutex
}

type leader struct {
	at int    // the endpoint; -1 when it is none of them, or there is none
	id string // of its node
}

type endpoint struct {
	url           string
	host, address string // as HTTP and as the network has it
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

// withHeader adds to every request.
type withHeader struct {
	http.Transport
	header http.Header
}

func (t *withHeader) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	for name, values := range t.header {
		r.Header[name] = values
	}
	return t.Transport.RoundTrip(r)
}

// leader is the endpoint of the leader. While none is known it is otherwise, from where
// nodes pass requests on.
func (c *cluster) leader(ctx context.Context, otherwise int) int {
	l := c.known.Load()
	if l == nil {
		l = c.look(ctx)
	}
	if l.at < 0 {
		return otherwise
	}
	return l.at
}

// lookTimeout bounds the question to each node. A dead one may not refuse it.
const lookTimeout = 500 * time.Millisecond

func (c *cluster) look(ctx context.Context) *leader {
	c.looking.Lock()
	defer c.looking.Unlock()
	if l := c.known.Load(); l != nil {
		return l // another client has found it
	}
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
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

// served notes who served a request that was sent to endpoint at. Unless that is the
// known leader, the next request looks for it.
func (c *cluster) served(at int, node string, err error) {
	l := c.known.Load()
	if l == nil || l.at >= 0 && l.at != at {
		return // it is looked for, or was found since
	}
	if err != nil || l.at >= 0 && node != l.id {
		c.known.CompareAndSwap(l, nil)
	}
}
