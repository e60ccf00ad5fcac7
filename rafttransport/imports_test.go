package rafttransport_test

import (
	"os/exec"
	"strings"
	"testing"
)

const module = "github.com/forkbikash/keyval/rafttransport"

// Importing the contract or the kit pulls in only hashicorp/raft, its dependencies, and
// these.
func TestImports(t *testing.T) {
	allowed := []string{module, "github.com/hashicorp/", "github.com/google/go-cmp"}
	of := func(path string) []string {
		t.Helper()
		out, err := exec.Command("go", "list", "-deps", "-f", "{{if .Module}}{{.Module.Path}}{{end}}", path).CombinedOutput()
		if err != nil {
			t.Fatalf("go list: %v\n%s", err, out)
		}
		return strings.Fields(string(out))
	}
	allowed = append(allowed, of("github.com/hashicorp/raft")...)
	for _, path := range of("./...") {
		known := false
		for _, prefix := range allowed {
			known = known || strings.HasPrefix(path, prefix)
		}
		if !known {
			t.Errorf("the module depends on %s", path)
		}
	}
}
