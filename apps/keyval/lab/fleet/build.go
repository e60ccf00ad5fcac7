package fleet

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// Build runs go build in dir, or in the current directory if dir is empty, and writes the
// program to the absolute path out. args are the build flags and the package.
func Build(out, dir string, args ...string) error {
	cmd := exec.Command("go", slices.Concat([]string{"build", "-o", out}, args)...)
	cmd.Dir = dir
	if slices.Contains(args, "-race") {
		cmd.Env = append(cmd.Environ(), "CGO_ENABLED=1") // the race detector needs cgo
	}
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", filepath.Base(out), err, output)
	}
	return nil
}

// TestProgram returns the absolute path of the keyval program to test: the one that
// KEYVAL_TEST_BINARY names, or else out, which it first builds with [Build].
func TestProgram(out, dir string, args ...string) (string, error) {
	if given := os.Getenv("KEYVAL_TEST_BINARY"); given != "" {
		return filepath.Abs(given)
	}
	return out, Build(out, dir, args...)
}
