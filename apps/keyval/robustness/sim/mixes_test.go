//go:build long

package sim

import (
	"testing"
	"time"
)

// TestMoreFaults runs long enough for each kind of fault, with clusters of three and five nodes. One of
// them sends every request over a connection, which takes most of the time.
func TestMoreFaults(t *testing.T) { simulate(t, 1, 2, 5*time.Minute) }
