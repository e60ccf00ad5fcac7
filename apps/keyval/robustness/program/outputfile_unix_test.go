//go:build unix && long

package program_test

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// An export writes to whatever its file name refers to, and does not replace a link or a special file.
func TestExportPreservesLinksAndSpecialFiles(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "bolt", 1)
	c.keyval("put", "a", "1")
	want := c.keyval("export")
	file := func(name string) string { return filepath.Join(c.dir, name) }
	holds := func(name, want string) {
		t.Helper()
		if got, err := os.ReadFile(file(name)); err != nil || string(got) != want {
			t.Errorf("%s has %q, %v, want %q", name, got, err, want)
		}
	}
	is := func(name string, kind os.FileMode) {
		t.Helper()
		if info, err := os.Lstat(file(name)); err != nil || info.Mode().Type() != kind {
			t.Errorf("%s is now %v, %v, want %v", name, info, err, kind)
		}
	}

	if err := syscall.Mkfifo(file("pipe"), 0o600); err != nil {
		t.Fatal(err)
	}
	read := make(chan string, 1)
	go func() {
		f, err := os.Open(file("pipe"))
		if err != nil {
			read <- err.Error()
			return
		}
		b, err := io.ReadAll(f)
		if err := errors.Join(err, f.Close()); err != nil {
			b = []byte(err.Error())
		}
		read <- string(b)
	}()
	c.keyval("export", "-file", file("pipe"))
	if got := <-read; got != want {
		t.Errorf("the reader of the pipe got %q, want %q", got, want)
	}
	is("pipe", os.ModeNamedPipe)

	if err := os.Mkdir(file("backups"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("backups/today", file("latest")); err != nil {
		t.Fatal(err)
	}
	c.keyval("export", "-file", file("latest")) // does not exist yet
	if err := os.Chmod(file("backups/today"), 0o640); err != nil {
		t.Fatal(err)
	}
	c.keyval("export", "-file", file("latest"))
	is("latest", os.ModeSymlink)
	holds("backups/today", want)
	if info, err := os.Stat(file("latest")); err != nil || info.Mode().Perm() != 0o640 {
		t.Errorf("the file is now %v, %v, and was readable by its group", info, err)
	}

	// A file that the shell opened for appending keeps its contents.
	if err := os.WriteFile(file("all"), []byte("before\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-c", `"$1" export -endpoints "$2" -file /dev/stdout >> "$3"`, "sh", binary, c.nodes[0].HTTP, file("all"))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	holds("all", "before\n"+want)

	if p := c.command("export", "-file", file("backups")); p.Code(t) != 2 || !strings.Contains(p.Stderr.String(), "directory") {
		t.Errorf("a directory as the file: %s", p.Stderr.String())
	}
	if p := c.command("export", "-file", "/dev/full"); p.Code(t) != 1 {
		t.Errorf("a full device: %s", p.Stderr.String())
	}
}
