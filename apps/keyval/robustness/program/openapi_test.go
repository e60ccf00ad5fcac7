//go:build long

package program_test

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// oapi-codegen turns a node's /openapi.json into a client that compiles, and that can call the node.
func TestGeneratedClient(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	n, dir := startCluster(t, "", 1).nodes[0], t.TempDir()
	for _, from := range []string{harness.Path("tools/openapi"), "testdata/openapi"} {
		if err := os.CopyFS(dir, os.DirFS(from)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "openapi.json"), []byte(n.mustAsk(http.MethodGet, "/openapi.json", "")), 0o600); err != nil {
		t.Fatal(err)
	}
	goCommand := func(args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), "GOWORK=off"), t.Output()
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v", cmd, err)
		}
		return string(out)
	}
	// Unlike go tool, go run follows the build flags in GOFLAGS, and so finds its packages in the cache.
	goCommand("run", "github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen",
		"-generate", "types,client", "-package", "main", "-o", "client.go", "openapi.json")

	const want = `put at 1
got map[config/pool:40]
transaction true at 2
listed config/pool 400
leader true
missing key_not_found
`
	if got := goCommand("run", "main.go", "client.go", n.Endpoint()); got != want {
		t.Errorf("the client printed\n%swant\n%s", got, want)
	}
}
