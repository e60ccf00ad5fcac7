//go:build long

package certify

import (
	"testing"

	"github.com/forkbikash/keyval/rafttransport/transporttest"
)

// The quick tests' transports get the same reports when the kit really checks them.
func TestWithRealSurvey(t *testing.T) {
	if testing.Short() {
		t.Skip("left to make test-all")
	}
	t.Run("scorecard", func(t *testing.T) { testScorecard(t, transporttest.Survey) })
	t.Run("TLS is required", func(t *testing.T) { testRequireIncludesTLS(t, transporttest.Survey) })
	t.Run("unchecked rule", func(t *testing.T) { testUncheckedRuleDoesNotPass(t, transporttest.Survey) })
}
