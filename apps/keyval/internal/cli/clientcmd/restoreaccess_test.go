package clientcmd

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdsource"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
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
		err := i.noteRevivedCA(t.Context(), "backup", test.backup)
		if got := notes.String(); err != nil || !strings.Contains(got, test.want) || strings.Contains(got, "cert rotate") != (test.want != "") {
			t.Errorf("%s: got %q, %v, want %q", test.name, got, err, test.want)
		}
	}
}

// A user who is deleted after the announcement does not return.
func TestLateRevocationIsKept(t *testing.T) {
	i, _ := importInto(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || r.FormValue("consistency") != "linearizable" {
			t.Errorf("got %s %s, want only linearizable reads", r.Method, r.URL)
		}
		_, _ = io.WriteString(w, "{}")
	})
	i.replacement.users, i.plan.there.Users = true, []etcdsource.User{{Name: "former"}}
	i.importAccess(t.Context())

	r := &restorer{gate: gate{session: i.session, saveTo: "before.backup"}}
	r.questions = cmdline.Process{}.Ask(strings.NewReader(""))
	r.options.Access, r.backup.Access = true, &access.Records{Users: []*pb.User{{Name: "former"}}}
	for name, err := range map[string]error{"import": i.finishAccess(), "restore": r.recheckAccess(t.Context())} {
		if err == nil || !strings.Contains(err.Error(), "user former has changed") {
			t.Errorf("%s: got %v, want a refusal that names the user", name, err)
		}
	}
}
