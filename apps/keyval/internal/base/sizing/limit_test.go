package sizing

import (
	"math"
	"runtime/debug"
	"testing"
)

func own(t *testing.T) {
	t.Helper()
	Own()
	t.Cleanup(func() { owned.Store(false) })
}

// Without a limit for Go, garbage would take the memory that a restore was promised.
func TestBudgetLimitsGarbage(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	if Limit() == 0 {
		t.Skip("this system does not report its memory")
	}
	if got, soft := Budget(), debug.SetMemoryLimit(-1); got == 0 || soft != math.MaxInt64 {
		t.Errorf("in another program's process: got a budget of %d and a limit for Go of %d, want only a budget", got, soft)
	}
	own(t)
	if got, soft := Budget(), debug.SetMemoryLimit(-1); got == 0 || got >= Limit() || soft != int64(got) {
		t.Errorf("got a budget of %d and a limit for Go of %d, want them equal and below %d", got, soft, Limit())
	}

	t.Setenv("GOMEMLIMIT", "16MiB")
	debug.SetMemoryLimit(16 << 20)
	if got := Budget(); got != 16<<20 {
		t.Errorf("with GOMEMLIMIT=16MiB: got %d", got)
	}
}
