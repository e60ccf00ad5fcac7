package synctrace

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

func TestCheck(t *testing.T) {
	calls := map[rune]string{
		'c': `openat(AT_FDCWD</>, "/d/f.tmp", O_WRONLY|O_CREAT, 0600) = 3</d/f.tmp>`,
		'w': `write(3</d/f.tmp>, "x", 1) = 1`,
		's': `fsync(3</d/f.tmp>) = 0`,
		'r': `renameat(AT_FDCWD</>, "/d/f.tmp", AT_FDCWD</>, "/d/f") = 0`,
		'd': `fsync(4</d>) = 0`,
		'o': `mkdirat(AT_FDCWD</>, "/d/old", 0700) = 0`,
		'u': `unlinkat(4</d>, "old", AT_REMOVEDIR) = 0`,
		'(': `write(5</dev/null>, "set up", 6) = 6`,
		')': `write(5</dev/null>, "given", 5) = 5`,
		'!': `write(5</dev/null>, "durable: it returns", 19) = 19`,
	}
	for steps, want := range map[string]string{
		"(o)cwsrdud!": "<nil>",
		"cw!":         "<nil>",
		"cwrsd!":      "when f.tmp is renamed to f, a power loss could undo the contents of f",
		"cwsdr!":      "when it returns, a power loss could undo the name f",
		"ocwsr":       "when f.tmp is renamed to f, a power loss could undo the name old",
		"(o)cwsrud!":  "when old is removed, a power loss could undo the name f",
		"(o)cwsrdu!":  "when it returns, a power loss could undo the removal of old",
		"!":           "the trace shows no file in /d",
	} {
		var trace strings.Builder
		for _, step := range steps {
			fmt.Fprintln(&trace, "17 ", calls[step])
		}
		if got := fmt.Sprint(check(trace.String(), "/d", regexp.MustCompile(`\.tmp$`))); got != want {
			t.Errorf("%s: got %s, want %s", steps, got, want)
		}
	}
}
