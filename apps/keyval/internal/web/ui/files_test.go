package ui

import (
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/fstest"
)

func get(t *testing.T, h http.Handler, method, path string, header ...string) *httptest.ResponseRecorder {
	t.Helper()
	r := httptest.NewRequest(method, path, nil)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func TestFiles(t *testing.T) {
	h := Files(fstest.MapFS{"index.html": {Data: []byte("mine")}}, Assets())
	if w := get(t, h, "GET", "/"); w.Body.String() != "mine" || w.Header().Get("Content-Type") != "text/html; charset=utf-8" {
		t.Errorf("the first layer's index.html is not served: %d %v %s", w.Code, w.Header(), w.Body)
	}
	style := get(t, h, "GET", "/base.css")
	if style.Code != http.StatusOK || style.Header().Get("Content-Type") != "text/css; charset=utf-8" {
		t.Errorf("the style: got %d %v", style.Code, style.Header())
	}
	for _, name := range []string{"Content-Security-Policy", "X-Content-Type-Options", "Etag", "Cache-Control"} {
		if style.Header().Get(name) == "" {
			t.Errorf("the style has no %s", name)
		}
	}
	if w := get(t, h, "GET", "/base.css", "If-None-Match", style.Header().Get("Etag")); w.Code != http.StatusNotModified {
		t.Errorf("a file that the browser has: got %d, want 304", w.Code)
	}
	for _, path := range []string{"/nothing.js", "/../files.go", "/assets", "//base.css"} {
		if w := get(t, h, "GET", path); w.Code != http.StatusNotFound {
			t.Errorf("%s: got %d, want 404", path, w.Code)
		}
	}
	if w := get(t, h, "POST", "/"); w.Code != http.StatusMethodNotAllowed || w.Header().Get("Allow") == "" {
		t.Errorf("POST: got %d %v, want 405", w.Code, w.Header())
	}
}

// The content security policy blocks inline code and other origins, so the assets must use neither.
func TestAssets(t *testing.T) {
	const most = 285_000
	size := 0
	err := fs.WalkDir(Assets(), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		body, err := fs.ReadFile(Assets(), name)
		size += len(body)
		if mediaType(name) == "application/octet-stream" {
			t.Errorf("%s has no media type", name)
		}
		text := strings.ReplaceAll(string(body), "'http://www.w3.org/2000/svg'", "") // a namespace, which is never loaded
		text = strings.Replace(text, `<a class="help" href="https://`, "", 1)        // a link, which only the user follows
		for _, not := range []string{"http://", "https://", "innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "eval(", " style=", " onclick="} {
			if strings.Contains(text, not) && !strings.HasSuffix(name, ".svg") {
				t.Errorf("%s has %q", name, not)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if size > most {
		t.Errorf("the page has %d bytes, more than %d", size, most)
	}
}
