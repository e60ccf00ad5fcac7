package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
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
	var look func(cmd *cmdline.Command)
	look = func(cmd *cmdline.Command) {
		if !strings.Contains(page, "keyval "+cmd.Name) {
			t.Errorf("keyval %s is missing", cmd.Name)
		}
		for _, flag := range cmd.FlagNames() {
			if seen++; !told[flag] {
				t.Errorf("keyval %s: %s is missing", cmd.Name, flag)
			}
		}
		for _, sub := range cmd.Subcommands {
			if !sub.Hidden {
				look(sub)
			}
		}
	}
	look(Commands(plugs.Builtin()))
	if seen < 100 {
		t.Errorf("saw only %d flags", seen)
	}
}
