//go:build keyval_unsafe

package fsm

import (
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/forkbikash/keyval/core/internal/rule"
)

// The model test, at the length of make history-model, fails when any one rule of the history is
// switched off. Some rules matter only once in 30,000 steps, so a shorter run may miss them.
func TestModelDetectsBrokenRule(t *testing.T) {
	for _, name := range []string{
		rule.TimeSpan, rule.RestoreGap, rule.LeaseEnds, rule.FreshEvidence, rule.ClockBack, rule.ExpectSkipped, rule.PartialGaps, rule.DryRunLimits,
	} {
		t.Run(name, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestPastAgainstModel$", "-past.steps=1000000")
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
