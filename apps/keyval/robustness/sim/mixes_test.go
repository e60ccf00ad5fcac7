//go:build long

package sim

import (
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// TestMoreFaults runs long enough for each kind of fault, with clusters of three and five nodes. One of
// them sends every request over a connection, which takes most of the time. CI runs the same seeds for
// longer, with make simulate.
func TestMoreFaults(t *testing.T) {
	harness.SkipInCI(t)
	simulate(t, 1, 2, 5*time.Minute)
}
