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

// gate answers for a node that is still starting: it is alive, not ready, and
// serves nothing else, so that a supervisor can tell it from a dead one while it
// waits for its cluster.
type gate struct {
	node    string
	waiting atomic.Pointer[string]
	forming atomic.Pointer[bootstrap.Node]
	open    atomic.Pointer[http.Handler]
	greets  func(*http.Request) bool // whether a node sent it; nil for anybody
}

func newGate(node string) *gate {
	g := &gate{node: node}
	g.wait("the node is starting")
	return g
}

// wait says what the node is waiting for.
func (g *gate) wait(reason string) {
	g.waiting.Store(&reason)
	notify("STATUS=" + reason)
}

// form has n answer the nodes that it forms a cluster with.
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
		answerGreeting(n, w, r)
		return
	}
	g.refuse(w, r)
}

// refuse says why nothing is served yet.
func (g *gate) refuse(w http.ResponseWriter, r *http.Request) {
	reason := *g.waiting.Load()
	switch r.URL.Path {
	case "/healthz":
		answer(w, http.StatusOK, "application/json", api.Liveness{Live: true})
	case livePath:
		answerLive(w)
	case "/readyz":
		answer(w, http.StatusServiceUnavailable, "application/json", api.Readiness{
			Checks: []api.Check{{Name: "started", Reason: reason}},
		})
	default:
		problem := api.Problem{
			Type: "about:blank", Title: http.StatusText(http.StatusServiceUnavailable),
			Status: http.StatusServiceUnavailable, Code: "starting", Detail: reason,
		}
		if httpapi.HaveReopened(w, r, problem) {
			return
		}
		w.Header().Set("Retry-After", "1")
		answer(w, http.StatusServiceUnavailable, api.ProblemType, problem)
	}
}

func answer(w http.ResponseWriter, status int, mediaType string, body any) {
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
		answer(w, http.StatusForbidden, api.ProblemType, api.Problem{
			Type: "about:blank", Title: http.StatusText(http.StatusForbidden), Status: http.StatusForbidden, Code: "unknown_host",
			Detail: fmt.Sprintf("a browser asked for the unknown host %.255s, which could be DNS rebinding: "+
				"if the name is yours, add it to the node's -allowed-hosts; otherwise use an IP address or localhost", host),
		})
	})
}

// demandCertificate lets through who has shown a certificate, which TLS has checked. All
// others learn only whether the node lives and is ready: probes rarely have a certificate.
func demandCertificate(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		reads := r.Method == http.MethodGet || r.Method == http.MethodHead
		switch {
		case r.TLS != nil && len(r.TLS.VerifiedChains) > 0:
			next.ServeHTTP(w, r)
		case reads && r.URL.Path == "/healthz":
			answer(w, http.StatusOK, "application/json", api.Liveness{Live: true})
		case reads && r.URL.Path == livePath:
			answerLive(w)
		case reads && r.URL.Path == "/readyz":
			asked := statusOnly{header: http.Header{}, status: http.StatusOK}
			next.ServeHTTP(&asked, r)
			answer(w, asked.status, "application/json", api.Readiness{Ready: asked.status == http.StatusOK, Checks: []api.Check{}})
		default:
			w.Header().Set("Connection", "close") // the next may have another certificate
			answer(w, http.StatusForbidden, api.ProblemType, api.Problem{
				Type: "about:blank", Title: http.StatusText(http.StatusForbidden), Status: http.StatusForbidden, Code: "certificate_required",
				Detail: "this node serves only clients that show a certificate from its authority for clients: name yours with -cert and -key for keyval's commands, or --cert and --key for curl",
			})
		}
	})
}

// statusOnly is an answer of which nothing else is kept.
type statusOnly struct {
	header http.Header
	status int
}

func (s *statusOnly) Header() http.Header         { return s.header }
func (s *statusOnly) WriteHeader(status int)      { s.status = status }
func (s *statusOnly) Write(b []byte) (int, error) { return len(b), nil }
