//go:build !unix

package sizing

import "math"

// OpenFiles returns the limit on open files. This system has none.
func OpenFiles() uint64 { return math.MaxUint64 }

// Rlimit returns the process's memory rlimit. This system has none.
func Rlimit() int64 { return math.MaxInt64 }

func mappable() uint64 { return math.MaxInt64 }
