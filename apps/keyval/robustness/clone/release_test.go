//go:build long && unix

package clone

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestReleaseNeedsEvidenceFromItsFormat(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"tools/scripts/release.sh", "tools/scripts/released.sh", "go.work"} {
		data, err := os.ReadFile(filepath.Join("../../../..", name))
		if err != nil {
			t.Fatal(err)
		}
		write(t, filepath.Join(dir, name), data)
	}
	run(t, dir, "git", "init")
	commit := func(name, text string) string {
		t.Helper()
		write(t, filepath.Join(dir, name), []byte(text))
		run(t, dir, "git", "add", ".")
		run(t, dir, "git", "-c", "user.name=Ann", "-c", "user.email=ann@example.com", "-c", "commit.gpgsign=false", "commit", "-m", name)
		return strings.TrimSpace(run(t, dir, "git", "rev-parse", "--short", "HEAD"))
	}
	old := commit("core/command/version.go", "const Version = 1\n")
	current := commit("core/command/version.go", "const Version = 2\n")
	commit("CHANGELOG.md", "## [0.1.0] - 2027-01-04\n")

	tally := func(lived, virtual int, commits ...string) string {
		return fmt.Sprintf(`{"commits":["%s"],"real":{"clusters":%d},"virtual":{"clusters":%d}}`+"\n", strings.Join(commits, `","`), lived, virtual)
	}
	kits := `{"real":{"clusters":0},"virtual":{"clusters":0},"tried_at":["` + old + `"]}` + "\n"
	for _, c := range []struct{ name, published, refusal string }{
		{"current, with old kits", kits + tally(10, 0, current) + tally(0, 20, current), ""},
		{"one report", tally(10, 20, current), ""},
		{"old soak", tally(10, 0, old) + tally(0, 20, current), "soak tested " + old + " with format 1"},
		{"old simulation", tally(10, 0, current) + tally(0, 20, old), "simulation tested " + old + " with format 1"},
		{"a part is old", tally(10, 20, current) + tally(10, 0, current, old), "soak tested " + old},
		{"uncommitted code", tally(10, 20, current+"-dirty"), "not a commit"},
		{"a failed run", tally(10, 20, current) + `{"tried":{"cuts":{"n":9,"broken":3}}}`, "has failed"},
		{"no simulation", tally(10, 0, current), "has no simulation"},
	} {
		commit("docs/reliability.jsonl", c.published)
		cmd := exec.CommandContext(t.Context(), "env", "VERSION=v0.1.0", "DRY_RUN=1", "sh", "tools/scripts/release.sh")
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if (err != nil) != (c.refusal != "") || !strings.Contains(string(out), c.refusal) {
			t.Errorf("%s: got %v, want the refusal %q:\n%s", c.name, err, c.refusal, out)
		}
	}
}
