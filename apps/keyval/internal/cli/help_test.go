package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/plugs"
)

// The manual page lists every command and flag.
func TestManual(t *testing.T) {
	page := strings.ReplaceAll(invoke(nil, manualName).stdout, `\-`, "-")
	told := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)(?:^\\fB|keyval )(-[a-z0-9-]+)`).FindAllStringSubmatch(page, -1) {
		told[m[1]] = true
	}
	seen := 0
	var look func(name string, flags []cli.Flag, commands []*cli.Command)
	look = func(name string, flags []cli.Flag, commands []*cli.Command) {
		if !strings.Contains(page, name) {
			t.Errorf("%s is missing", name)
		}
		for _, f := range flags {
			seen++
			if flag := "-" + f.Names()[0]; !told[flag] {
				t.Errorf("%s: %s is missing", name, flag)
			}
		}
		for _, c := range commands {
			if !c.Hidden {
				look(name+" "+c.Name, c.Flags, c.Subcommands)
			}
		}
	}
	app := newProgram(plugs.Builtin(), nil, nil).app()
	look("keyval", app.Flags, app.Commands)
	if seen < 100 {
		t.Errorf("saw only %d flags", seen)
	}
}
