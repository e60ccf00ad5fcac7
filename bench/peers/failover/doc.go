// Command failover measures what a client of etcd and of keyval notices when the leader crashes or
// freezes, and during a rolling restart.
//
// Both stores start with the same flags of etcd, and take turns. One client of etcd, which knows all
// members, starts 200 writes per second, whether or not earlier ones have ended. It retries only what
// etcd's library retries by itself. The gap of a fault is the longest time without an acknowledged
// write. A turn fails if an acknowledged write is missing at its end.
//
// Each turn prints one line in Go's benchmark format: the median and the longest gap, and the failed
// calls per fault. The details of each fault go to standard error.
package main
