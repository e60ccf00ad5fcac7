// Package process injects faults into a cluster of real keyval processes from the outside,
// and verifies the clients' history with package check.
//
// [Run] starts the nodes and the clients of package workload, then injects overlapping
// faults chosen by a seed. Processes are killed, paused or restarted; links become slow, thin
// or lossy, or are cut in one or both directions; disks fail, fill up or lose power; files
// are damaged while a node is down; members are replaced; and logs are migrated to another
// store. Then all faults end, and the cluster must recover by itself.
//
// The program under test is unaware of all this. Its nodes communicate through a [Network]
// of proxies in this process, which needs no special support from the machine. Faults that
// need more are skipped if it is missing, and the result says why. If [Options] ask for it
// and the machine allows it, each node gets a network namespace instead, and the kernel
// cuts the links. The package runs on Linux, and all traffic stays on the loopback
// interface or within the namespaces.
//
// At the end, a backup is restored while each leader is killed, and readers must see all of
// it or none. Keys are then reverted and purged, also while leaders are killed. These steps
// come last because they would break the history that package check expects. A run that breaks
// a promise keeps its nodes' files. Its seed reproduces the faults, but not the timing of messages.
package process
