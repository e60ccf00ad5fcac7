package grpctransport

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

// A name may resolve to another node for a while, for example after both have changed their addresses.
// The intended node is reached as soon as the name resolves to it.
func TestNameResolvesToAnotherNode(t *testing.T) {
	var leadsTo atomic.Value
	name := relay(t, func() string { return string(leadsTo.Load().(raft.ServerAddress)) })
	a, b, c := open(t, rafttransport.Config{ID: "a"}), open(t, rafttransport.Config{ID: "b"}), open(t, rafttransport.Config{ID: "c"})
	testbed.Serve(t, b, testbed.GrantVotes)
	testbed.Serve(t, c, testbed.GrantVotes)
	leadsTo.Store(b.LocalAddr())
	expectError(t, "is node b, not c", testbed.VoteOf("c", a, name))
	leadsTo.Store(c.LocalAddr())
	if err := testbed.VoteOf("c", a, name); err != nil {
		t.Error(err)
	}
}

// relay forwards each connection to the address's current target. It must be created before the
// transports that it connects, because its cleanup waits until they are closed.
func relay(t *testing.T, leadsTo func() string) raft.ServerAddress {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(func() {
		_ = l.Close()
		running.Wait()
	})
	pass := func(from, to net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	running.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", leadsTo())
			if err != nil {
				_ = in.Close()
				continue
			}
			running.Go(func() { pass(in, out) })
			running.Go(func() { pass(out, in) })
		}
	})
	return raft.ServerAddress(l.Addr().String())
}
