//go:build long

package clients

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// need skips the test if a program is missing, except in CI.
func need(t *testing.T, program, from string) string {
	t.Helper()
	found, err := exec.LookPath(program)
	if err == nil {
		return found
	}
	if os.Getenv("CI") != "" {
		t.Fatalf("%v: install %s", err, from)
	}
	t.Skipf("%v: install %s", err, from)
	return ""
}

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
	python := need(t, "/usr/bin/python3", "Debian's python3-etcd3")
	if out, err := exec.Command(python, "-c", "import etcd3").CombinedOutput(); err != nil {
		if os.Getenv("CI") != "" {
			t.Fatalf("install Debian's python3-etcd3: %s", out)
		}
		t.Skip("install Debian's python3-etcd3")
	}
	c := start(t, 3)
	host, port, _ := strings.Cut(c.nodes[0].client, ":")
	do(t, "python", python, "session.py", host, port)
}

// TestNodeJS installs and runs the npm package etcd3.
func TestNodeJS(t *testing.T) {
	t.Parallel()
	node, npm := need(t, "node", "Node.js"), need(t, "npm", "npm, which comes with Node.js")
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("nodejs")); err != nil {
		t.Fatal(err)
	}
	do(t, dir, npm, "ci", "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund")
	do(t, dir, node, append([]string{"session.js"}, start(t, 3).endpoints()...)...)
}
