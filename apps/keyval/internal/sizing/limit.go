package sizing

import (
	"cmp"
	"math"
	"os"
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

// Budget sets Go's memory limit below the container's and the rlimit, unless GOMEMLIMIT has set it. It
// returns the memory that the process may then use, or 0 if that is unknown.
func Budget() uint64 {
	hard := mappable()
	if container, err := memlimit.FromCgroup(); err == nil && container > 0 {
		hard = min(hard, container)
	}
	if hard < math.MaxInt64 {
		hard = hard / 10 * 9 // the rest is for memory that Go does not count
	}
	if hard < math.MaxInt64 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(hard))
	}
	budget := min(hard, uint64(debug.SetMemoryLimit(-1)), cmp.Or(Limit(), math.MaxInt64)) //nolint:gosec // likewise
	if budget == math.MaxInt64 {
		return 0
	}
	return budget
}
