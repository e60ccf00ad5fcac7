package plugs

import (
	"reflect"

	"github.com/forkbikash/keyval/storage"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/memstore"
	"github.com/forkbikash/keyval/storage/pebblestore"
	"github.com/forkbikash/keyval/storage/walstore"
	"github.com/forkbikash/keyval/transport"
	"github.com/forkbikash/keyval/transport/grpctransport"
	"github.com/forkbikash/keyval/transport/tcp"
)

// Builtin returns the backends that come with keyval. The caller may add to them.
func Builtin() Table {
	return Table{
		LogStores: map[string]storage.Opener{
			"bolt":   boltstore.Open,
			"wal":    walstore.Open,
			"pebble": pebblestore.Open,
			InMemory: memstore.Open,
		},
		Transports: map[string]transport.Opener{
			"tcp":  tcp.Open,
			"tls":  tcp.OpenTLS,
			"grpc": grpctransport.Open,
		},
	}
}

// ComesAlong reports whether a log store in p is a built-in one, which keyval's tests check against
// every rule.
func (p Table) ComesAlong(logStore string) bool {
	opener := func(p Table) uintptr { return reflect.ValueOf(p.LogStores[logStore]).Pointer() }
	return p.LogStores[logStore] != nil && opener(p) == opener(Builtin())
}
