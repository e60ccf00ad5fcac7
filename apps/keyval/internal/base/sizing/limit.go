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

// Usable is like [Limit], but also obeys GOMEMLIMIT: it returns the memory of which [Budget] is nine tenths.
func Usable() uint64 {
	limit, soft := Limit(), debug.SetMemoryLimit(-1)
	if os.Getenv("GOMEMLIMIT") == "" || soft == math.MaxInt64 {
		return limit
	}
	implied := uint64(soft) + uint64(soft)/9 //nolint:gosec // it is not negative
	return min(implied, cmp.Or(limit, implied))
}

// Budget sets Go's memory limit below [Limit], unless GOMEMLIMIT has set it, so that garbage cannot
// exhaust the memory. It returns the memory that the process may then use, or 0 if that is unknown.
func Budget() uint64 {
	budget := min(mappable(), cmp.Or(Limit(), math.MaxInt64))
	if budget < math.MaxInt64 {
		budget = budget / 10 * 9 // the rest is for memory that Go does not count
		if os.Getenv("GOMEMLIMIT") == "" {
			debug.SetMemoryLimit(int64(budget))
		}
	}
	if budget = min(budget, uint64(debug.SetMemoryLimit(-1))); budget == math.MaxInt64 { //nolint:gosec // it is not negative
		return 0
	}
	return budget
}
