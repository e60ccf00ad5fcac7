package cli

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

func wantFiles(t *testing.T, pattern string, want int) []string {
	t.Helper()
	found, _ := filepath.Glob(pattern)
	if len(found) != want {
		t.Fatalf("got the files %q, want %d that match %s", found, want, pattern)
	}
	return found
}

// The nightly job goes on in a cluster that has replaced the lost one.
func TestBackupKeepsAnotherClusters(t *testing.T) {
	t.Chdir(t.TempDir())
	lost, empty := serveInMemory(t), serveInMemory(t)
	playAll(t, lost, "put order paid", "backup nightly.backup")
	const kept = `^keyval: kept nightly.backup, because it is a backup of another cluster.*wrote nightly-CLUSTER1.backup instead.*\nexit code 1`
	play(t, empty, step{"backup nightly.backup", kept}, step{"put a 1", ""}, step{"put b 1", ""}, step{"backup nightly.backup", kept})
	play(t, empty, step{"backup verify nightly.backup", `keys +1\n`}, step{"backup verify " + wantFiles(t, "nightly-*", 1)[0], `keys +2\n`})
	wantFiles(t, "*", 2)
}

func TestBackupKeepsOneThatIsAhead(t *testing.T) {
	t.Chdir(t.TempDir())
	node := serveInMemory(t)
	identity, key := identityFile(t)
	from := "backup -archive " + archived(t, node, []string{"-recipient", key.Recipient().String()}, "put a 1", "put a 2", "put a 3") + identity
	play(t, node, step{from + "-at r3 b", ""},
		step{from + "-at r2 b", `(?s)ahead of the new backup.*wrote b-CLUSTER1 instead.*exit code 1`},
		step{from + "-at r1 b", `(?s)wrote b-CLUSTER1-2 instead.*exit code 1`},
		step{"backup verify b" + identity, `revision +3\n`},
		step{"role add shop", ""}, step{"backup b", "overwrote b"}, // it cannot decrypt b
		step{from + "-at r3 b", `(?s)ahead of the new backup, with 1 key at revision 3.*exit code 1`})
}

func TestBackupReplacesOtherFilesPrivately(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(os.WriteFile("b", []byte("no backup"), 0o600), os.Chmod("b", 0o644)); err != nil {
		t.Fatal(err)
	}
	play(t, serveInMemory(t), step{"backup b", "overwrote b"})
	if info, err := os.Stat("b"); err != nil || info.Mode().Perm() != 0o600 && runtime.GOOS != "windows" {
		t.Errorf("got %v, %v, want a file that only its owner can read", info, err)
	}
}
