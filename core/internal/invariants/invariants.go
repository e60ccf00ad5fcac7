// Package invariants turns assumptions into checks. They run in builds with the race detector or the
// tag keyval_invariants, which the simulation uses. In other builds the compiler removes them:
//
//	if invariants.Enabled && entry.Term != term {
//		invariants.Violated("entry %d is not of term %d", entry.Index, term)
//	}
//
// A check must hold on any schedule and under any fault, so it never depends on how long something
// takes. Input from a client, a disk or another node gets an error instead.
package invariants

import "fmt"

// Violated panics with a description of the broken assumption.
func Violated(format string, args ...any) {
	panic("invariant violated: " + fmt.Sprintf(format, args...))
}
