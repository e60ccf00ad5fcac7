package main

import (
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/bench"

	"github.com/forkbikash/keyval/examples/custom-backend/filelog"
)

func BenchmarkCommit(b *testing.B) {
	plugs := app.Plugs{LogStores: app.Builtin().LogStores}
	plugs.LogStores["mine"] = filelog.Open
	bench.Run(b, plugs)
}

func BenchmarkSteady(b *testing.B) {
	plugs := app.Plugs{LogStores: app.Builtin().LogStores}
	plugs.LogStores["mine"] = filelog.Open
	bench.RunSteady(b, plugs)
}
