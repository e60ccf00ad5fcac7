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

// runtimeMappings is what an idle process has mapped beside its heap. An rlimit counts it, although
// little of it is ever touched.
const runtimeMappings = 96 << 20

// Budget sets Go's memory limit below the container's and the rlimit, unless GOMEMLIMIT has set it. It
// returns the memory that the process may then use, or 0 if that is unknown.
func Budget() uint64 {
	hard := uint64(math.MaxInt64)
	if container, err := memlimit.FromCgroup(); err == nil && container > 0 && container < hard {
		hard = container / 10 * 9 // the rest is for memory that Go does not count
	}
	if rlimit := uint64(Rlimit()); rlimit < math.MaxInt64 { //nolint:gosec // it is not negative
		hard = min(hard, (rlimit-min(runtimeMappings, rlimit/4*3))/10*9)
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
