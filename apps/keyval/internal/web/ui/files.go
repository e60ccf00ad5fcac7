package ui

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"time"
)

//go:embed assets
var embedded embed.FS

// Assets are the files of the page.
func Assets() fs.FS {
	files, err := fs.Sub(embedded, "assets")
	if err != nil {
		panic(err) // the name is a constant
	}
	return files
}

// policy lets a page use what its own server sends, and nothing else. It forbids inline scripts
// and styles.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; " +
	"frame-ancestors 'none'; base-uri 'none'; form-action 'self'"

// mediaType returns the media type of a file, independently of the system's MIME tables.
func mediaType(name string) string {
	switch path.Ext(name) {
	case ".html":
		return "text/html; charset=utf-8"
	case ".css":
		return "text/css; charset=utf-8"
	case ".js":
		return "text/javascript; charset=utf-8"
	case ".svg":
		return "image/svg+xml"
	}
	return "application/octet-stream"
}

// Files serves the files of a page by their names, and index.html at "/". Where several layers have
// a file, the first one's is served.
func Files(layers ...fs.FS) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := w.Header()
		header.Set("Content-Security-Policy", policy)
		header.Set("X-Content-Type-Options", "nosniff")
		header.Set("Referrer-Policy", "no-referrer")
		header.Set("Cross-Origin-Resource-Policy", "same-origin")
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			header.Set("Allow", "GET, HEAD")
			http.Error(w, "method not allowed: use GET or HEAD", http.StatusMethodNotAllowed)
			return
		}
		name := cmp.Or(strings.TrimPrefix(r.URL.Path, "/"), "index.html")
		for _, files := range layers {
			body, err := fs.ReadFile(files, name)
			if err != nil {
				continue
			}
			header.Set("Content-Type", mediaType(name))
			// Another release may answer at the same address at any time.
			header.Set("Cache-Control", "no-cache")
			header.Set("Etag", fmt.Sprintf(`"%x"`, sha256.Sum256(body)))
			http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(body))
			return
		}
		http.Error(w, "file not found", http.StatusNotFound)
	})
}
