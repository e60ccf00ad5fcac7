// Command keyval-sqlite is keyval with all its flags and commands, plus one more log
// store: sqlitestore, registered as "sqlite".
package main

import (
	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/storage/sqlitestore"
)

func main() {
	plugs := app.Builtin()
	plugs.LogStores["sqlite"] = sqlitestore.Open
	app.Main(plugs)
}
