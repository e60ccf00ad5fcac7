//go:build long

package pages

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// A browser watches over a WebSocket for a page of the node, and not for a page of another site.
func TestWebSocketOfOtherSitesIsRefused(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "<!doctype html><title>Another site</title>")
	}))
	t.Cleanup(other.Close)
	watch := `new Promise((resolve) => {
		const socket = new WebSocket(` + quote(strings.Replace(c.Endpoints()[0], "http", "ws", 1)+"/v3/watch") + `, ["Bearer", "token"]);
		socket.onopen = () => socket.send('{"create_request":{"key":"YQ=="}}');
		socket.onmessage = (message) => resolve(JSON.parse(message.data).result.created);
		socket.onclose = () => resolve(false);
	})`
	for address, want := range map[string]bool{page(c, 0, "keys"): true, other.URL: false} {
		if got := open(t, address).eval(watch); got != want {
			t.Errorf("the watch of %s was created: %v, want %v", address, got, want)
		}
	}
}
