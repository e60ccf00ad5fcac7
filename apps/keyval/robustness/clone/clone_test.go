//go:build long && unix

// Package clone tests the README's commands and the release script in copies of the repository.
package clone

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// copyTree copies the files that git tracks or would track, as in a download of the repository.
func copyTree(t *testing.T, to string) {
	t.Helper()
	const root = "../../../.."
	names := run(t, root, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	for name := range strings.SplitSeq(strings.TrimSuffix(names, "\x00"), "\x00") {
		data, err := os.ReadFile(filepath.Join(root, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue // deleted, but not yet committed
		}
		if err != nil {
			t.Fatal(err)
		}
		write(t, filepath.Join(to, name), data)
	}
}

func write(t *testing.T, name string, data []byte) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, data, 0o600)); err != nil {
		t.Fatal(err)
	}
}

func run(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func TestCommandsWorkInPathWithSpacesAndQuotes(t *testing.T) {
	for _, name := range []string{"MAKEFLAGS", "CI", "RACE", "PKG", "TESTFLAGS"} {
		t.Setenv(name, "") // of the make that runs this test
	}
	// With this flag, the copy shares the build cache with the original and with earlier runs.
	t.Setenv("GOFLAGS", os.Getenv("GOFLAGS")+" -trimpath")
	home := t.TempDir()
	clone := filepath.Join(home, "my projects", "Ann's keyval 2")
	t.Setenv("GOBIN", filepath.Join(clone, "installed"))
	copyTree(t, clone)
	neighbors := []string{"my", "my-notes", "my projects/Ann's", "my projects/Ann's-notes"}
	for _, dir := range neighbors {
		write(t, filepath.Join(home, dir, "thesis.txt"), nil)
	}

	run(t, clone, "go", "install", "./apps/keyval")
	run(t, clone, "./installed/keyval", "-version")
	if out := run(t, clone, "make", "test", "PKG=./client/api"); !strings.Contains(out, "client/api") || strings.Contains(out, "DONE 0 tests") {
		t.Errorf("make test did not test client/api:\n%s", out)
	}
	run(t, clone, "make", "build", "VERSION=v1.2.3")
	if out := run(t, clone, "./bin/keyval", "-version"); !strings.Contains(out, "v1.2.3") {
		t.Errorf("bin/keyval -version printed %q, want v1.2.3", out)
	}
	// Make would split the path wherever it appears, so it may only be in variables for the shell.
	for line := range strings.Lines(run(t, clone, "make", "--dry-run", "--print-data-base", "--no-print-directory", "help")) {
		name, _, _ := strings.Cut(line, " ")
		if strings.Contains(line, home) && !slices.Contains([]string{"CLONE", "CURDIR", "GOBIN", "PWD"}, name) {
			t.Errorf("make has the absolute path in: %s", line)
		}
	}
	run(t, clone, "make", "clean")

	for _, dir := range neighbors {
		if entries, err := os.ReadDir(filepath.Join(home, dir)); len(entries) != 1 {
			t.Errorf("%s has %v (%v), want only thesis.txt", dir, entries, err)
		}
	}
}
