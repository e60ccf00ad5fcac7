package walstore

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/logstore"
)

func TestRefusesToWriteOnWindows(t *testing.T) {
	dir := t.TempDir()
	if _, err := openFor("windows", dir, logstore.Options{}); !errors.Is(err, errors.ErrUnsupported) || !strings.Contains(err.Error(), "bolt") {
		t.Errorf("got %v, want ErrUnsupported and the advice to use bolt", err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	// A log from another system can still be migrated.
	if _, err := openFor("windows", dir, logstore.Options{ReadOnly: true}); errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("read-only: got %v", err)
	}
}
