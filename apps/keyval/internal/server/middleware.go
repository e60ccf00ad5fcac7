package server

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/reply"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/hostcheck"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/bootstrap"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/httpapi"
)

// gate handles requests while the node is starting. It reports the node as live but not ready, and
// serves nothing else, so that a supervisor can tell a node that waits for its cluster from a dead
// one.
type gate struct {
	node    string
	systemd NotifySocket
	waiting atomic.Pointer[string]
	failure atomic.Pointer[string] // why the last attempt at that failed; may be nil
	forming atomic.Pointer[bootstrap.Node]
	open    atomic.Pointer[http.Handler]
	greets  func(*http.Request) bool // reports whether the sender may help form a cluster
}

func newGate(node string, systemd NotifySocket, greets func(*http.Request) bool) *gate {
	g := &gate{node: node, systemd: systemd, greets: greets}
	g.wait(StartingText)
	return g
}

// wait records what the node is waiting for.
func (g *gate) wait(reason string) {
	g.failure.Store(nil)
	g.waiting.Store(&reason)
	g.systemd.notify("STATUS=" + reason)
}

// retry records why the node is still waiting, and reports whether that has changed.
func (g *gate) retry(failure string) bool {
	last := g.failure.Swap(&failure)
	return last == nil || *last != failure
}

// form routes greetings from other bootstrapping nodes to n.
func (g *gate) form(n *bootstrap.Node) { g.forming.Store(n) }

// serve lets requests through to h.
func (g *gate) serve(h http.Handler) { g.open.Store(&h) }

func (g *gate) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h := g.open.Load(); h != nil {
		(*h).ServeHTTP(w, r)
		return
	}
	w.Header().Set(api.HeaderNode, g.node)
	w.Header().Set("Cache-Control", "no-store")
	if n := g.forming.Load(); n != nil && r.URL.Path == membership.BootstrapPath && g.greets(r) {
		serveGreeting(n, w, r)
		return
	}
	g.refuse(w, r)
}

// reason returns why the node is not serving yet.
func (g *gate) reason() string {
	reason := *g.waiting.Load()
	if failure := g.failure.Load(); failure != nil {
		reason += ": " + *failure
	}
	return reason
}

// refuse responds with that reason.
func (g *gate) refuse(w http.ResponseWriter, r *http.Request) {
	reason := g.reason()
	switch r.URL.Path {
	case "/healthz":
		reply.JSON(w, http.StatusOK, api.Liveness{Live: true})
	case reply.LivePath:
		reply.Live(w)
	case "/readyz":
		reply.JSON(w, http.StatusServiceUnavailable, api.Readiness{
			Checks: []api.Check{{Name: "started", Reason: reason}},
		})
	default:
		problem := reply.NewProblem(http.StatusServiceUnavailable, api.CodeStarting, reason)
		if httpapi.RetryEventStream(w, r, *problem) {
			return
		}
		w.Header().Set("Retry-After", "1")
		reply.Problem(w, problem)
	}
}

// browserHosts returns the names by which browsers may reach the node.
func (c Config) browserHosts() hostcheck.Names {
	names := slices.Concat(c.AllowedHosts, c.CertHosts)
	own := []string{c.HTTPAddr, c.HTTPAdvertise, c.RaftAddr, c.RaftAdvertise}
	for _, addr := range slices.Concat(own, c.AlsoHTTP, c.PlainHTTP, c.MetricsAddrs()) {
		if host, _, err := net.SplitHostPort(addr); err == nil && host != "" {
			names = append(names, host)
		}
	}
	return names
}

// CheckHost is the middleware against DNS rebinding: it refuses requests from browsers for unknown
// host names. Over TLS the browser has already checked the name against the certificate.
func (c Config) CheckHost(next http.Handler) http.Handler {
	names := c.browserHosts()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS != nil || !hostcheck.FromBrowser(r) || names.Allow(r.Host) {
			next.ServeHTTP(w, r)
			return
		}
		host, _, _ := strings.Cut(r.Host, ":")
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		reply.Problem(w, reply.NewProblem(http.StatusForbidden, api.CodeUnknownHost,
			fmt.Sprintf("a browser asked for the unknown host %.255s, which could be DNS rebinding: "+
				"if the name is yours, add it to the node's -allowed-hosts; otherwise use an IP address or localhost", host)))
	})
}
