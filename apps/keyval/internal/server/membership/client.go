package membership

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/leaderlink"
)

// Client sends requests to other nodes. Set its fields before the first use; after that it is safe
// for concurrent use.
type Client struct {
	HTTP   *http.Client
	Log    *slog.Logger
	Lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)
	Self   []string // this node's own HTTP addresses

	// Locate asks the node at a Raft address for its HTTP address. If it is nil, addresses with
	// [RaftScheme] cannot be used.
	Locate func(ctx context.Context, raftAddr string) (httpAddr string, err error)

	// PeerPort, while it is in use, carries the requests to members and to addresses with
	// [RaftScheme], and Locate is not needed. It may be nil.
	PeerPort leaderlink.PeerPort

	// OnRetry is called when [Client.Retry] begins. It may be nil.
	OnRetry func()

	// BeforeTry is called before each round of [Client.Retry], which returns its error. It may be
	// nil.
	BeforeTry func(ctx context.Context) error

	// AfterTry is called with the errors of each round of [Client.Retry] that another will follow. It
	// may be nil.
	AfterTry func(errs []error)

	// AuthAdvice explains why a cluster that requires authentication refuses this node. Empty means
	// that the node has no certificate.
	AuthAdvice string

	Heartbeat time.Duration // this node's heartbeat timeout

	nodes sync.Map // addresses at which a node has answered
}

// New returns a client that uses the system's network and resolver.
func New(log *slog.Logger) *Client {
	return &Client{HTTP: NewHTTP(nil), Log: log, Lookup: net.DefaultResolver.LookupNetIP}
}

// NewHTTP returns an HTTP client for requests between nodes. A nil dial uses plain TCP. Every
// request gets a new connection, because a name may resolve to another node by then, and a reused
// connection would keep going to the first.
func NewHTTP(dial func(ctx context.Context, network, addr string) (net.Conn, error)) *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
}

// Refusal is an error response that a retry would not change.
type Refusal struct {
	at   string // host:port that answered
	code string
	why  string

	node, cluster string // that answered, if known
}

// Error implements error.
func (r *Refusal) Error() string { return fmt.Sprintf("%s refused the join: %s", r.at, r.why) }

// Reason returns only the reason, as the refusing node gave it.
func (r *Refusal) Reason() string { return r.why }

// WasRemoved reports whether err means that the cluster has removed this node.
func WasRemoved(err error) bool {
	var r *Refusal
	return errors.As(err, &r) && r.code == api.RefusedRemoved
}

// OtherCluster reports whether err means that the other node's cluster is not the one that was named.
func OtherCluster(err error) bool {
	var r *Refusal
	return errors.As(err, &r) && r.code == api.RefusedOtherCluster
}

type startingError struct{ error }

// Starting reports whether err means that the other node does not serve a cluster yet.
func Starting(err error) bool { return errors.As(err, new(startingError)) }

type noLeaderError struct{ error }

// NoLeader reports whether err means that the other node cannot reach a leader.
func NoLeader(err error) bool { return errors.As(err, new(noLeaderError)) }

// NotKeyvalError means that the server at a join address is not a keyval node.
type NotKeyvalError struct{ at, why string }

// Error implements error.
func (e *NotKeyvalError) Error() string {
	return fmt.Sprintf("%s is not a keyval node (%s): check -join", e.at, e.why)
}

// RequestTimeout limits requests that the other node can answer immediately.
const RequestTimeout = 5 * time.Second

const maxAnswer = 1 << 20

// Status returns the status of the node at addr.
func (c *Client) Status(ctx context.Context, addr string) (api.Status, error) {
	var s api.Status
	err := c.Call(ctx, RequestTimeout, http.MethodGet, addr, "/status", nil, &s)
	return s, err
}

// Call sends one JSON request and decodes the response. An error is a [Refusal], a [NotKeyvalError],
// or worth retrying.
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
	req, err := http.NewRequestWithContext(ctx, method, urlOf(addr)+path, body)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	send := c.HTTP.Do
	addr, tunneled := strings.CutPrefix(addr, RaftScheme)
	if tunneled {
		send = c.RoundTrip
	}
	resp, err := send(req)
	if err != nil {
		if tunneled {
			return errors.New(address.PlainError(err).Error()) // as in httpAddr
		}
		if strings.Contains(err.Error(), "malformed HTTP") {
			return &NotKeyvalError{addr, "it does not speak HTTP"}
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
			return &NotKeyvalError{addr, "its answer names no node"}
		}
		c.nodes.Store(addr, true)
		if err := json.Unmarshal(b, out); err != nil {
			return &NotKeyvalError{addr, "its answer is not JSON"}
		}
		return nil
	}
	return problem(addr, resp, b)
}

