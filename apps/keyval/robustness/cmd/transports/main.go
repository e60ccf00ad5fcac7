// Command transports checks hashicorp/raft's transports and keyval's against every rule,
// and writes a scorecard. See -h.
package main

import (
	"cmp"
	"errors"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/certify"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
	"github.com/forkbikash/keyval/transport/grpctransport"
	"github.com/forkbikash/keyval/transport/tcp"
)

func main() {
	certify.Main(
		certify.Transport{Name: "raft.NetworkTransport", Module: "github.com/hashicorp/raft", Open: openNetwork},
		certify.Transport{Name: "raft.InmemTransport", Module: "github.com/hashicorp/raft", Open: new(inmem).open, Bind: names()},
		certify.Transport{Name: "keyval tcp", Open: tcp.Open},
		certify.Transport{Name: "keyval grpc", Open: grpctransport.Open},
		certify.Transport{Name: "keyval memtransport", Open: patient(new(memtransport.Network).Open), Bind: names()},
	)
}

// errNoTLS is how the adapters of raft's transports, which have no TLS setting, reject one.
var errNoTLS = errors.New("this transport does not encrypt")

// openNetwork opens raft's TCP transport as its documentation shows, but with a shorter
// timeout. The usual one is 10s, plus 10s for every 256 KiB of a snapshot, and a call that
// times out should do so before a rule's time limit. The largest entry must still fit into it on a
// busy machine.
func openNetwork(c rafttransport.Config) (rafttransport.Transport, error) {
	const connections, timeout = 3, 5 * time.Second
	if c.TLS != nil {
		return nil, errNoTLS
	}
	advertise, err := net.ResolveTCPAddr("tcp", cmp.Or(c.Advertise, c.Bind))
	if err != nil {
		return nil, err
	}
	return raft.NewTCPTransportWithLogger(c.Bind, advertise, connections, timeout, hclog.NewNullLogger())
}

// patient raises memtransport's default timeout, which passes by chance on a busy machine.
func patient(open rafttransport.Opener) rafttransport.Opener {
	return func(c rafttransport.Config) (rafttransport.Transport, error) {
		c.Arg = "timeout=3s"
		return open(c)
	}
}

// inmem connects raft's in-memory transports to each other.
type inmem struct {
	mu  sync.Mutex
	all map[raft.ServerAddress]*raft.InmemTransport
}

func (n *inmem) open(c rafttransport.Config) (rafttransport.Transport, error) {
	if c.TLS != nil {
		return nil, errNoTLS
	}
	addr, t := raft.NewInmemTransport(raft.ServerAddress(cmp.Or(c.Advertise, c.Bind)))
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.all == nil {
		n.all = make(map[raft.ServerAddress]*raft.InmemTransport)
	}
	n.all[addr] = t
	for other, peer := range n.all {
		t.Connect(other, peer)
		peer.Connect(addr, t)
	}
	return t, nil
}

// names returns a generator of addresses that are not of the form HOST:PORT.
func names() func() string {
	var n atomic.Int64
	return func() string { return "node" + strconv.FormatInt(n.Add(1), 10) }
}
