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

// A user who takes over the directory of a service locks the node out.
func TestPermissionErrorAdvisesSudo(t *testing.T) {
	err := (&Dir{path: "/srv/keyval"}).explain("cannot read", fs.ErrPermission)
	if !strings.Contains(err.Error(), "sudo -u") {
		t.Errorf("got %v, want the advice to use sudo", err)
	}
}
