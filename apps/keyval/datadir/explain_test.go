package datadir

import (
	"io/fs"
	"strings"
	"syscall"
	"testing"
)

func TestReadOnlyFileSystemIsExplained(t *testing.T) {
	err := (&Dir{path: "/srv/keyval"}).explain("cannot create", &fs.PathError{Op: "mkdir", Path: "/srv/keyval", Err: syscall.EROFS})
	if !strings.Contains(err.Error(), "ReadWritePaths") {
		t.Errorf("got %v, want advice that names ReadWritePaths", err)
	}
}
