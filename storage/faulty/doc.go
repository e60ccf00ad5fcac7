// Package faulty injects faults into a log store for tests: delays, hangs, errors,
// partially written batches and corrupt reads.
//
// A [Script] specifies which calls fail and how, and [Wrap] applies it to a store. A
// fault is selected by operation and call count, so a test fails at the same call every
// time:
//
//	var script faulty.Script
//	s := faulty.Wrap(memstore.New(), &script)
//	script.Inject(faulty.Fault{On: faulty.StoreLogs, After: 2, Times: 1, Err: syscall.EIO, Lands: 3})
//
// Here the third batch stores its first three entries and then fails. All other calls
// reach the store unchanged. Only tests import this package.
package faulty
