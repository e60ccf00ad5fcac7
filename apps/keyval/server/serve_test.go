package server

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/storage"
)

// A new directory must not record a store that failed to open: the next start may name another.
func TestFailedLogStoreLeavesNothing(t *testing.T) {
	broken := errors.New("the disk is on fire")
	table := plugs.Builtin()
	table.LogStores["mine"] = func(dir string, _ storage.Options) (storage.Store, error) {
		return nil, errors.Join(broken, os.WriteFile(filepath.Join(dir, "half"), nil, 0o600))
	}
	cfg, err := NewFlags(table).Config(func(string) string { return "" })
	if err != nil {
		t.Fatal(err)
	}
	cfg.HTTPAddr, cfg.RaftAddr, cfg.RaftAdvertise = "localhost:0", "localhost:0", "localhost:1"
	cfg.LogStore = plugs.Choice{Name: "mine", Arg: "x"}
	parent := t.TempDir()
	cfg.Dir = filepath.Join(parent, "new", "data")

	err = Serve(context.Background(), cfg, table, io.Discard, io.Discard)
	if !errors.Is(err, broken) || errors.As(err, new(cmdline.ExitError)) {
		t.Errorf("got %v, want the store's error", err)
	}
	left, err := os.ReadDir(parent)
	if err != nil || len(left) > 0 {
		t.Errorf("it left %v, %v", left, err)
	}
}
