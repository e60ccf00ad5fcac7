// Package footprint estimates the memory that a restore needs, for the leader's check and for nodes that
// find a restore in their log.
package footprint

import "fmt"

// ForRestore returns the memory that a node needs to apply a restore. It holds its old state, the
// uploaded file and the expanded backup at once. A fifth of the result is for allocation overhead,
// garbage and requests.
func ForRestore(state, upload, expanded uint64) uint64 {
	const most = 1 << 60 // a client can name any size
	return (min(state, most) + min(upload, most) + min(expanded, most)) / 4 * 5
}

// Format formats a size in mebibytes, rounded up.
func Format(bytes uint64) string {
	const mebibyte = 1 << 20
	return fmt.Sprintf("%d MiB", (bytes+mebibyte-1)/mebibyte)
}
