package certs

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

const day = 24 * time.Hour

// issue creates a certificate for hosts in dir, and returns its files.
func issue(t *testing.T, dir, name string, valid time.Duration, hosts ...string) Files {
	t.Helper()
	a, err := OpenAuthority(dir)
	if err != nil {
		t.Fatal(err)
	}
	f := Files{CA: filepath.Join(dir, caCert), Cert: filepath.Join(dir, name+".crt"), Key: filepath.Join(dir, name+".key")}
	if _, err := a.Issue(f.Cert, f.Key, valid, hosts...); err != nil {
		t.Fatal(err)
	}
	return f
}

func newAuthority(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "ca")
	if _, err := CreateAuthority(dir, 10*day); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestKeyFilesArePrivate(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no such permissions")
	}
	dir := newAuthority(t)
	f := issue(t, dir, "node", day, "localhost")
	for name, want := range map[string]os.FileMode{
		dir: 0o700, filepath.Join(dir, caKey): 0o600, f.Key: 0o600,
	} {
		info, err := os.Stat(name)
		if err != nil {
			t.Fatal(err)
		}
		if got := info.Mode().Perm(); got != want {
			t.Errorf("%s has the permissions %o, want %o", name, got, want)
		}
	}
}

func TestExistingFilesAreNotOverwritten(t *testing.T) {
	dir := newAuthority(t)
	f := issue(t, dir, "node", day, "localhost")
	before, err := read(f)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := CreateAuthority(dir, day); !errors.Is(err, os.ErrExist) {
		t.Errorf("another authority in the same place: got %v", err)
	}
	a, err := OpenAuthority(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := a.Issue(f.Cert, f.Key, day, "localhost"); !errors.Is(err, os.ErrExist) {
		t.Errorf("another certificate in the same place: got %v", err)
	}
	// If one file of a pair exists, the other is not created.
	other := filepath.Join(dir, "other.key")
	if _, err := a.Issue(f.Cert, other, day, "localhost"); !errors.Is(err, os.ErrExist) {
		t.Errorf("a new key for a certificate that is there: got %v", err)
	}
	if _, err := os.Stat(other); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the key was left behind: %v", err)
	}
	if after, err := read(f); err != nil || after != before {
		t.Errorf("the files have changed (%v)", err)
	}
}

func TestNoCertificateOutlivesItsAuthority(t *testing.T) {
	dir := newAuthority(t)
	a, err := OpenAuthority(dir)
	if err != nil {
		t.Fatal(err)
	}
	until, err := a.Issue(filepath.Join(dir, "n.crt"), filepath.Join(dir, "n.key"), 100*day, "localhost")
	if err != nil || !until.Equal(a.cert.NotAfter) {
		t.Errorf("got one until %v, %v, want %v", until, err, a.cert.NotAfter)
	}
}

func TestOpenAuthorityRejectsInvalidFiles(t *testing.T) {
	dir := newAuthority(t)
	node := issue(t, dir, "node", day, "localhost")
	posing := t.TempDir()
	for from, to := range map[string]string{node.Cert: caCert, node.Key: caKey} {
		if err := os.Rename(from, filepath.Join(posing, to)); err != nil {
			t.Fatal(err)
		}
	}
	for dir, want := range map[string]string{
		t.TempDir(): "create one with keyval cert init",
		posing:      "is not a CA certificate",
	} {
		if _, err := OpenAuthority(dir); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
