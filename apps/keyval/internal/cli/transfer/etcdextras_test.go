package transfer

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/replace"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/client/api"
)

func TestNoteRevivedCA(t *testing.T) {
	first, err := authority.New()
	if err != nil {
		t.Fatal(err)
	}
	next, err := first.Successor()
	if err != nil {
		t.Fatal(err)
	}
	folder := authority.Folder(t.TempDir())
	if err := folder.Keep(first); err != nil {
		t.Fatal(err)
	}
	steps, err := folder.Rotation(next)
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct{ name, cluster, backup, want string }{
		{"a backup from after the rotation", folder.AuthoritiesPEM(), next.Fingerprint(), "the replaced CA is back"},
		{"a backup from before it", folder.AuthoritiesPEM(), first.Fingerprint(), "if you replaced that CA later"},
		{"a cluster that has rotated", steps[len(steps)-1].Authorities, first.Fingerprint(), ""},
		{"an open cluster", "", first.Fingerprint(), ""},
	} {
		i, notes := importInto(t, func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode(api.Encryption{Authorities: test.cluster})
		})
		err := replace.NoteRevivedCA(t.Context(), i.Session, "backup", test.backup)
		if got := notes.String(); err != nil || !strings.Contains(got, test.want) || strings.Contains(got, "cert rotate") != (test.want != "") {
			t.Errorf("%s: got %q, %v, want %q", test.name, got, err, test.want)
		}
	}
}
