package ui

import (
	"net/http"
	"strings"
	"testing"
)

func TestHandler(t *testing.T) {
	h := Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = w.Write([]byte("api " + r.URL.Path)) }))
	const browser = "text/html,application/xhtml+xml,*/*;q=0.8"
	for _, c := range []struct{ path, accept, location, body string }{
		{"/ui/", browser, "", "<!doctype html>"},
		{"/ui/base.css", "text/css", "", "color-scheme"},
		{"/ui", "*/*", "ui/", ""},
		{"/", browser, "ui/", ""},
		{"/", "*/*", "", "api /"},
		{"/key/ui/", browser, "", "api /key/ui/"},
		{"/uis", browser, "", "api /uis"},
	} {
		w := get(t, h, "GET", c.path, "Accept", c.accept)
		if got := w.Header().Get("Location"); got != c.location || !strings.Contains(w.Body.String(), c.body) {
			t.Errorf("%s: got %d to %q with %.60q, want %q with %q", c.path, w.Code, got, w.Body, c.location, c.body)
		}
	}
}
