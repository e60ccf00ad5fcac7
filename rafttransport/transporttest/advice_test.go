//go:build long

package transporttest

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/rafttransport/internal/kit"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// A transport that only ignores some advice passes every rule that Raft relies on.
func TestAdviceDoesNotFailOtherRules(t *testing.T) {
	skipInCI(t)
	all := wrongTransports(t)
	for _, advice := range Rules() {
		if advice.RequiredByRaft() || all[advice.Name] == nil || advice.Name == reopenRule {
			continue
		}
		t.Run(advice.Name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				bind, open := names(), all[advice.Name](new(memtransport.Network))
				for _, r := range Rules() {
					if !r.RequiredByRaft() || strings.Contains(r.Name, "large") || r.generated { // they take long
						continue
					}
					if err := r.Check(bind, open); err != nil {
						t.Errorf("%s: %s", r.Name, kit.FirstLine(err.Error()))
					}
				}
				time.Sleep(2 * forever)
			})
		})
	}
}

// skipInCI skips a slow check of the kit itself under -short, as harness.SkipInCI does. The quick tests
// also show that each rule catches a wrong transport.
func skipInCI(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("left to make test-all")
	}
}
