package linediff

import (
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

func TestUnifiedDiff(t *testing.T) {
	version := func(value string) Side { return Side{Kv: &api.KeyValue{Value: []byte(value), ModRevision: 7}} }
	const heading = "--- \"k\\x1b\" (r7)\n+++ \"k\\x1b\" (r7)\n"
	for name, c := range map[string]struct{ from, to, want string }{
		"one line":         {"1", "2", "@@ -1,1 +1,1 @@\n-1\n+2\n"},
		"emptied":          {"1", "", "@@ -1,1 +0,0 @@\n-1\n"},
		"a second line":    {"1", "1\n2", "@@ -1,1 +1,2 @@\n 1\n+2\n"},
		"equal":            {"1", "1", ""},
		"context":          {"a\nb\nc\n", "a\nB\nc\n", "@@ -1,3 +1,3 @@\n a\n-b\n+B\n c\n"},
		"a final newline":  {"1", "1\n", "@@ -1,1 +1,1 @@\n-1\n\\ No newline at end of file\n+1\n"},
		"control sequence": {"", "\x1b[2J\r\u009b\u202e\tü", "@@ -0,0 +1,1 @@\n+\\x1b[2J\\r\\u009b\\u202e\tü\n"},
		"binary":           {"1", "\xff\x00", "binary value: 1 -> 2 bytes\n"},
		"huge":             {"1", strings.Repeat("\n", maxDiffBytes+1), "too large to compare: 1 -> 1048577 bytes\n"},
	} {
		if got := UnifiedDiff("k\x1b", version(c.from), version(c.to)); got != heading+c.want {
			t.Errorf("%s: got %q, want %q", name, got, heading+c.want)
		}
	}
}