// problem converts an error response to an error.
func problem(addr string, resp *http.Response, body []byte) error {
	var p api.Problem
	isProblem := strings.HasPrefix(resp.Header.Get("Content-Type"), api.ProblemType) && json.Unmarshal(body, &p) == nil && p.Code != ""
	switch {
	case !isProblem && isGatewayError(resp.StatusCode):
		return fmt.Errorf("%s answered %s", addr, resp.Status)
	case !isProblem:
		return &NotKeyvalError{addr, "it answered " + resp.Status}
	case resp.StatusCode >= 500 && p.Code == api.CodeNoLeader:
		return noLeaderError{fmt.Errorf("%s: %s", addr, p.Detail)}
	case resp.StatusCode >= 500 && p.Code == api.CodeStarting:
		// Its reason may quote this node's, which would then grow with each attempt.
		return startingError{fmt.Errorf("%s is still starting, or waiting for its cluster", addr)}
	case resp.StatusCode >= 500:
		return fmt.Errorf("%s: %s", addr, p.Detail)
	}
	return &Refusal{at: addr, code: p.Code, why: p.Detail, node: resp.Header.Get(api.HeaderNode), cluster: resp.Header.Get(api.HeaderCluster)}
}

// isGatewayError reports whether a load balancer returns this status when no node is up behind it.
func isGatewayError(status int) bool {
	return status == http.StatusBadGateway || status == http.StatusServiceUnavailable || status == http.StatusGatewayTimeout
}

// RaftScheme is the prefix of a Raft address. Each request goes through that port, or to the HTTP
// address that is looked up there.
const RaftScheme = "raft://"

// httpAddr returns where the node at addr serves HTTP to this one. It never returns a network error,
// even if one was the cause: a failure at a Raft address says nothing about the HTTP port.
func (c *Client) httpAddr(ctx context.Context, addr string) (string, error) {
	peer, isRaft := strings.CutPrefix(addr, RaftScheme)
	if !isRaft || c.usesPeerPort() {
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
		return "", fmt.Errorf("the node at %s advertises the HTTP address %q: %w", peer, at, err)
	}
	return at, nil
}

// Resolve expands each HOST:PORT in addrs to its current addresses, without this node's own.
// Results are not cached.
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

// expand resolves one address. The name of a single machine, which may have an IPv4 and an IPv6
// address, is left to the dialer, which tries both. So is a name that does not resolve, because the
// dialer's error is clearer.
func (c *Client) expand(ctx context.Context, addr string) []string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return []string{addr}
	}
	if _, err := netip.ParseAddr(host); err == nil {
		return []string{addr}
	}
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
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

// A Report is the status of the node at an address.
type Report struct {
	At string
	// Removed means that the only answer was that this node has been removed from its cluster.
	Removed bool
	api.Status

	refusal error // set with Removed
}

// Peek queries all addresses concurrently, and returns the reports that arrive in time.
func (c *Client) Peek(ctx context.Context, addrs []string, within time.Duration) []Report {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	addrs = c.Resolve(ctx, addrs)
	return slices.SortedFunc(c.reports(ctx, addrs, within), func(a, b Report) int { return slices.Index(addrs, a.At) - slices.Index(addrs, b.At) })
}

// reports is like Peek for resolved addresses, but yields each report as it arrives.
func (c *Client) reports(ctx context.Context, addrs []string, within time.Duration) iter.Seq[Report] {
	return func(yield func(Report) bool) {
		ask := func(ctx context.Context, addr string) Report {
			r := Report{At: addr}
			r.refusal = c.Call(ctx, within, http.MethodGet, addr, "/status", nil, &r.Status)
			r.Removed = WasRemoved(r.refusal)
			return r
		}
		for _, r := range askEach(ctx, addrs, 0, ask) {
			if (r.Removed || r.refusal == nil && r.ClusterID != "") && !yield(r) {
				return
			}
		}
	}
}
