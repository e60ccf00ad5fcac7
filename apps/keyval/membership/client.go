package membership

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
)

// Client asks other nodes. Its fields are set before it is used, and it may be used
// concurrently.
type Client struct {
	HTTP   *http.Client
	Log    *slog.Logger
	Lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)
	Self   []string // HTTP addresses that are this node's own

	// Locate asks a node at its Raft address where it serves HTTP. Nil leaves addresses with
	// [RaftScheme] alone.
	Locate func(ctx context.Context, raftAddr string) (httpAddr string, err error)

	// BeforeTry is called before each round of [Client.Retry], which ends with its error. It may be nil.
	BeforeTry func(ctx context.Context) error

	Heartbeat time.Duration // this node's heartbeat timeout

	nodes sync.Map // addresses at which a node has answered
}

// New returns a client for this machine's network.
func New(log *slog.Logger) *Client {
	return &Client{HTTP: NewHTTP(nil), Log: log, Lookup: net.DefaultResolver.LookupNetIP}
}

// NewHTTP returns what nodes ask each other with; nil dials plain TCP. Each question has a
// connection of its own: at the next one, the name that is asked may lead to another node. One
// that is kept, and used again before it is idle for long, would go on to lead to the first.
func NewHTTP(dial func(ctx context.Context, network, addr string) (net.Conn, error)) *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
}

// Refusal is an answer that asking again would not change.
type Refusal struct {
	at   string // host:port that answered
	code string
	why  string
}

// Error implements error.
func (r *Refusal) Error() string { return fmt.Sprintf("%s refused the join: %s", r.at, r.why) }

// Why is the reason alone, in the words of the node that refused.
func (r *Refusal) Why() string { return r.why }

// WasRemoved says whether err is the cluster's word that this node was removed.
func WasRemoved(err error) bool {
	var r *Refusal
	return errors.As(err, &r) && r.code == string(node.RefusedRemoved)
}

// StrangerError says that something else answers at a join address.
type StrangerError struct{ at, why string }

// Error implements error.
func (e *StrangerError) Error() string {
	return fmt.Sprintf("%s is not a keyval node (%s): check -join", e.at, e.why)
}

// AskTimeout is for an answer that needs no waiting.
const AskTimeout = 5 * time.Second

const maxAnswer = 1 << 20

// Status asks the node at an address how it is.
func (c *Client) Status(ctx context.Context, addr string) (api.Status, error) {
	var s api.Status
	err := c.Call(ctx, AskTimeout, http.MethodGet, addr, "/status", nil, &s)
	return s, err
}

// Call does one exchange of JSON. The error is a [Refusal] or a [StrangerError], or one
// that asking again could change.
func (c *Client) Call(ctx context.Context, timeout time.Duration, method, addr, path string, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	addr, err := c.httpAddr(ctx, addr)
	if err != nil {
		return err
	}
	var body io.Reader
	if in != nil {
		b, err := json.Marshal(in)
		if err != nil {
			return err
		}
		body = bytes.NewReader(b)
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+addr+path, body)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := c.HTTP.Do(req)
	if err != nil {
		if strings.Contains(err.Error(), "malformed HTTP") {
			return &StrangerError{addr, "it does not speak HTTP"}
		}
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return err
	}
	if resp.StatusCode/100 == 2 {
		if resp.Header.Get(api.HeaderNode) == "" {
			return &StrangerError{addr, "its answer names no node"}
		}
		c.nodes.Store(addr, true)
		if err := json.Unmarshal(b, out); err != nil {
			return &StrangerError{addr, "its answer is not JSON"}
		}
		return nil
	}
	return problem(addr, resp, b)
}

