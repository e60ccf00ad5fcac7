package authority

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/transport/nodecert"
)

func TestProvision(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	first, err := NewToken()
	must(err)
	second, err := NewToken()
	must(err)
	ca, err := FromToken(first)
	must(err)
	operators, err := New()
	must(err)
	fill := func(f Folder, a *Authority) error {
		return errors.Join(f.Keep(a), f.Issue(a, nodecert.Node{ID: "n", Incarnation: 1}, nil))
	}
	start := func(f Folder) error {
		_, err := f.Provision(first)
		return errors.Join(err, fill(f, ca))
	}
	for _, c := range []struct {
		name    string
		before  func(Folder) error
		token   pinned.Token
		discard bool
	}{
		{"the same secret", start, first, false},
		{"another secret", start, second, true},
		{"a join token for the same CA", start, pinned.Token{Authority: first.Authority, Secret: "kv_2_x"}, true},
		{"a crash while discarding", func(f Folder) error { return errors.Join(start(f), f.remove(caCert)) }, second, true},
		{"a member", func(f Folder) error { return errors.Join(start(f), f.Confirm()) }, second, false},
		{"a member that lost its log and started again", func(f Folder) error { return errors.Join(start(f), f.Confirm(), start(f)) }, second, false},
		{"a member that lost ca.crt", func(f Folder) error { return errors.Join(start(f), f.Confirm(), f.remove(caCert)) }, second, false},
		{"the operator's files", func(f Folder) error { return fill(f, operators) }, second, false},
		{"the operator's files after a failed start", func(f Folder) error { return errors.Join(start(f), fill(f, operators)) }, second, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := Folder(filepath.Join(t.TempDir(), "security"))
			if err := c.before(f); err != nil {
				t.Fatal(err)
			}
			for _, want := range []bool{c.discard, false} {
				if got, err := f.Provision(c.token); got != want || err != nil {
					t.Fatalf("got %v and %v, want %v", got, err, want)
				}
				for _, name := range []string{caKey, nodeCert, nodeKey} {
					if _, err := os.Stat(f.file(name)); (err != nil) != c.discard {
						t.Errorf("%s: got %v, want discarded=%v", name, err, c.discard)
					}
				}
			}
		})
	}
}
