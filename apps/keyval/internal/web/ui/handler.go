package ui

import (
	"net/http"
	"strings"
)

// Handler serves the page of a node below /ui/, and leaves the rest to api. It redirects browsers
// from the node's address to the page.
func Handler(api http.Handler) http.Handler {
	page := http.StripPrefix("/ui", Files(Assets()))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasPrefix(r.URL.Path, "/ui/"):
			page.ServeHTTP(w, r)
		case r.URL.Path == "/ui", r.URL.Path == "/" && r.Method == http.MethodGet && wantsPage(r):
			// Relative, because a proxy may serve the node under a path prefix.
			w.Header().Set("Location", "ui/")
			w.WriteHeader(http.StatusTemporaryRedirect)
		default:
			api.ServeHTTP(w, r)
		}
	})
}

// wantsPage reports whether r is a browser navigation. Programs accept other types, or any type.
func wantsPage(r *http.Request) bool { return strings.Contains(r.Header.Get("Accept"), "text/html") }
