//go:build linux

package main

import (
	"crypto/sha256"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"
)

// A forge stands in for GitHub's releases, and for a registry that requires a login.
type forge struct {
	registry http.Handler

	mu        sync.Mutex
	release   string            // the request that created the draft
	assets    map[string]string // their checksums, by name
	published bool
}

func (f *forge) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if strings.HasPrefix(r.URL.Path, "/v2/") {
		if _, password, _ := r.BasicAuth(); password != "secret" {
			w.Header().Set("WWW-Authenticate", `Basic realm="registry"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		f.registry.ServeHTTP(w, r)
		return
	}
	body, _ := io.ReadAll(r.Body) // a short body fails the comparisons
	f.mu.Lock()
	defer f.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	switch route := r.Method + " " + r.URL.Path; {
	case route == "POST /api/graphql" && strings.Contains(string(body), "RepositoryFindRef"):
		_, _ = io.WriteString(w, `{"data":{"repository":{"ref":{"id":"1"}}}}`)
		return
	case route == "POST /api/v3/repos/team/keyval/releases":
		f.release = string(body)
	case route == "POST /assets":
		name := strings.ReplaceAll(r.URL.Query().Get("name"), "~", ".") // GitHub replaces special characters
		f.assets[name] = fmt.Sprintf("%x", sha256.Sum256(body))
	case route == "PATCH /release":
		f.published = true
	case !f.published || !strings.Contains(route, "/releases/tags/"):
		http.NotFound(w, r)
		return
	}
	_, _ = fmt.Fprintf(w, `{"url":"https://%s/release","upload_url":"https://%[1]s/assets","published_at":"2027-01-01T00:00:00Z"}`, r.Host)
}

// smallRelease builds the chart and the images of v0.2.0-rc.1, around programs of a few bytes.
func smallRelease(t *testing.T) (dir string) {
	t.Helper()
	r := release{describe: "v0.2.0-rc.1", version: "0.2.0~rc.1", out: t.TempDir()}
	for _, arch := range []string{"amd64", "arm64"} {
		p := platform{os: "linux", arch: arch, program: file{data: []byte(arch)}, modules: modules{{path: "go.etcd.io/etcd/api/v3", version: "v3.7.4"}}}
		if err := errors.Join(r.image(p), r.etcdImage(p, nil)); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(r.images(&r.own), r.images(&r.etcd), r.chart("keyval")); err != nil {
		t.Fatal(err)
	}
	return r.out
}

// make publish runs with the real skopeo, helm and gh.
func TestPublish(t *testing.T) {
	for _, tool := range []string{"skopeo", "gh", "bin/tools/helm/bin/helm"} {
		if _, err := exec.LookPath(tool); err != nil && os.Getenv("KEYVAL_TEST_NO_SKIP") == "" {
			t.Skipf("it publishes with %s: %v", tool, err)
		}
	}
	f := &forge{registry: registry.New(registry.Logger(slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo))), assets: map[string]string{}}
	server := httptest.NewTLSServer(f)
	defer server.Close()
	host, home, packages := server.Listener.Addr().String(), t.TempDir(), smallRelease(t)
	ca := filepath.Join(home, "ca.crt")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	// publish expects the failure want, or else success. It builds nothing.
	publish := func(want string, args ...string) {
		t.Helper()
		cmd := exec.Command("make", append([]string{
			"publish", "MAKE=true", "PACKAGES=" + packages, "VERSION=v0.2.0-rc.1", "REGISTRY=" + host + "/team",
		}, args...)...)
		// It gets none of the user's credentials, and the proxy refuses every other host.
		cmd.Env = []string{
			"PATH=bin/tools/helm/bin:" + os.Getenv("PATH"), "HOME=" + home, "SSL_CERT_FILE=" + ca, "HTTPS_PROXY=" + server.URL,
			"GH_HOST=" + host, "GH_REPO=team/keyval", "GH_ENTERPRISE_TOKEN=token", "GH_NO_UPDATE_NOTIFIER=1",
			"REGISTRY_USER=ci", "REGISTRY_PASSWORD=secret", "GO=true",
		}
		if out, err := cmd.CombinedOutput(); (err == nil) != (want == "") || !strings.Contains(string(out), want) {
			t.Fatalf("make publish %v: got %v, want %q:\n%s", args, err, want, out)
		}
	}
	publish("usage", "REGISTRY=")
	publish("usage", "VERSION=v0.2.0-3-g0123abc")
	publish("is missing", "PACKAGES="+home)
	publish("invalid username/password", "REGISTRY_PASSWORD=wrong")
	publish("cannot tell", "SSL_CERT_FILE="+os.DevNull)
	publish("")
	publish("the release v0.2.0-rc.1 exists")

	for path, want := range map[string]string{
		"keyval/manifests/0.2.0-rc.1":                   "arm64",
		"keyval/etcd/manifests/3.7.4-keyval.0.2.0.rc.1": "arm64",
		"charts/keyval/manifests/0.2.0-rc.1":            "helm.chart",
	} {
		got := httptest.NewRecorder()
		f.registry.ServeHTTP(got, httptest.NewRequest(http.MethodGet, "/v2/team/"+path, nil))
		if !strings.Contains(got.Body.String(), want) {
			t.Errorf("%s: got %s, want a manifest with %s", path, got.Body, want)
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if !strings.Contains(f.release, `"prerelease":true`) {
		t.Errorf("got %s, want a prerelease", f.release)
	}
	sums := root(packages).read(t, "SHA256SUMS")
	want := map[string]string{"SHA256SUMS": fmt.Sprintf("%x", sha256.Sum256([]byte(sums)))}
	for line := range strings.Lines(sums) {
		sum, name, _ := strings.Cut(strings.TrimSpace(line), "  ")
		want[name] = sum
	}
	if !maps.Equal(f.assets, want) {
		t.Errorf("got the assets %v, want %v", f.assets, want)
	}
}
