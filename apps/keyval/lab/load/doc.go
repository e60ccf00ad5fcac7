// Package load generates load on a store and measures its throughput and latency.
//
// [Run] drives clients that each have one operation in flight at a time, either as fast as the
// store answers or at a fixed rate. At a fixed rate, latency is measured from the time at which an
// operation was due, so it includes time spent waiting behind a slow operation. This avoids
// coordinated omission.
//
// Clients implement [Conn]. This package provides keyval's, over plain HTTP and through the Go
// client; benchmarks of other stores supply their own.
package load
