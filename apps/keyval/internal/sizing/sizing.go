// Package sizing finds the limits of this process, and relates a cluster's quota to a node's memory.
package sizing

import "github.com/forkbikash/keyval/storage/bytesize"

// Fits reports whether a state that fills the quota fits in memory once. A fifth of the memory goes to
// allocation overhead, garbage and requests. A zero quota is unlimited by the operator's choice, and
// zero memory is unknown; both fit.
func Fits(quota, memory uint64) bool { return memory == 0 || quota <= memory/5*4 }

// Remedy says what to do about a quota that does not fit. It suggests a quarter of the memory, which
// also covers the history, and the second state of a node that installs a snapshot or a backup.
func Remedy(memory uint64) string {
	const mebibyte = 1 << 20
	quota := max(1, memory/4/mebibyte) * mebibyte
	return "lower it with keyval settings quota_bytes=" + bytesize.Exact(int64(quota)) + ", or add memory"
}
