package server

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/forkbikash/keyval/apps/keyval/bootstrap"
	"github.com/forkbikash/keyval/apps/keyval/hostcheck"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/httpapi"
)

// gate handles requests while the node is starting. It reports the node as live but not ready, and
// serves nothing else, so that a supervisor can tell a node that waits for its cluster from a dead
// one.
type gate struct {
	node    string
	waiting atomic.Pointer[string]
	forming atomic.Pointer[bootstrap.Node]
	open    atomic.Pointer[http.Handler]
	greets  func(*http.Request) bool // reports whether a node sent the request; nil accepts all
}

func newGate(node string) *gate {
	g := &gate{node: node}
	g.wait("the node is starting")
	return g
}

// wait records what the node is waiting for.
func (g *gate) wait(reason string) {
	g.waiting.Store(&reason)
	notify("STATUS=" + reason)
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
	if n := g.forming.Load(); n != nil && r.URL.Path == bootstrapPath && (g.greets == nil || g.greets(r)) {
		serveGreeting(n, w, r)
		return
	}
	g.refuse(w, r)
}

// refuse responds with the reason why the node is not serving yet.
func (g *gate) refuse(w http.ResponseWriter, r *http.Request) {
	reason := *g.waiting.Load()
	switch r.URL.Path {
	case "/healthz":
		writeJSON(w, http.StatusOK, "application/json", api.Liveness{Live: true})
	case livePath:
		writeLive(w)
	case "/readyz":
		writeJSON(w, http.StatusServiceUnavailable, "application/json", api.Readiness{
			Checks: []api.Check{{Name: "started", Reason: reason}},
		})
	default:
		problem := newProblem(http.StatusServiceUnavailable, "starting", reason)
		if httpapi.HaveReopened(w, r, *problem) {
			return
		}
		w.Header().Set("Retry-After", "1")
		sendProblem(w, problem)
	}
}

func newProblem(status int, code, detail string) *api.Problem {
	return &api.Problem{Type: "about:blank", Title: http.StatusText(status), Status: status, Code: code, Detail: detail}
}

func sendProblem(w http.ResponseWriter, p *api.Problem) { writeJSON(w, p.Status, api.ProblemType, p) }

func writeJSON(w http.ResponseWriter, status int, mediaType string, body any) {
	w.Header().Set("Content-Type", mediaType)
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // the client may be gone
}

// browserHosts returns the names by which browsers may reach the node.
func (c Config) browserHosts() hostcheck.Names {
	names := slices.Concat(c.AllowedHosts, c.CertHosts)
	own := []string{c.HTTPAddr, c.HTTPAdvertise, c.RaftAddr, c.RaftAdvertise}
	for _, addr := range slices.Concat(own, c.AlsoHTTP, c.metricsAddrs()) {
		if host, _, err := net.SplitHostPort(addr); err == nil && host != "" {
			names = append(names, host)
		}
	}
	return names
}

// checkHost is the middleware against DNS rebinding: it refuses requests from browsers for unknown
// host names. Over TLS the browser has already checked the name against the certificate.
func (c Config) checkHost(next http.Handler) http.Handler {
	names := c.browserHosts()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS != nil || !hostcheck.FromBrowser(r) || names.Allow(r.Host) {
			next.ServeHTTP(w, r)
			return
		}
		host, _, _ := strings.Cut(r.Host, ":")
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		sendProblem(w, newProblem(http.StatusForbidden, "unknown_host",
			fmt.Sprintf("a browser asked for the unknown host %.255s, which could be DNS rebinding: "+
				"if the name is yours, add it to the node's -allowed-hosts; otherwise use an IP address or localhost", host)))
	})
}

// requireClientCert is middleware that admits only clients with a verified certificate. Others can
// only check liveness and readiness, since probes rarely have a certificate.
func requireClientCert(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		reads := r.Method == http.MethodGet || r.Method == http.MethodHead
		switch {
		case r.TLS != nil && len(r.TLS.VerifiedChains) > 0:
			next.ServeHTTP(w, r)
		case reads && r.URL.Path == "/healthz":
			writeJSON(w, http.StatusOK, "application/json", api.Liveness{Live: true})
		case reads && r.URL.Path == livePath:
			writeLive(w)
		case reads && r.URL.Path == "/readyz":
			asked := statusOnly{header: http.Header{}, status: http.StatusOK}
			next.ServeHTTP(&asked, r)
			writeJSON(w, asked.status, "application/json", api.Readiness{Ready: asked.status == http.StatusOK, Checks: []api.Check{}})
		default:
			w.Header().Set("Connection", "close") // the next connection may have a certificate
			sendProblem(w, newProblem(http.StatusForbidden, "certificate_required",
				"this node requires a client certificate from its client CA: pass yours with -cert and -key to keyval, or --cert and --key to curl"))
		}
	})
}

// statusOnly is a ResponseWriter that discards the body.
type statusOnly struct {
	header http.Header
	status int
}

func (s *statusOnly) Header() http.Header         { return s.header }
func (s *statusOnly) WriteHeader(status int)      { s.status = status }
func (s *statusOnly) Write(b []byte) (int, error) { return len(b), nil }
