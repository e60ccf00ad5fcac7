package server

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/identity"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/logstore"
)

// A new directory must not record a store that failed to open: the next start may name another.
func TestFailedLogStoreLeavesNothing(t *testing.T) {
	broken := errors.New("the disk is on fire")
	table := plugs.Builtin()
	table.LogStores["mine"] = func(dir string, _ logstore.Options) (logstore.Store, error) {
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

// The process may exit as soon as it learns of a hung disk, so the log must have the cause by then.
func TestHangIsLoggedBeforeExit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logs strings.Builder
		s := &server{log: slog.New(slog.NewTextHandler(&logs, nil)), stop: func(error) {}, hung: make(chan error), identity: new(identity.Manager)}
		hang := errors.New("the disk hangs")
		go s.failHung(hang)
		synctest.Wait()
		if got, want := logs.String(), hang.Error(); !strings.Contains(got, want) {
			t.Errorf("got the log %q, want %q in it", got, want)
		}
		if err := <-s.hung; !errors.Is(err, hang) {
			t.Errorf("got %v, want %v", err, hang)
		}
	})
}

// A new directory gets the default log store, and an existing one keeps its own.
func TestDefaultLogStore(t *testing.T) {
	withoutWAL := plugs.Builtin()
	delete(withoutWAL.LogStores, "wal")
	old, fresh := t.TempDir(), t.TempDir()
	for _, step := range []struct {
		name, dir string
		table     plugs.Table
		want      string
	}{
		{"a program without wal", old, withoutWAL, "bolt"},
		{"its directory in keyval", old, plugs.Builtin(), "bolt"},
		{"a new directory", fresh, plugs.Builtin(), "wal"},
	} {
		if runtime.GOOS == "windows" {
			step.want = "bolt"
		}
		cfg, err := NewFlags(step.table).Config(func(string) string { return "" })
		if err != nil {
			t.Fatal(err)
		}
		cfg.Dir = step.dir
		s := &server{cfg: cfg, plugs: step.table, log: slog.New(slog.DiscardHandler), addon: new(NoAddon)}
		if err := errors.Join(s.openStorage(t.Context()), s.close()); err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}
		if s.logStore != step.want {
			t.Errorf("%s: got %s, want %s", step.name, s.logStore, step.want)
		}
	}
}
