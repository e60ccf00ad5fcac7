//go:build long

package pages

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// statuses sends same-origin requests that reveal as little of the browser as a page can arrange, and
// returns each distinct result.
const statuses = `(async (calls) => {
	const headers = {'User-Agent': 'curl/8', 'Accept-Language': '', 'X-Forwarded-For': '10.0.0.1', 'Sec-Fetch-Mode': 'cors'}
	const results = new Set()
	for (const [method, path, body] of calls) {
		const response = await fetch(path, {method, body, headers, referrerPolicy: 'no-referrer', cache: 'no-store'})
		results.add(response.status + ((await response.text()).includes('-allowed-hosts') ? ' -allowed-hosts' : ''))
	}
	return [...results].join()
})`

// The browser resolves all names below .test to 127.0.0.1. A page is loaded from another server, and then a node
// takes over its address, which is what DNS rebinding amounts to.
func TestDNSRebinding(t *testing.T) {
	t.Parallel()
	needBrowser(t)
	node, metrics := harness.Addr(t), harness.Addr(t)
	as := func(name, addr string) string { return "http://" + strings.Replace(addr, "127.0.0.1", name, 1) }
	rebound, reboundMetrics := openOnce(t, node, as("rebound.test", node)), openOnce(t, metrics, as("rebound.test", metrics))
	startNode(t, "-inmem", "-haddr", node, "-metrics-addr", metrics, "-raddr", harness.Addr(t), "-allowed-hosts", "allowed.test")
	harness.Await(t, "the node to serve", func() error { return command(".", harness.Program(t), "put", "-endpoints", node, "a", "1") })
	allowed := open(t, as("allowed.test", node))
	allowed.sees("The only member is healthy")

	const calls = `([['GET', '/key/a'], ['PUT', '/key/b', '1'], ['GET', '/backup'], ['GET', '/watch?key=a&wait=1ms'], ['GET', '/ui/'],
		['GET', '/readyz'], ['GET', '/version'], ['POST', '/v3/kv/range', '{"key":"YQ=="}']])`
	const metricsCalls = `([['GET', '/metrics'], ['GET', '/debug/pprof/cmdline']])`
	const socket = `new Promise((resolve) => {
		const socket = new WebSocket('ws://' + location.host + '/v3/watch')
		socket.onopen = socket.onclose = (e) => resolve(e.type)
	})`
	for _, c := range []struct {
		name         string
		page         *tab
		script, want string
	}{
		{"rebound requests", rebound, statuses + calls, "403 -allowed-hosts"},
		{"rebound metrics", reboundMetrics, statuses + metricsCalls, "403 -allowed-hosts"},
		{"rebound WebSocket", rebound, socket, "close"},
		{"allowed WebSocket", allowed, socket, "open"},
		{"allowed requests", allowed, statuses + calls, "200"},
	} {
		if got := c.page.eval(c.script); got != c.want {
			t.Errorf("%s: got %v, want %s", c.name, got, c.want)
		}
	}
}

// openOnce opens url while a server with an empty page listens at addr, and then stops the server.
func openOnce(t *testing.T, addr, url string) *tab {
	t.Helper()
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	other := &httptest.Server{Listener: l, Config: &http.Server{ReadHeaderTimeout: waitLimit}}
	other.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "<!doctype html><title>Another site</title>")
	})
	other.Start()
	defer other.Close()
	return open(t, url)
}
