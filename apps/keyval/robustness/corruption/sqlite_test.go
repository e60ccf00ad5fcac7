//go:build long && !race

package corruption

import (
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/sqlitestore"
)

// more are log stores that take a minute to build, too long for the quick tests. The race detector
// finds nothing more here.
var more = map[string]logstore.Opener{"sqlite": sqlitestore.Open}
