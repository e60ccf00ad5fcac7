package backups

import (
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/replace"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
)

// A restore decrypts its file several times, and the key may come from a pipe.
func TestIdentityIsReadOnce(t *testing.T) {
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	o, s := replace.AgeOptions{Identity: session.StdinName}, &session.Session{Stdin: strings.NewReader(key.String())}
	for pass := range 2 {
		if got, err := o.Identities(t.Context(), s); err != nil || len(got) != 1 {
			t.Fatalf("pass %d: got %d keys, %v, want one", pass, len(got), err)
		}
	}
}
