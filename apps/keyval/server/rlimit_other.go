//go:build !unix

package server

import "math"

// openFiles returns the limit on open files. This system has none.
func openFiles() uint64 { return math.MaxUint64 }

func memoryOfProcess() int64 { return math.MaxInt64 }
