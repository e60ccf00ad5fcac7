package ports

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/client/api/pinned"
)

func TestMemberWarnsOfTokenForAnotherCA(t *testing.T) {
	own, ownErr := authority.NewToken()
	other, otherErr := authority.NewToken()
	ca, err := authority.FromToken(own)
	if err := errors.Join(ownErr, otherErr, err); err != nil {
		t.Fatal(err)
	}
	secured := authority.Folder(t.TempDir())
	if err := secured.Keep(ca); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name   string
		folder authority.Folder
		token  pinned.Token
		warns  bool
	}{
		{"own token", secured, own, false},
		{"other token", secured, other, true},
		{"no token", secured, pinned.Token{}, false},
		{"not secured yet", authority.Folder(t.TempDir()), other, false},
	} {
		var log strings.Builder
		m := &member{cfg: Config{JoinToken: tt.token}, id: Identity{Stateful: true}, log: slog.New(slog.NewTextHandler(&log, nil))}
		err := (&clusterCA{member: m, folder: tt.folder}).useToken()
		if err != nil || strings.Contains(log.String(), "another CA") != tt.warns {
			t.Errorf("%s: got %v and the log %q, want a warning: %v", tt.name, err, &log, tt.warns)
		}
	}
}
