package clientcmd

import (
	"strings"
	"testing"

	"filippo.io/age"
)

// A restore decrypts its file several times, and the key may come from a pipe.
func TestIdentityIsReadOnce(t *testing.T) {
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	o, s := ageOptions{identity: stdinName}, &session{stdin: strings.NewReader(key.String())}
	for pass := range 2 {
		if got, err := o.identities(t.Context(), s); err != nil || len(got) != 1 {
			t.Fatalf("pass %d: got %d keys, %v, want one", pass, len(got), err)
		}
	}
}
