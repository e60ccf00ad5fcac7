//go:build long

package snapshots

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// A longer run covers more of the moments at which a node can die.
func TestKilledOftenWhileSnapshotsAreWritten(t *testing.T) {
	if killWriters(t, 100) == 0 {
		t.Error("no snapshot shared a file")
	}
}

// fullEnv names the directory at which the re-executed test mounts a small disk.
const fullEnv = "KEYVAL_TEST_FULL_DISK"

// A snapshot that does not fit on the disk is removed, and the earlier ones stay intact. The next
// is written as soon as there is space.
func TestDiskIsFullWhileSnapshotsAreWritten(t *testing.T) {
	if base := os.Getenv(fullEnv); base != "" {
		if err := fillDisk(base); err != nil {
			t.Fatal(err)
		}
		return
	}
	how := []string{"unshare", "--mount", "--user", "--map-root-user"}
	if out, err := exec.Command(how[0], append(how[1:], "true")...).CombinedOutput(); err != nil && os.Getenv("KEYVAL_TEST_NO_SKIP") == "" {
		t.Skipf("no disk of its own can be made here: %v: %s", err, out)
	}
	cmd := exec.Command(how[0], append(how[1:], os.Args[0], "-test.run="+t.Name())...)
	cmd.Env = append(os.Environ(), fullEnv+"="+t.TempDir())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

func fillDisk(base string) error {
	if err := syscall.Mount("tmpfs", base, "tmpfs", 0, "size=400k"); err != nil {
		return fmt.Errorf("mount: %w", err)
	}
	opened, err := OpenShared(base, slog.New(slog.DiscardHandler), func(bool) error { return nil })
	if err != nil {
		return err
	}
	s := opened.(store)
	s.shareFrom, s.roomFrom = 1000, roomFrom
	failed := 0
	for index := uint64(1); index < 100; index++ {
		// Other files fill a different share of the disk each time.
		others := filepath.Join(base, "others")
		if err := os.WriteFile(others, make([]byte, index%25*20_000), 0o600); err != nil && !errors.Is(err, syscall.ENOSPC) {
			return err
		}
		switch _, err := writeState(s, index, stateAt(index)); {
		case errors.Is(err, syscall.ENOSPC):
			failed++
		case err != nil:
			return err
		}
		all, err := Read(base)
		entries, there := os.ReadDir(s.dir)
		if err := errors.Join(err, there, checkStates(all)); err != nil || len(entries) != len(all) {
			return fmt.Errorf("after index %d there are %d snapshots and %v: %w", index, len(all), entries, err)
		}
		if err := os.Remove(others); err != nil {
			return err
		}
	}
	if failed == 0 || failed > 90 {
		return fmt.Errorf("%d of 99 snapshots found the disk full", failed)
	}
	return nil
}
