//go:build long

package program_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// A node that has lost its disk founds another cluster at the same address. The nightly script keeps the
// backups of the lost one, and all that it cannot verify.
func TestRotationKeepsOtherClusters(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 1)
	n, bin, backups := c.nodes[0], t.TempDir(), t.TempDir()
	passphrase := filepath.Join(c.dir, "passphrase")
	if err := errors.Join(
		os.Symlink(binary, filepath.Join(bin, "keyval")), harness.WriteProgram(filepath.Join(bin, "date"), "#!/bin/sh\necho \"$NOW\"\n"),
		os.WriteFile(passphrase, []byte("correct horse"), 0o600), os.WriteFile(filepath.Join(backups, "keyval-0.backup"), []byte("damaged"), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	nightly := func(now string, env ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "../../../../deploy/package/backup.sh", backups, "1")
		cmd.Env = append([]string{"PATH=" + bin + ":" + os.Getenv("PATH"), "HOME=" + c.dir, "NOW=" + now, "KEYVAL_ENDPOINTS=" + n.HTTP}, env...)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return string(out)
	}
	encrypted := "KEYVAL_PASSPHRASE_FILE=" + passphrase
	nightly("1", encrypted)
	nightly("2") // without the passphrase, the cluster of the first is unknown
	lost := n.mustStatus().ClusterID

	kill9(n)
	n.wipe()
	n.start()
	run(t, "backup", "-endpoints", n.HTTP, filepath.Join(backups, "keyval-before-restore-1.backup"))
	nightly("2") // must not overwrite the file with that time
	nightly("3", encrypted)
	if out, want := nightly("4", encrypted), "keeping 2 backups of another cluster, "+lost; !strings.Contains(out, want) {
		t.Errorf("got %q, want %q", out, want)
	}
	entries, err := os.ReadDir(backups)
	var got []string
	for _, e := range entries {
		got = append(got, strings.TrimSuffix(strings.TrimPrefix(e.Name(), "keyval-"), ".backup"))
	}
	if want := []string{"0", "1", "2", "4", "before-restore-1"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got the files %q, %v, want %q", got, err, want)
	}
	run(t, "backup", "prune", "-keep=1", filepath.Join(backups, "keyval-0.backup")).expect(t, 1, "not a backup", "nothing was deleted")
}

// FILE may be the wrong one, that of the slower of two jobs, or from disks that were rolled back.
func TestRotationKeepsLaterBackups(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 1)
	for _, day := range []string{"1", "2", "3", "4", "5"} {
		c.nodes[0].put("day", day)
		succeedsIn(t, c.dir, "backup", "-endpoints", c.nodes[0].HTTP, "keyval-"+day+".backup")
	}
	got := succeedsIn(t, c.dir, "backup", "prune", "-keep=2", "keyval-3.backup")
	left, err := filepath.Glob(filepath.Join(c.dir, "keyval-*.backup"))
	if err != nil || len(left) != 4 || filepath.Base(left[0]) != "keyval-2.backup" || !strings.Contains(got.stderr, "2 backups ahead") {
		t.Errorf("got %+v and the files %q, %v, want all but the first", got, left, err)
	}
}
