package backups

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/replace"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/core/fsm"
)

func TestReasonToKeep(t *testing.T) {
	t.Chdir(t.TempDir())
	var backup bytes.Buffer
	composer, err := fsm.Compose(&backup, 7, nil) // it names no cluster, and no log entry
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(composer.End(nil), os.WriteFile("r7", backup.Bytes(), 0o600), os.WriteFile("newer", []byte("keyvalSN\xff"), 0o600),
		os.WriteFile("truncated", backup.Bytes()[:20], 0o600), os.WriteFile("empty", nil, 0o600), os.WriteFile("notes", []byte("key"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		file string
		next fsm.Description
		want string
	}{
		{"r7", fsm.Description{Index: 100, Revision: 7}, ""},
		{"r7", fsm.Description{Index: 100, Revision: 6}, "ahead"},
		{"r7", fsm.Description{Index: 100, Revision: 7, ClusterID: "other"}, "another cluster"},
		{"newer", fsm.Description{}, "newer release"},
		{"no\x00file", fsm.Description{}, "cannot be read"},
		{"truncated", fsm.Description{}, ""},
		{"empty", fsm.Description{}, ""},
		{"notes", fsm.Description{}, "not a backup"},
		{"missing", fsm.Description{}, ""},
	} {
		got := reasonToKeep(t.Context(), new(session.Session), tt.file, tt.next, new(replace.AgeOptions))
		if !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%q before r%d: got %q, want %q", tt.file, tt.next.Revision, got, tt.want)
		}
	}
}
