// Command custom-backend is keyval with all its flags and commands, plus one more log
// store: filelog, registered as "mine".
package main

import (
	"github.com/forkbikash/keyval/apps/keyval/app"

	"github.com/forkbikash/keyval/examples/custom-backend/filelog"
)

func main() {
	plugs := app.Builtin()
	plugs.LogStores["mine"] = filelog.Open
	app.Main(plugs)
}
