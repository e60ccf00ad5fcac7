// Package sizing finds the limits of this process, keeps its garbage within them, and relates a cluster's
// quota to a node's memory.
package sizing

import "github.com/forkbikash/keyval/storage/bytesize"

// The two rules of docs/production.md. Each is a multiple of the quota, plus a base for the history, the
// journal, requests and the program itself. TestMemoryRules in apps/keyval/robustness/program checks them.
const (
	operationFactor, operationBase = 2, 384 << 20
	restoreFactor, restoreBase     = 5, 512 << 20
)

// ForRestore returns the memory with which a full node can also replace its state with one that has
// nothing in common with it. It is the size to recommend.
func ForRestore(quota uint64) uint64 { return restoreFactor*quota + restoreBase }

// Fits reports whether memory may suffice for normal operation. It leaves out that rule's base, of which
// a node with small values needs little. A zero quota is unlimited by the operator's choice, and zero
// memory is unknown; both fit.
func Fits(quota, memory uint64) bool { return memory == 0 || quota <= memory/operationFactor }

// Quota returns the largest quota that [ForRestore] allows, in whole mebibytes. If the memory is too small
// for that rule, it returns a tenth of the memory.
func Quota(memory uint64) uint64 {
	const mebibyte = 1 << 20
	return max(1, (memory-min(restoreBase, memory/2))/restoreFactor/mebibyte) * mebibyte
}

// Remedy says what to do about a quota that does not fit. It suggests [Quota], and says how much a restore
// needs if that is more than the memory.
func Remedy(memory uint64) string {
	quota := Quota(memory)
	remedy := "lower it with keyval settings quota_bytes=" + bytesize.Exact(int64(quota)) + ", or add memory"
	if needed := ForRestore(quota); needed > memory {
		remedy += "; even with that quota, a restore may need " + bytesize.Exact(int64(needed))
	}
	return remedy
}
