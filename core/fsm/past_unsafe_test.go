//go:build keyval_unsafe

package fsm

import (
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/forkbikash/keyval/core/internal/rule"
)

// The model test, at its usual length, fails when any one rule of the history is switched off.
func TestModelDetectsBrokenRule(t *testing.T) {
	for _, name := range []string{
		rule.TimeSpan, rule.RestoreGap, rule.LeaseEnds, rule.FreshEvidence, rule.ClockBack, rule.ExpectSkipped, rule.PartialGaps, rule.DryRunLimits,
	} {
		t.Run(name, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestPastAgainstModel$")
			cmd.Env = append(os.Environ(), "KEYVAL_UNSAFE="+name)
			out, err := cmd.CombinedOutput()
			finding := regexp.MustCompile(`-past\.seed \d+, entry.*`).Find(out)
			if err == nil || finding == nil {
				t.Fatalf("got %v and %s, want a wrong answer", err, out)
			}
			t.Logf("%.200s", finding)
		})
	}
}
