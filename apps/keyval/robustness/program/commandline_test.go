package program_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/client/api"
)

// complete returns how bash completes a command line.
func (c *cluster) complete(bash, line string) string {
	c.t.Helper()
	script := `eval "$("$1" completion bash)"; COMP_LINE="$1 $2"; COMP_POINT=${#COMP_LINE}; _keyval; printf '%s\n' "${COMPREPLY[@]}"`
	cmd := exec.CommandContext(c.t.Context(), bash, "-c", script, "bash", binary, line)
	cmd.Env = []string{"HOME=" + c.dir, "KEYVAL_ENDPOINTS=" + c.running()[0].HTTP}
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.t.Errorf("%v: %s", err, out)
	}
	return string(out)
}

func TestCommandLine(t *testing.T) {
	t.Parallel()
	testCommandLine(t, startCluster(t, "bolt", 3, fast...))
}

// testCommandLine runs the client commands against a cluster that loses its leader.
func testCommandLine(t *testing.T, c *cluster) {
	t.Helper()
	watch := c.command("watch", "-since", "0", "-o", "json", "-prefix", "")
	const keys = 300 // three transactions
	file := filepath.Join(c.dir, "keys")
	writeLines(t, file, keys)
	if got := c.keyval("import", file); got != fmt.Sprintf("stored %d keys\n", keys) {
		t.Errorf("import printed %q", got)
	}

	lost := c.leader()
	kill9(lost)
	binary := string([]byte{0, 0xff, '\n', 0xfe})
	if err := os.WriteFile(file, []byte(binary), 0o600); err != nil {
		t.Fatal(err)
	}
	c.keyval("put", "-file", file, "k/binary") // while there is no leader yet
	if got := c.keyval("get", "k/binary"); got != binary {
		t.Errorf("got %q, want %q", got, binary)
	}
	status := c.command("status", "-timeout="+patience.String())
	code, lines := status.Code(t), status.Stdout.Lines()
	if all := status.Printed(); code != 1 || strings.Count(all, lost.HTTP) != 1 || len(lines) != 3 {
		t.Errorf("status exited with %d, want 1, three lines, and %s named once:\n%s", code, lost.HTTP, all)
	}

	if bash, err := exec.LookPath("bash"); err != nil {
		t.Run("completion", func(t *testing.T) { harness.Need(t, "bash", err) })
	} else {
		await(t, "bash to complete a key", func() error { // completion has a short timeout, and a node may lag
			if got := c.complete(bash, "get -o=raw k/bi"); got != "k/binary\n" {
				return fmt.Errorf("it completes it as %q", got)
			}
			return nil
		})
		for _, flag := range []string{"-remove", "-lead"} {
			await(t, "bash to complete a member that is dead", func() error {
				if got := c.complete(bash, "members "+flag+" "+lost.ID); got != lost.ID+"\n" {
					return fmt.Errorf("after %s it completes it as %q", flag, got)
				}
				return nil
			})
		}
	}

	before := c.keyval("export")
	c.keyval("export", "-file", file)
	if got := c.keyval("del", "-o", "raw", "-prefix", "k/"); got != fmt.Sprintln(keys+1) {
		t.Errorf("del printed %q", got)
	}
	for range 2 {
		c.keyval("import", file)
	}
	if after := c.keyval("export"); !slices.Equal(values(t, after), values(t, before)) {
		t.Errorf("exported %d bytes, and after the import %d", len(before), len(after))
	}

	await(t, "the removal of "+lost.ID, func() error { // under load the remaining follower may appear dead too
		p := c.command("members", "-remove", lost.ID)
		if p.Code(t) != 0 && !strings.Contains(p.Stderr.String(), "no member has the id") {
			return errors.New(p.Stderr.String())
		}
		return nil
	})
	if got := c.keyval("members"); strings.Contains(got, lost.ID) || strings.Count(got, "\n") != 3 {
		t.Errorf("the members are still\n%s", got)
	}

	const changes = keys + 1 + keys + 1 + 2*(keys+1)
	await(t, "all changes", func() error {
		if n := len(watch.Stdout.Lines()); n < changes {
			return cmp.Or(watch.Ended(), fmt.Errorf("the watch has printed %d of %d: %s", n, changes, watch.Stderr.String()))
		}
		return nil
	})
	if err := watch.Cmd.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	if code := watch.Code(t); code != 0 || watch.Stderr.String() != "" || len(watch.Stdout.Lines()) != changes {
		t.Errorf("the watch exited with %d after %d changes, want %d: %s", code, len(watch.Stdout.Lines()), changes, watch.Stderr.String())
	}
}

// writeLines writes a file for keyval import.
func writeLines(t *testing.T, file string, keys int) {
	t.Helper()
	var text strings.Builder
	for i := range keys {
		fmt.Fprintf(&text, `{"key":"k/%d","value":"<%d>"}`+"\n", i, i)
	}
	if err := os.WriteFile(file, []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
}

// values returns the keys and values of an export.
func values(t *testing.T, export string) (all []string) {
	t.Helper()
	for line := range strings.Lines(export) {
		var kv api.KeyValue
		if err := json.Unmarshal([]byte(line), &kv); err != nil {
			t.Fatal(err)
		}
		all = append(all, fmt.Sprintf("%q=%q", kv.Key, kv.Value))
	}
	return all
}