// problem is the error that an answer with an error status stands for.
func problem(addr string, resp *http.Response, body []byte) error {
	var p api.Problem
	isProblem := strings.HasPrefix(resp.Header.Get("Content-Type"), api.ProblemType) && json.Unmarshal(body, &p) == nil && p.Code != ""
	switch {
	case !isProblem && nobodyBehind(resp.StatusCode):
		return fmt.Errorf("%s answered %s", addr, resp.Status)
	case !isProblem:
		return &StrangerError{addr, "it answered " + resp.Status}
	case resp.StatusCode >= 500:
		return fmt.Errorf("%s: %s", addr, p.Detail)
	}
	return &Refusal{at: addr, code: p.Code, why: p.Detail}
}

// nobodyBehind says whether a load balancer answers so while no node is up
// behind it.
func nobodyBehind(status int) bool {
	return status == http.StatusBadGateway || status == http.StatusServiceUnavailable || status == http.StatusGatewayTimeout
}

// RaftScheme begins an address at which a node listens for Raft. Where it serves HTTP, it is asked
// there each time.
const RaftScheme = "raft://"

// httpAddr is where the node at addr serves HTTP. An error is not of the network, even if that is the
// reason: what is wrong at a Raft address says nothing about HTTP.
func (c *Client) httpAddr(ctx context.Context, addr string) (string, error) {
	peer, isRaft := strings.CutPrefix(addr, RaftScheme)
	if !isRaft {
		return addr, nil
	}
	if c.Locate == nil {
		return "", errors.New("nodes cannot be asked for their HTTP addresses yet")
	}
	at, err := c.Locate(ctx, peer)
	if err != nil {
		return "", errors.New(address.PlainError(err).Error())
	}
	if err := address.CheckReachable(at); err != nil {
		return "", fmt.Errorf("the node at %s says that it serves HTTP at %q: %w", peer, at, err)
	}
	return at, nil
}

// Resolve has for each name in addrs, which are HOST:PORT, all addresses that it
// leads to just now, without this node's own. Whoever asks again, resolves again.
func (c *Client) Resolve(ctx context.Context, addrs []string) []string {
	var all []string
	for _, addr := range addrs {
		for _, a := range c.expand(ctx, addr) {
			if !slices.Contains(all, a) && !slices.Contains(c.Self, a) {
				all = append(all, a)
			}
		}
	}
	return all
}

// expand is what one address leads to. A name of a single machine, which may have
// an address of each family, is left to the dialer, which tries both; and so is
// one that is not found, for a better error.
func (c *Client) expand(ctx context.Context, addr string) []string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return []string{addr}
	}
	if _, err := netip.ParseAddr(host); err == nil {
		return []string{addr}
	}
	ctx, cancel := context.WithTimeout(ctx, AskTimeout)
	defer cancel()
	ips, err := c.Lookup(ctx, "ip", host)
	if err != nil {
		return []string{addr}
	}
	var v4, v6 []string
	for _, ip := range ips {
		a := net.JoinHostPort(ip.Unmap().String(), port)
		if ip.Unmap().Is4() {
			v4 = append(v4, a)
		} else {
			v6 = append(v6, a)
		}
	}
	for _, several := range [][]string{v4, v6} {
		if len(several) > 1 {
			slices.Sort(several) // resolvers shuffle them
			return several
		}
	}
	return []string{addr}
}

// A Report is how the node at an address says that it is.
type Report struct {
	At string
	// Removed says that it told no more than that this node was removed from its cluster.
	Removed bool
	api.Status
}

// Peek asks all addresses at once, and returns what answers within that time.
func (c *Client) Peek(ctx context.Context, addrs []string, within time.Duration) (all []Report) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	addrs = c.Resolve(ctx, addrs)
	answers := make([]*Report, len(addrs))
	var asking sync.WaitGroup
	for i, addr := range addrs {
		asking.Go(func() {
			var s api.Status
			err := c.Call(ctx, within, http.MethodGet, addr, "/status", nil, &s)
			if err == nil && s.ClusterID != "" || WasRemoved(err) {
				answers[i] = &Report{At: addr, Removed: err != nil, Status: s}
			}
		})
	}
	asking.Wait()
	for _, a := range answers {
		if a != nil {
			all = append(all, *a)
		}
	}
	return all
}
