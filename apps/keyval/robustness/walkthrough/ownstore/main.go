// Command ownstore is keyval with one more log store, for the tests of the manual.
package main

import (
	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/walstore"
)

func main() {
	p := app.Builtin()
	p.LogStores["mine"] = open
	app.Main(p)
}

// open is a logstore.Opener. Yours would open a store of your own.
func open(dir string, o logstore.Options) (logstore.Store, error) {
	o.Arg = "segment=1MiB"
	return walstore.Open(dir, o)
}
