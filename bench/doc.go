// Package bench measures how long a write takes to commit, by log store, cluster size and network.
// In this directory, run:
//
//	go test -bench .
//
// It takes under three minutes and ends with a table. With -short it measures a third of the table,
// and a pattern such as -bench Commit/store=wal/nodes=5 selects a part. [Run] puts your own log
// store or transport into the same table.
//
// The clusters run in this process, and talk over real TCP connections with a delay. Their data is
// written to TMPDIR, which should be on the disk to be measured, not in memory.
//
// The build tag long adds BenchmarkBackup, which make bench-backup runs, and BenchmarkLogFloor, which
// compares the log store wal with the fastest store possible.
package bench
