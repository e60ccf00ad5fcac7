// Command failover measures what a client of etcd and of keyval notices when the leader crashes or
// freezes, and during a rolling restart. One scenario adds 100 ms to each sync, and needs strace.
//
// Both stores start with the same flags of etcd, and take turns. One client of etcd, which knows all
// members, starts 200 writes per second, whether or not earlier ones have ended. It retries only what
// etcd's library retries by itself. The gap of a fault is the longest time without an acknowledged
// write. A turn fails if an acknowledged write is missing at its end, or a write was applied twice.
//
// Each turn prints one line in Go's benchmark format: the median and the longest gap, and the failed
// calls per fault, in all and without those that were sent to a killed member. The details of each
// fault go to standard error.
package main
