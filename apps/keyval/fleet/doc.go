// Package fleet runs clusters of processes on free loopback ports. It is for benchmarks, which
// need real node processes and their resource usage. It can also run programs other than
// keyval.
package fleet
