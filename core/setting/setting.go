// Package setting declares the cluster's settings. The log's format, the state machine, the HTTP API and
// the command line derive what they know about a setting from here.
package setting

import (
	"math"
	"slices"
)

// A Setting is a number that is the same on all members of a cluster.
type Setting struct {
	// Name is the name of its field in commandpb.Settings and in JSON. The suffix _bytes marks a size, and
	// _seconds a duration.
	Name string
	// Version is the first format version that has the setting.
	Version uint32
	// Default applies until the setting is changed to a value in [Min, Max].
	Default, Min, Max uint64
	// Founding, unless 0, is the value that the program gives a new cluster instead of Default.
	Founding uint64
	// OtherDefault names the clusters that start with another value, if any.
	OtherDefault string
	// Usage describes the setting in the command line's help, where {max} stands for Max.
	Usage string
}

// All returns the settings, with related ones next to each other.
func All() []Setting { return slices.Clone(all) }

// Named returns the setting with the given name, or the zero value.
func Named(name string) Setting {
	if i := slices.IndexFunc(all, func(s Setting) bool { return s.Name == name }); i >= 0 {
		return all[i]
	}
	return Setting{}
}

// The numbers of a released setting are permanent: members of two releases would otherwise diverge.
var all = []Setting{
	{
		Name: "quota_bytes", Version: 1, Default: 4 << 30, Max: math.MaxUint64, OtherDefault: "less if the first node has little memory",
		Usage: "limit on the total size of keys, values and leases; at the limit, writes that add data are refused; 0 for no limit",
	},
	{
		Name: "reserve_percent", Version: 9, Default: 0, Max: 50, OtherDefault: "20 under Kubernetes",
		Usage: "the last part of quota_bytes, in which a prefix can take only half of what is free, so that one program cannot fill the cluster; at most {max}",
	},
	{
		Name: "max_key_bytes", Version: 1, Default: 4 << 10, Min: 1, Max: 1<<16 - 1,
		Usage: "size of the largest key; at most {max}",
	},
	{
		Name: "max_value_bytes", Version: 1, Default: 1 << 20, Max: 32 << 20,
		Usage: "size of the largest value; at most {max}",
	},
	{
		Name: "max_operations", Version: 1, Default: 128, Min: 1, Max: 1 << 20,
		Usage: "maximum number of entries in each list of a transaction: compare, success and failure",
	},
	{
		Name: "history_revisions", Version: 1, Default: 100_000, Min: 1, Max: 1 << 40,
		Usage: "number of revisions in the recent history, which can be read and watched",
	},
	{
		Name: "history_bytes", Version: 1, Default: 64 << 20, Max: 1 << 50,
		Usage: "limit on the size of the replaced and deleted values in the recent history",
	},
	{
		Name: "journal_bytes", Version: 8, Default: 32 << 20, Max: 1 << 30, // a revert or a purge scans the whole journal
		Usage: "size of the journal, which keeps older changes for keyval history and revert; at most {max}; 0 turns it off",
	},
	{
		Name: "hide_compacted", Version: 10, Default: 0, Max: 1, Founding: 1,
		Usage: "1 lets only root read or revert to the versions from before a compaction by an etcd client",
	},
	{
		Name: "max_requests_per_second", Version: 3, Default: 0, Max: 1 << 30,
		Usage: "request rate of each client, which is a user, or an address if authentication is disabled; 0 for no limit",
	},
	{
		Name: "max_requests_at_once", Version: 3, Default: 0, Max: 1 << 30,
		Usage: "requests that each client can have in flight and, separately, its open watches; 0 for no limit",
	},
	{
		Name: "idempotency_requests", Version: 1, Default: 100_000, Max: 1 << 30,
		Usage: "number of writes with an Idempotency-Key that are remembered, so that a retry is not applied twice",
	},
	{
		Name: "idempotency_bytes", Version: 1, Default: 16 << 20, Max: 1 << 50,
		Usage: "limit on the size of the responses that are remembered for retries",
	},
	{
		Name: "max_sessions", Version: 1, Default: 10_000, Min: 1, Max: 1 << 20,
		Usage: "maximum number of sessions, with which clients retry writes safely; beyond it, sessions are evicted",
	},
	{
		Name: "remove_silent_after_seconds", Version: 4, Default: 0, Max: 1 << 30,
		Usage: "how long a member may be unreachable before the leader removes it; 0 for never",
	},
}
