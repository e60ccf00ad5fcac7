package server

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/plugs"
)

func TestCheckHost(t *testing.T) {
	c, err := NewFlags(plugs.Builtin()).Config(func(name string) string {
		return map[string]string{
			"KEYVAL_HADDR": "listens:11000", "KEYVAL_HADDR_ADV": "advertised:11000",
			"KEYVAL_RADDR": ":12000", "KEYVAL_RADDR_ADV": "raft:12000", "KEYVAL_METRICS_ADDR": "metrics:9000",
			"KEYVAL_CERT_HOSTS": "service", "KEYVAL_ALLOWED_HOSTS": "ingress,*.example.com",
		}[name]
	})
	if err != nil {
		t.Fatal(err)
	}
	h := c.CheckHost(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }))
	ask := func(url, agent string) *httptest.ResponseRecorder {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, url, nil)
		r.Header.Set("User-Agent", agent)
		h.ServeHTTP(w, r)
		return w
	}
	const browser = "Mozilla/5.0 Gecko/20100101"
	for _, url := range []string{
		"http://listens", "http://advertised:1", "http://raft", "http://metrics", "http://service", "http://ingress",
		"http://a.example.com", "http://localhost:1", "http://10.0.0.1", "https://other",
	} {
		if w := ask(url, browser); w.Code != http.StatusNoContent {
			t.Errorf("a browser at %s: got %d %s, want 204", url, w.Code, w.Body)
		}
	}
	if w := ask("http://other:1", "curl/8"); w.Code != http.StatusNoContent {
		t.Errorf("curl: got %d %s, want 204", w.Code, w.Body)
	}
	w := ask("http://other:1", browser)
	if body := w.Body.String(); w.Code != http.StatusForbidden || !strings.Contains(body, "host other,") || !strings.Contains(body, "-allowed-hosts") {
		t.Errorf("got %d %s, want 403 with the host and the flag", w.Code, body)
	}
}
