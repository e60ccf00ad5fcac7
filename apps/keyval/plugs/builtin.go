package plugs

import (
	"github.com/forkbikash/keyval/apps/keyval/internal/base/backend"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/memstore"
	"github.com/forkbikash/keyval/storage/pebblestore"
	"github.com/forkbikash/keyval/storage/walstore"
	"github.com/forkbikash/keyval/transport/grpctransport"
	"github.com/forkbikash/keyval/transport/tcp"
)

// A Table maps the names that -log-store and -transport accept to backends. It has two fields:
//
//	LogStores  map[string]logstore.Opener
//	Transports map[string]rafttransport.Opener
type Table = backend.Table

// A Choice is a Name in a [Table], and the Arg after the colon.
type Choice = backend.Choice

// InMemory names the log store of a node that writes nothing to disk.
const InMemory = backend.InMemory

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
