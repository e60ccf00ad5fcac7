package clientcmd

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

func rewriteOfSize(key string, size int) rewrite {
	return rewrite{key: key, want: &api.KeyValue{Key: key, Value: []byte(strings.Repeat("x", size))}}
}

func TestDivideBySize(t *testing.T) {
	const half = transactionBytes / 2
	limits := map[string]uint64{"max_operations": 128, "max_key_bytes": 1, "max_value_bytes": half}
	batches, why, err := divide([]rewrite{rewriteOfSize("a", half), rewriteOfSize("b", half), rewriteOfSize("c", 1)}, limits)
	if err != nil || len(batches) != 2 || !strings.Contains(why, "at most 4MiB") {
		t.Errorf("got %d transactions, %q, %v; want 2, because of their size", len(batches), why, err)
	}
	for _, w := range []rewrite{rewriteOfSize("ab", 1), rewriteOfSize("a", half+1)} {
		if _, _, err := divide([]rewrite{w}, limits); err == nil {
			t.Errorf("%s with %d bytes: got no error, want it to be too large", w.key, len(w.want.Value))
		}
	}
}

func TestConditionsThatFitBySize(t *testing.T) {
	long := client.Unchanged(strings.Repeat("k", 1000), 1)
	batch := []rewrite{rewriteOfSize("a", transactionBytes-2000)}
	if got := conditionsThatFit([]api.Compare{long, long}, batch, map[string]uint64{"max_operations": 128}); len(got) != 1 {
		t.Errorf("got %d conditions, want 1", len(got))
	}
}

func TestIsConflictNeedsKnownOutcome(t *testing.T) {
	if isConflict(errors.Join(client.ErrConflict, client.ErrUnknownOutcome)) {
		t.Error("got a conflict, although an earlier attempt may have been applied")
	}
}

func TestUndoNamesTheClusterOfALogin(t *testing.T) {
	s := new(session)
	cmd := &cmdline.Command{Flags: s.connectionSettings()}
	s.endpoints = []string{"https://staging:11000"}
	if got, want := strings.Join(s.connectionFlags(cmd), " "), "-endpoints https://staging:11000"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestUndoHasTheFullNameOfAFileFromTheEnvironment(t *testing.T) {
	cmd := &cmdline.Command{Flags: new(session).connectionSettings()}
	login := cmd.Flag("-login")
	if err := login.Resolve(func(string) string { return "staging.login" }); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	t.Chdir(dir)
	if got, want := flagText(login), "-login "+shellword.Quote(filepath.Join(dir, "staging.login")); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
