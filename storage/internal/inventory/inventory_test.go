package inventory

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

// many returns a list of more files than one read of the directory returns.
func many(t *testing.T) *Files {
	t.Helper()
	dir, f := t.TempDir(), new(Files)
	for i := range 400 {
		if err := os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(f.Scan(dir, func(string) bool { return true }), f.Check()); err != nil {
		t.Fatal(err)
	}
	return f
}

func TestIntactFilesNeedNoStat(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs Linux")
	}
	if got := many(t).unconfirmed(); len(got) > 0 {
		t.Errorf("%d files are checked one by one, want none", len(got))
	}
}

func TestLossAmongOwnChangesIsNoticed(t *testing.T) {
	for want, lose := range map[string]func(path string) error{
		"is gone": os.Remove,
		"was replaced": func(path string) error {
			return errors.Join(os.WriteFile(path+".new", nil, 0o600), os.Rename(path+".new", path))
		},
	} {
		f := many(t)
		own := filepath.Join(f.dir, "1")
		f.Drop(own)
		if err := errors.Join(os.Remove(own), f.Check(), lose(filepath.Join(f.dir, "77"))); err != nil {
			t.Fatal(err)
		}
		if err := f.Check(); err == nil || !strings.HasSuffix(err.Error(), "77 "+want) {
			t.Errorf("got %v, want an error that file 77 %s", err, want)
		}
	}
}
