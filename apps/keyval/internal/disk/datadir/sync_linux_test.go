//go:build long

package datadir_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

// tracedEnv names the directory that the re-executed test migrates.
const tracedEnv = "KEYVAL_TEST_TRACED_DIR"

// After a power loss, the marker must be complete and name a complete log.
func TestSwitchSyncsInOrder(t *testing.T) {
	if dir := os.Getenv(tracedEnv); dir != "" {
		d := mustOpenExisting(t, dir)
		m := mustBegin(t, d, "wal", "")
		write(t, d.MigrationDir(m), "segment")
		mustDo(t, d.Switch(m))
		return
	}
	if out, err := exec.CommandContext(t.Context(), "strace", "true").CombinedOutput(); err != nil && os.Getenv("KEYVAL_TEST_NO_SKIP") == "" {
		t.Skipf("needs strace: %v: %s", err, out)
	}
	d := withLog(t)
	mustDo(t, d.Close())
	cmd := exec.CommandContext(t.Context(), "strace", "-f", "-y", "-e", "trace=/^(fsync|rename|unlink)", os.Args[0], "-test.run="+t.Name())
	cmd.Env = append(os.Environ(), tracedEnv+"="+d.Path())
	trace, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, trace)
	}
	rest := trace
	for _, call := range []string{
		`fsync\(.*/log\.2>`,
		`fsync\(.*/log\.2/segment>`,
		`fsync\(.*/keyval\.json.+>`,
		`rename.*/keyval\.json"`,
		`fsync\(.*/` + filepath.Base(d.Path()) + `>`,
		`unlink.*/migration\.json"`,
	} {
		at := regexp.MustCompile(call).FindIndex(rest)
		if at == nil {
			t.Fatalf("%s is missing or out of order:\n%s", call, trace)
		}
		rest = rest[at[1]:]
	}
}
