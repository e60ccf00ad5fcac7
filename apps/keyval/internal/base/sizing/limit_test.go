package sizing

import (
	"math"
	"runtime/debug"
	"testing"
)

// Without a limit for Go, garbage would take the memory that a restore was promised.
func TestBudgetLimitsGarbage(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	if Limit() == 0 {
		t.Skip("this system does not report its memory")
	}
	if got, soft := Budget(), debug.SetMemoryLimit(-1); got == 0 || got >= Limit() || soft != int64(got) {
		t.Errorf("got a budget of %d and a limit for Go of %d, want them equal and below %d", got, soft, Limit())
	}

	t.Setenv("GOMEMLIMIT", "16MiB")
	debug.SetMemoryLimit(16 << 20)
	if got := Budget(); got != 16<<20 {
		t.Errorf("with GOMEMLIMIT=16MiB: got %d", got)
	}
}
