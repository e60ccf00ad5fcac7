package guard

import (
	"testing"

	"github.com/forkbikash/keyval/rafttransport/transporttest"
	"github.com/forkbikash/keyval/transport/tcp"
)

// BenchmarkGuard measures the guard's overhead on top of a transport.
func BenchmarkGuard(b *testing.B) {
	transporttest.BenchCompare(b,
		transporttest.Contestant{Name: "tcp", Open: tcp.Open},
		transporttest.Contestant{Name: "guarded", Open: guardedOpener(tcp.Open)})
}
