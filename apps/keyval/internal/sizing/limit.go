package sizing

import (
	"math"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// Limit returns the memory that the machine, the container and the rlimits leave this process, or 0 if
// that is unknown.
func Limit() uint64 {
	limit := uint64(Rlimit()) //nolint:gosec // it is not negative
	for _, of := range []func() (uint64, error){memlimit.FromCgroup, memlimit.FromSystem} {
		if ceiling, err := of(); err == nil && ceiling > 0 {
			limit = min(limit, ceiling)
		}
	}
	if limit >= math.MaxInt64 {
		return 0
	}
	return limit
}

// Budget is like [Limit], but also respects Go's memory limit.
func Budget() uint64 {
	limit, soft := Limit(), debug.SetMemoryLimit(-1)
	if soft < math.MaxInt64 && (limit == 0 || uint64(soft) < limit) { //nolint:gosec // it is not negative
		return uint64(soft) //nolint:gosec // likewise
	}
	return limit
}
