package sizing

import (
	"cmp"
	"math"
	"os"
	"runtime/debug"
	"sync/atomic"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

var (
	owned atomic.Bool // see Own
	set   atomic.Bool // Budget has set Go's memory limit
)

// Own lets this package set the memory limit and pace the garbage collector. Without it, the process belongs
// to a program that embeds keyval.
func Own() { owned.Store(true) }

// Limit returns the memory that the machine, the container and the rlimits leave this process, or 0 if
// that is unknown.
func Limit() uint64 {
	limit := uint64(Rlimit())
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

// Usable is like [Limit], but also obeys a memory limit that the user or the program has given Go: it returns
// the memory of which [Budget] is nine tenths.
func Usable() uint64 {
	limit, soft := Limit(), debug.SetMemoryLimit(-1)
	if set.Load() || soft == math.MaxInt64 {
		return limit
	}
	implied := uint64(soft) + uint64(soft)/9
	return min(implied, cmp.Or(limit, implied))
}

// Budget returns the memory that the process may use, or 0 if that is unknown. After [Own], and unless
// GOMEMLIMIT is set, it makes that Go's memory limit, so that garbage cannot exhaust the memory.
func Budget() uint64 {
	budget := min(mappable(), cmp.Or(Limit(), math.MaxInt64))
	if budget < math.MaxInt64 {
		budget = budget / 10 * 9 // the rest is for memory that Go does not count
		if owned.Load() && os.Getenv("GOMEMLIMIT") == "" {
			set.Store(true)
			debug.SetMemoryLimit(int64(budget))
		}
	}
	if budget = min(budget, uint64(debug.SetMemoryLimit(-1))); budget == math.MaxInt64 {
		return 0
	}
	return budget
}
