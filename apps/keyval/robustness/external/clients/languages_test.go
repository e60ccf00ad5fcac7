//go:build long

package clients

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// do runs a program that prints any failures.
func do(t *testing.T, dir, program string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", filepath.Base(program), err, out)
	}
}

// TestPython runs Debian's python3-etcd3, which needs Debian's own Python.
func TestPython(t *testing.T) {
	t.Parallel()
	const python = "/usr/bin/python3"
	harness.NeedCommand(t, "Debian's python3-etcd3", python, "-c", "import etcd3")
	c := start(t, 3)
	host, port, _ := strings.Cut(c.nodes[0].HTTP, ":")
	do(t, "python", python, "session.py", host, port)
}

// TestNodeJS installs and runs the npm package etcd3.
func TestNodeJS(t *testing.T) {
	t.Parallel()
	node, npm := harness.NeedProgram(t, "node"), harness.NeedProgram(t, "npm")
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("nodejs")); err != nil {
		t.Fatal(err)
	}
	do(t, dir, npm, "ci", "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund")
	do(t, dir, node, append([]string{"session.js"}, start(t, 3).nodes.Endpoints()...)...)
}
