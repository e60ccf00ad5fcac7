//go:build linux

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Building the same source in another directory, as on another machine, yields the same bytes.
func TestBuildIsReproducible(t *testing.T) {
	files, err := exec.Command("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard").Output()
	if err != nil {
		t.Fatal(err)
	}
	elsewhere := t.TempDir()
	copying := exec.Command("cp", append([]string{"--parents", "-t", elsewhere}, existing(strings.Split(strings.Trim(string(files), "\x00"), "\x00"))...)...)
	if out, err := copying.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	making := exec.Command("make", "package", "PLATFORMS=linux/amd64", "ETCD_IMAGE=", "VERSION="+os.Getenv("VERSION"), "SOURCE_DATE_EPOCH="+os.Getenv("SOURCE_DATE_EPOCH"))
	making.Dir = elsewhere
	making.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "MAKE") || strings.HasPrefix(v, "GOWORK=") })
	if out, err := making.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	sums := func(dir string) string {
		text, err := os.ReadFile(filepath.Join(dir, "dist", "packages", "SHA256SUMS"))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	if here, there := sums("."), sums(elsewhere); here != there || strings.Count(here, "\n") < 5 {
		t.Errorf("got\n%s\nand in another directory\n%s", here, there)
	}
}

// existing omits files whose deletion is not committed yet.
func existing(files []string) []string {
	return slices.DeleteFunc(files, func(name string) bool {
		_, err := os.Lstat(name)
		return err != nil
	})
}
