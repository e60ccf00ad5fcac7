package fleet

import (
	"fmt"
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
