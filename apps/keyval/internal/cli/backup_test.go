package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/forkbikash/keyval/apps/keyval/internal/server"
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
		step{"role add shop", ""}, step{"backup b", "overwrote b"}, // by its label
		step{from + "-at r3 b", `(?s)ahead of the new backup, with 1 key at revision 3.*exit code 1`})
}

func TestBackupReplacesEmptyFilePrivately(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(os.WriteFile("b", nil, 0o600), os.Chmod("b", 0o644)); err != nil {
		t.Fatal(err)
	}
	play(t, serveInMemory(t), step{"backup b", "^wrote b"})
	if info, err := os.Stat("b"); err != nil || info.Mode().Perm() != 0o600 && runtime.GOOS != "windows" {
		t.Errorf("got %v, %v, want a file that only its owner can read", info, err)
	}
}

func TestBackupToPublicKeyKeepsOtherFiles(t *testing.T) {
	classic, err := age.GenerateX25519Identity()
	hybrid, hybridErr := age.GenerateHybridIdentity()
	if err := errors.Join(err, hybridErr); err != nil {
		t.Fatal(err)
	}
	for private, public := range map[string]interface {
		age.Recipient
		fmt.Stringer
	}{classic.String(): classic.Recipient(), hybrid.String(): hybrid.Recipient()} {
		t.Chdir(t.TempDir())
		var unlabeled bytes.Buffer
		w, err := age.Encrypt(&unlabeled, public)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(w.Close(), os.WriteFile("b", unlabeled.Bytes(), 0o600), os.WriteFile("b-earlier", []byte("x"), 0o600), os.WriteFile("key", []byte(private), 0o600)); err != nil {
			t.Fatal(err)
		}
		lost, empty, backup := serveInMemory(t), serveInMemory(t), "backup -recipient "+public.String()
		play(t, lost, step{"put order paid", ""}, step{backup + " b", "^keyval: renamed b to b-earlier-2, .*\nwrote b: .*\n$"}, step{backup + " b", "^keyval: overwrote b"},
			step{backup + " key", "kept key, because it is not a backup.*choose another name for the backup\nexit code 1"})
		play(t, empty, step{backup + " b", "kept b, because it is a backup of another cluster.*\nexit code 1"}, step{backup + " b", "wrote b-CLUSTER1 instead.*\nexit code 1"},
			step{"backup verify -identity key b", `keys +1\n`})
		wantFiles(t, "b*", 4)
	}
}

func TestRestoreSavesOutsideWorkingDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	node, home := serveInMemory(t), t.TempDir()
	playAll(t, node, "put a 1", "backup b")
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)
	t.Setenv("XDG_STATE_HOME", "relative")
	play(t, node, step{"restore b", "to return to it, run:\n.*keyval-before-restore"})
	wantFiles(t, "*", 1)
	dir := filepath.Dir(wantFiles(t, filepath.Join(home, ".local", "state", "keyval", "*"), 1)[0])
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 && runtime.GOOS != "windows" {
		t.Errorf("got %v, %v, want a directory that only its owner can read", info, err)
	}

	const refused = "nothing was changed: name a new file with -save, or use -no-save"
	pod := map[string]string{"KEYVAL_ENDPOINTS": node.HTTPAddr, "KEYVAL_DIR": filepath.Join(home, "node")}
	if got := invoke(pod, "restore", "b"); got.code == 0 || !strings.Contains(got.stderr, "on a node's volume; "+refused) {
		t.Errorf("in a pod: got %+v, want a refusal", got)
	}
	data := t.TempDir()
	serveInMemory(t, func(c *server.Config) { c.Dir, c.LogStore.Name = data, "" })
	notDir, _ := filepath.Abs("b")
	for _, state := range []string{data, notDir} {
		t.Setenv("XDG_STATE_HOME", state)
		play(t, node, step{"restore b", refused + "\nexit code 1"})
	}
}
