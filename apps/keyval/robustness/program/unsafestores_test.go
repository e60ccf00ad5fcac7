//go:build long

package program_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

// No command approves of a store that never syncs, or of one that cannot truncate its log.
func TestUnsafeStoresGetNoApproval(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		store, says string
		code        int // an estimate fails no command
	}{
		{"unsynced", "seems not to sync|may or may not sync", 0}, // the disk may be too fast to tell
		{"undeletable", "fails when its log is truncated", 1},
	} {
		t.Run(tc.store, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, "bolt", "-shadow-log-store="+tc.store)
			c.program = faultyStores(t)
			says := regexp.MustCompile(tc.store + ":? (" + tc.says + ")").MatchString
			keyval := func(args ...string) (code int, output string) {
				t.Helper()
				p := startProcess(t, newCommand(c.program, c.dir, []string{"HOME=" + c.dir}, args...))
				return p.Code(t), p.Printed()
			}

			n := c.found()
			s := n.awaitShadow(" to be tried", func(s api.Shadow) bool { return strings.Contains(s.Sync, "sync") })
			if !regexp.MustCompile(tc.says).MatchString(s.Sync+s.Reason) || s.On != (tc.code == 0) {
				t.Errorf("shadow: got %+v, want %q", *s, tc.says)
			}
			if _, out := keyval("doctor", "-timeout=1m", "-endpoints", n.HTTP, n.Dir); !says(out) {
				t.Errorf("doctor: got %s, want %q", out, tc.says)
			}
			n.term()
			if code, out := keyval("log", "migrate", "-to", tc.store, n.Dir); code != tc.code || !says(out) {
				t.Errorf("log migrate: got exit code %d and %s, want %d and %q", code, out, tc.code, tc.says)
			}
			code, out := keyval("bench", "-log-stores", tc.store+",wal", "-nodes=1", "-turns=1", "-clients=1", "-duration=1s")
			if code != tc.code || !says(out) || (code == 0) != strings.Contains(out, "not ranked") {
				t.Errorf("bench: got exit code %d and %s, want %d and %q", code, out, tc.code, tc.says)
			}
		})
	}
}
