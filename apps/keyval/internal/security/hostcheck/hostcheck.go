// Package hostcheck defends plain-HTTP servers against DNS rebinding. In that attack a web page
// points its own host name at the server, and the browser treats the server as the page's origin.
// The Host header still has the attacker's name, so the server can refuse it.
//
// The node and the demo import it. It imports nothing of keyval.
package hostcheck

import (
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// Names lists the host names of a server. "*.example.com" matches all names below example.com, and
// "*" matches every name.
type Names []string

// Allow reports whether host, the value of a Host header, is one of the names, an IP address or
// localhost. An attacker's DNS server controls none of these.
func (n Names) Allow(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	if _, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
		return true
	}
	host = canonical(host)
	matches := func(name string) bool {
		name = canonical(name)
		return name == host || name == "*" || strings.HasPrefix(name, "*.") && strings.HasSuffix(host, name[1:])
	}
	return matches("localhost") || matches("*.localhost") || slices.ContainsFunc(n, matches)
}

func canonical(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

// FromBrowser reports whether a browser sent r, even if a page tries to hide that.
//
// A same-origin GET to a plain-HTTP name has neither Origin nor Sec-Fetch-*, and Firefox lets the
// page replace User-Agent. But a page cannot remove Accept-Language, only change or empty it, and it
// cannot set Accept-Encoding, Upgrade or Sec-Fetch-*. Only such headers may show that r is from a
// program. X-Forwarded-For, for example, may not.
func FromBrowser(r *http.Request) bool {
	has := func(name string) bool { return r.Header[name] != nil }
	switch {
	case has("Sec-Fetch-Site"), namesEngine(r.UserAgent()):
		return true
	case has("Origin") && !has("Upgrade"): // WebSocket libraries send Origin, too
		return true
	case has("Sec-Fetch-Mode"): // Node's fetch; browsers send it only with Sec-Fetch-Site
		return false
	}
	// Browsers accept deflate, or only identity if the page asks for a range.
	encodings := r.Header.Get("Accept-Encoding")
	return has("Accept-Language") && (strings.Contains(encodings, "deflate") || strings.Contains(encodings, "identity"))
}

// namesEngine reports whether a User-Agent names a browser engine. "Mozilla/" does not: PowerShell
// and many health checkers send it.
func namesEngine(agent string) bool {
	return strings.Contains(agent, "AppleWebKit/") || strings.Contains(agent, "Gecko/") || strings.Contains(agent, "Trident/")
}
