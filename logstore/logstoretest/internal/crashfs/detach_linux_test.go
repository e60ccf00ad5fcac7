//go:build long

package crashfs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A process that must exit leaves no mount behind, even with a file open.
func TestDetach(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "mounted")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	m, err := Mount(dir)
	if err == nil {
		err = m.AllowOwnAccess()
	}
	if err != nil {
		t.Skip(err)
	}
	m.Attach("disk", NewDisk())
	open, err := os.Create(filepath.Join(dir, "disk", "file"))
	if err != nil {
		t.Fatal(err)
	}
	if err := Detach(filepath.Dir(dir)); err != nil {
		t.Error(err)
	}
	if mounts, err := os.ReadFile("/proc/self/mounts"); err != nil || strings.Contains(string(mounts), dir) {
		t.Errorf("%s is still mounted, error %v", dir, err)
	}
	_ = open.Close() // closing it releases the file system
}
