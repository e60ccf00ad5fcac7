package plugs

import (
	"reflect"
	"runtime"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/memstore"
	"github.com/forkbikash/keyval/storage/pebblestore"
	"github.com/forkbikash/keyval/storage/walstore"
	"github.com/forkbikash/keyval/transport/grpctransport"
	"github.com/forkbikash/keyval/transport/tcp"
)

// Builtin returns the backends that come with keyval. The caller may add to them.
func Builtin() Table {
	return Table{
		LogStores: map[string]logstore.Opener{
			"bolt":   boltstore.Open,
			"wal":    walstore.Open,
			"pebble": pebblestore.Open,
			InMemory: memstore.Open,
		},
		Transports: map[string]rafttransport.Opener{
			"tcp":  tcp.Open,
			"tls":  tcp.OpenTLS,
			"grpc": grpctransport.Open,
		},
	}
}

// IsBuiltin reports whether a log store in t is a built-in one, which keyval's tests check against
// every rule.
func (t Table) IsBuiltin(logStore string) bool {
	opener := func(p Table) uintptr { return reflect.ValueOf(p.LogStores[logStore]).Pointer() }
	return t.LogStores[logStore] != nil && opener(t) == opener(Builtin())
}

// DefaultLogStore returns the log store of a new data directory if -log-store names none. It is
// "wal", or "bolt" on Windows, in a table without "wal", and in a table that overrides only "bolt".
func (t Table) DefaultLogStore() string { return t.defaultLogStore(runtime.GOOS) }

func (t Table) defaultLogStore(goos string) string {
	switch {
	case goos == "windows": // raft-wal syncs directories, which Windows refuses
		return "bolt"
	case t.LogStores["wal"] == nil:
		return "bolt"
	case t.LogStores["bolt"] != nil && !t.IsBuiltin("bolt") && t.IsBuiltin("wal"):
		// Programs override "bolt" to replace the default, for example with a store that encrypts.
		return "bolt"
	}
	return "wal"
}
