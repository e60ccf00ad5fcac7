// Package bench measures how long a write takes to commit, by log store, cluster size and network.
// In this directory, run:
//
//	go test -bench .
//
// It takes about four minutes. BenchmarkCommit prints tables of latencies on a fresh store, the first
// within a minute. BenchmarkSteady measures the tail latency at a fixed rate, across snapshots and
// truncations, and ends with the store to take.
// Flags set its load:
//
//	go test -bench Steady -steady.rate=500 -steady.value=16KiB -steady.duration=20s
//
// With -short they measure a fifth, and a pattern such as -bench Commit/store=wal/nodes=5 selects a
// part. [Run] and [RunSteady] put your own log store or transport into the same tables.
//
// The clusters run in this process, and talk over real TCP connections with a delay. Their data is
// written to TMPDIR, which should be on the disk to be measured, not in memory.
//
// The build tag long adds BenchmarkBackup, which make bench-backup runs, and BenchmarkLogFloor, which
// compares the log store wal with the fastest store possible.
package bench
