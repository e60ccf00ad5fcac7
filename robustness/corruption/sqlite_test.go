//go:build !race

package corruption

import (
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/sqlitestore"
)

// more are log stores that take a minute to build with the race detector, which finds nothing more
// here.
var more = map[string]logstore.Opener{"sqlite": sqlitestore.Open}
