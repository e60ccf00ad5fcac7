package app

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/plugs"
)

// keyval NAME keeps serving an existing data directory after a command of that name is added. The
// test uses lock as the new command.
func TestNewCommandOrDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	all := slices.Clone(firstCommands)
	t.Cleanup(func() { firstCommands = all })
	firstCommands = slices.DeleteFunc(slices.Clone(all), func(name string) bool { return name == "lock" })
	serves := func(line string) bool {
		t.Helper()
		got := invoke(nil, strings.Fields(line)...)
		if got.cfg == nil {
			return false
		}
		if got.code != 0 || got.cfg.Dir != "lock" || got.cfg.ID != "node0" {
			t.Errorf("keyval %s exited with %d and served %q as %q: %s", line, got.code, got.cfg.Dir, got.cfg.ID, got.stderr)
		}
		if !strings.Contains(got.stderr, "use ./lock") {
			t.Errorf("keyval %s does not say how to avoid this: %s", line, got.stderr)
		}
		return true
	}

	if err := os.Mkdir("lock", 0o700); err != nil {
		t.Fatal(err)
	}
	const line = "-id node0 lock"
	if serves(line) {
		t.Error("a directory that is no node's was served")
	}
	if err := os.WriteFile("lock/keyval.json", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if !serves(line) {
		t.Error("the data directory was not served")
	}
	for _, line := range []string{"lock -h", "-id node0 lock -ttl 0", "lock more"} {
		if serves(line) {
			t.Errorf("keyval %s served a node", line)
		}
	}
	firstCommands = all
	if serves(line) {
		t.Error("a command of the first release gave way to a directory")
	}
}

// Every newer command yields to a data directory of its name.
func TestNewCommandsYieldToDataDirectories(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, cmd := range newProgram(plugs.Builtin(), nil, nil).app().Commands {
		if slices.Contains(firstCommands, cmd.Name) {
			continue
		}
		if err := errors.Join(os.Mkdir(cmd.Name, 0o700), os.WriteFile(cmd.Name+"/keyval.json", nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		if got := invoke(nil, "-id", "node0", cmd.Name); got.cfg == nil || got.cfg.Dir != cmd.Name {
			t.Errorf("keyval %s served nothing: %s", cmd.Name, got.stderr)
		}
		if got := invoke(nil, "-consistency", "stale", cmd.Name); got.cfg == nil || got.cfg.Dir != cmd.Name {
			t.Errorf("keyval %s served nothing after a flag that commands also have: %s", cmd.Name, got.stderr)
		}
	}
}
