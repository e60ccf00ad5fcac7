package ports

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
)

func TestNeedsNewCA(t *testing.T) {
	dir := t.TempDir()
	f := authority.Folder(datadir.SecurityDir(dir))
	for _, step := range []struct {
		name    string
		change  func() error
		want    bool
		wantErr string
	}{
		{"open", func() error { return nil }, false, ""},
		{"with the key", func() error { return ReplaceLostCA(dir) }, false, ""},
		{"without the key", func() error { return os.Remove(filepath.Join(string(f), "ca.key")) }, true, ""},
		{"between plaintext and TLS", func() error { return f.SetProgress(authority.Progress{Step: sent}) }, false, "keyval log backup"},
	} {
		if err := step.change(); err != nil {
			t.Fatal(err)
		}
		got, err := NeedsNewCA(dir)
		if got != step.want || (err == nil) != (step.wantErr == "") || err != nil && !strings.Contains(err.Error(), step.wantErr) {
			t.Errorf("%s: got %t and %v, want %t and %q", step.name, got, err, step.want, step.wantErr)
		}
	}
}
