//go:build linux && long && keyval_unsafe

package operator

import (
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// A round with each procedure fails when a rule is switched off, and says why.
func TestOperatorDetectsBrokenRule(t *testing.T) {
	program := harness.Build(t, "unsafe/keyval", "", "-tags=keyval_unsafe", harness.Package)
	for rule, want := range map[string]string{
		"restore-size": "does not fit in memory: a command was not refused",
		"exact-undo":   "the undo was not exact",
	} {
		t.Run(rule, func(t *testing.T) {
			r := &round{t: t, program: program, dir: t.TempDir(), seed: *firstSeed, env: []string{"KEYVAL_UNSAFE=" + rule}}
			err := r.play(procedures)
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Fatalf("the round ended with %v, want %q", err, want)
			}
			t.Logf("noticed: %v", err)
		})
	}
}
