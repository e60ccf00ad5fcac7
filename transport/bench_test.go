package transport_test

import (
	"testing"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/transporttest"
	"github.com/forkbikash/keyval/transport/grpctransport"
	"github.com/forkbikash/keyval/transport/tcp"
)

// BenchmarkTransports compares the transports with tcp at its defaults.
func BenchmarkTransports(b *testing.B) {
	long := func(c rafttransport.Config) (rafttransport.Transport, error) {
		c.Arg = "inflight=64"
		return tcp.Open(c)
	}
	transporttest.BenchCompare(b,
		transporttest.Contestant{Name: "tcp", Open: tcp.Open},
		transporttest.Contestant{Name: "tcp-inflight=64", Open: long},
		transporttest.Contestant{Name: "grpc", Open: grpctransport.Open})
}
