//go:build long

package storage_test

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/walstore"
)

// Linux keeps serving the pages that a sync failed to write. A store that is opened again before a
// reboot must not build on them. The disk is a sparse image, whose writes fail while its host is full.
func TestReopenAfterFailedSync(t *testing.T) {
	for name, open := range map[string]logstore.Opener{"wal": walstore.Open, "bolt": boltstore.Open} { // pebble exits
		t.Run(name, func(t *testing.T) { testReopenAfterFailedSync(t, open) })
	}
}

func testReopenAfterFailedSync(t *testing.T, store logstore.Opener) {
	dir := t.TempDir()
	run := func(script string) error {
		cmd := exec.Command("sh", "-ec", script) //nolint:noctx // it also runs after the test
		cmd.Dir, cmd.Stderr = dir, t.Output()
		return cmd.Run()
	}
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { _ = run("umount -l disk host") }) // either may not be mounted
	err := run(`mkdir host disk; mount -t tmpfs -o size=16M none host
		truncate -s 64M host/image; mkfs.ext4 -q -b 4096 -O ^has_journal host/image; mount -o loop,noinit_itable host/image disk
		mkdir disk/log`)
	if err != nil {
		if os.Getenv("KEYVAL_TEST_NO_SKIP") != "" {
			t.Fatal(err)
		}
		t.Skipf("needs root, mkfs.ext4 and a loop device: %v", err)
	}
	open := func() logstore.Store {
		t.Helper()
		s, err := guarded(store)(filepath.Join(dir, "disk", "log"), logstore.Options{})
		check(err)
		return s
	}

	s := open()
	check(s.StoreLog(&raft.Log{Index: 1}), run("sync -f disk"))
	filler := filepath.Join(dir, "host", "filler")
	_ = os.WriteFile(filler, make([]byte, 16<<20), 0o600) // as much as fits
	// This takes several requests. A loop device may report success for one that it has written in part.
	data := bytes.Repeat([]byte("x"), 5<<20)
	if s.StoreLog(&raft.Log{Index: 2, Data: data}) == nil {
		t.Error("the sync did not fail")
	}
	check(s.Close(), os.Remove(filler))

	s = open()
	last, err := s.LastIndex()
	check(err, s.StoreLog(&raft.Log{Index: last + 1, Data: data[:1<<20]}), s.Close())

	check(run("umount disk; mount -o loop host/image disk"))
	s = open()
	check(s.GetLog(last+1, new(raft.Log)), s.Close())
}
