//go:build unix

package sim

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// make simulate counts a run that panics or is killed as failed, and continues with the others.
func TestScriptCountsCrashedRuns(t *testing.T) {
	script, err := filepath.Abs("../../../../tools/scripts/simulate.sh")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	bin := filepath.Join(dir, "bin")
	if err := os.Mkdir(bin, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"git": "echo abc",
		"simulate": `case ${KEYVAL_SIM_SEED:-} in
			1) exit 2 ;;
			2) kill -9 $$ ;;
			?*) echo "{\"seed\":$KEYVAL_SIM_SEED,\"minutes\":30,\"commit\":\"abc\"}" >>"$KEYVAL_SIM_RESULTS" ;;
			esac`,
	} {
		if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+text+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command("sh", script, "true", "10", "1", "results.jsonl")
	cmd.Dir, cmd.Env = dir, []string{"PATH=" + bin + ":" + os.Getenv("PATH")}
	if out, err := cmd.CombinedOutput(); err == nil {
		t.Errorf("the script succeeded: %s", out)
	}
	got := readResults(t, filepath.Join(dir, "results.jsonl")).String()
	if !strings.HasPrefix(got, "20 runs, 9.0 hours") || !strings.Contains(got, " 2 runs that broke a promise") {
		t.Errorf("totals = %q, want 20 runs of 9 hours, of which 2 failed", got)
	}
}
