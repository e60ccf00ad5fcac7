// Command custom-transport is keyval with all its flags and commands, plus one more
// transport: Unix sockets, registered as "unix".
package main

import (
	"github.com/forkbikash/keyval/apps/keyval/app"

	"github.com/forkbikash/keyval/examples/custom-transport/unixsock"
)

func main() {
	plugs := app.Builtin()
	plugs.Transports["unix"] = unixsock.Open
	app.Main(plugs)
}
