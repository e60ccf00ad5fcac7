package server

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/hostcheck"
	"github.com/forkbikash/keyval/client/api"
)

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
