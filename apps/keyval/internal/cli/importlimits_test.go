//go:build long

package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

func TestImportAtLimits(t *testing.T) {
	const orTimeout = `|cannot tell which keys` // on a busy machine
	node := serveInMemory(t)
	records := func(n int) string {
		var b strings.Builder
		for i := range n {
			fmt.Fprintf(&b, `{"key":"k%03d","value":"1"}`, i)
		}
		return " <<< '" + b.String() + "'"
	}
	for _, step := range []struct{ command, input, want string }{
		{"import", records(1001), `value\nstored 1001 keys`},
		{"import", records(1001) + `'{"key":"k000","value":"2"}'`, `overwrote "k000" \(0 added, 1 changed, 999 unchanged.*only the first 1000` + orTimeout},
		{"put k000 1", "", `revision`},
		{"import", records(1001), `value\nkeyval: only the first 1000.*keyval revert KEY` + orTimeout},
		{"import -prefix p/ -batch 500 -dry-run", records(600), `5 transactions; .*max_operations=600`},
		{"import -prefix p/", records(200), `p/k099\nadded  \(and 100 more\)\n.*, revision \d+;`},
		{"import -prefix p/ -dry-run", " <<< {}", `without keys\nnot in file.*p/k199\n`},
		{"settings max_value_bytes=5MiB", "", `5MiB`},
		{"import -prefix large/", ` <<< '{"a":"` + strings.Repeat("x", 5<<20) + `"}'`, `stored 1 key`},
		{"quota set q/ 80", "", `80B`},
		{"import -prefix q/ -dry-run", records(2), `"q/" needs a quota`},
		{"import -prefix q/", records(1), `stored 1 key`}, // it fits, although the estimate does not
		{"settings quota_bytes=1KiB", "", `1KiB`},
		{"import -prefix r/ -dry-run", records(1), `the cluster needs a quota`},
	} {
		if got := replay(t, node, step.command+step.input); !regexp.MustCompile("(?s)" + step.want).MatchString(got) {
			t.Errorf("%s: got %q, want %s", step.command, got, step.want)
		}
	}
}
