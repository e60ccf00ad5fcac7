// Package bench measures what a log store, a transport and the size of a cluster cost.
//
// Its benchmarks run whole clusters on this machine's disk, over the loopback interface:
//
//	go test -run '^$' -bench . -short ./bench
//
// Data is written to TMPDIR, which should be on the disk to be measured, not in memory.
// Compare every result with BenchmarkDiskFloor from the same run, since a commit cannot be
// faster than the disk.
//
// [Run] measures custom log stores and transports in the same way.
package bench
