//go:build keyval_unsafe

package versionchecks

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

// firstControlled is the first version whose checks need tests on both sides.
const firstControlled = 9

// redundant lists the moves that change no behavior, and why.
var redundant = map[string]string{
	"fsm.upgradeTo@10#4 earlier": "a state has no quotas before version 9",
}

func TestVersionChecksAreTested(t *testing.T) {
	root, err := filepath.Abs("../../../../..")
	must(t, err)
	checks, stale := findChecks(t, os.DirFS(root), firstControlled, "client", "core", "apps/keyval"), maps.Clone(redundant)
	overlay, byDir := writeOverlay(t, root, checks), map[string][]check{}
	for _, c := range checks {
		byDir[path.Dir(c.file)] = append(byDir[path.Dir(c.file)], c)
		delete(stale, c.name+" earlier")
		delete(stale, c.name+" later")
	}
	for name := range stale {
		t.Errorf("%s is listed, but was not found", name)
	}
	for _, dir := range slices.Sorted(maps.Keys(byDir)) {
		t.Run(path.Base(dir), func(t *testing.T) { moveEach(t, filepath.Join(root, dir), overlay, byDir[dir]) })
	}
	t.Logf("%d checks in %d packages", len(checks), len(byDir))
}

// moveEach runs the tests in dir with each move of each check.
func moveEach(t *testing.T, dir, overlay string, checks []check) {
	binary := filepath.Join(t.TempDir(), "test.exe")
	if out, err := exec.CommandContext(t.Context(), "go", "test", "-C", dir, "-c", "-vet=off", "-overlay", overlay, "-o", binary).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	run := func(tests, move string) ([]byte, error) {
		cmd := exec.CommandContext(t.Context(), binary, "-test.failfast", "-test.run="+tests)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "KEYVAL_UNSAFE="+move)
		return cmd.CombinedOutput()
	}
	const all = "Version|Upgrade|Release"
	likely := "^$" // tests that have noticed a move run first
	if out, err := run(all, ""); err != nil {
		t.Fatalf("with all checks in place: %v\n%s", err, out)
	}
	for _, c := range checks {
		for _, move := range []string{c.name + " earlier", c.name + " later"} {
			out, err := run(likely, move)
			if err == nil {
				out, err = run(all, move)
			}
			switch failed := regexp.MustCompile(`--- FAIL: (\w+)`).FindSubmatch(out); {
			case err == nil && redundant[move] != "":
				t.Logf("redundant: %s: %s", move, redundant[move])
			case err == nil:
				t.Errorf("%s:%d: no test notices %q: test both sides of the check", c.file, c.line, move)
			case failed == nil:
				t.Errorf("%s: %v\n%s", move, err, out)
			case redundant[move] != "":
				t.Errorf("%s is listed as redundant, but fails %s", move, failed[1])
			default:
				likely += "|^" + string(failed[1]) + "$"
				t.Logf("%s fails %s", move, failed[1])
			}
		}
	}
}

const mover = `package %s

import "os"

var versionMove = os.Getenv("KEYVAL_UNSAFE")

func movedVersion(version uint32, earlier, later string) uint32 {
	switch versionMove {
	case earlier:
		return version - 1
	case later:
		return version + 1
	}
	return version
}
`

// writeOverlay returns the go command's overlay in which the checks can be moved.
func writeOverlay(t *testing.T, root string, checks []check) string {
	sources := map[string][]byte{}
	for _, c := range slices.Backward(checks) { // so that offsets stay valid
		if sources[c.file] == nil {
			sources[c.file] = c.text
			sources[path.Dir(c.file)+"/movedversion.go"] = fmt.Appendf(nil, mover, c.syntax.Name)
		}
		text := sources[c.file]
		sources[c.file] = fmt.Appendf(nil, "%smovedVersion(%s, %q, %q)%s", text[:c.from], text[c.from:c.to], c.name+" earlier", c.name+" later", text[c.to:])
	}
	dir, replace := t.TempDir(), map[string]string{}
	for file, text := range sources {
		name := filepath.Join(dir, fmt.Sprint(len(replace), ".go"))
		must(t, os.WriteFile(name, text, 0o600))
		replace[filepath.Join(root, file)] = name
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	must(t, err)
	name := filepath.Join(dir, "overlay.json")
	must(t, os.WriteFile(name, text, 0o600))
	return name
}
