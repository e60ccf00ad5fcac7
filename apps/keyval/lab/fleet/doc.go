// Package fleet builds programs and runs clusters of their processes on free loopback ports.
// It is for tests and benchmarks that need real node processes or their resource usage.
//
// [StartCluster] starts keyval. For other addresses, etcd's flags or etcd itself, put each [Node]
// in a [Cluster], and configure and start that. [Start] runs any program.
package fleet
