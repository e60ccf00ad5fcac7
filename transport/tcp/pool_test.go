package tcp

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

// openGated opens a transport whose every dial sends a channel to dials, and waits until that is closed.
func openGated(t *testing.T) (n *network, dials chan chan struct{}) {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	dials = make(chan chan struct{}, 16)
	opened, err := OpenOn(rafttransport.Config{ID: "a"}, l, func(ctx context.Context, address string) (net.Conn, error) {
		gate := make(chan struct{})
		dials <- gate
		select {
		case <-gate:
		case <-ctx.Done():
		}
		return dialTCP(ctx, address)
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = opened.Close() })
	return opened.(*network), dials
}

// async runs f in a goroutine. The result waits for f, which must succeed.
func async(t *testing.T, f func() error) (wait func()) {
	done := make(chan error, 1)
	go func() { done <- f() }()
	return func() {
		t.Helper()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
}

func TestHeartbeatDoesNotWaitForHandshake(t *testing.T) {
	a, dials := openGated(t)
	b := open(t, rafttransport.Config{ID: "b"})
	voted := async(t, func() error { return testbed.VoteOf("b", a, b.LocalAddr()) })
	close(<-dials)
	vote := <-b.Consumer() // occupies the only connection
	testbed.Serve(t, b, func(rpc raft.RPC) { rpc.Respond(new(raft.AppendEntriesResponse), nil) })

	answered := async(t, func() error {
		beat := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{Addr: []byte("a")}, Term: 1}
		return a.AppendEntries("b", b.LocalAddr(), beat, new(raft.AppendEntriesResponse))
	})
	gate := <-dials
	testbed.GrantVotes(vote)
	voted()
	answered()

	close(gate)
	testbed.Until(t, "the new connection joins the pool", func() bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		return len(a.idle[peer{"b", b.LocalAddr()}]) == 2
	})
}

func TestRequestsDoNotWaitForNewEncryption(t *testing.T) {
	conf := testbed.NewAuthority(t).Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	a, dials := openGated(t)
	b := open(t, rafttransport.Config{ID: "b"})
	testbed.Serve(t, b, testbed.GrantVotes)
	vote := func() error { return testbed.VoteOf("b", a, b.LocalAddr()) }
	voted := async(t, vote)
	close(<-dials)
	voted()

	both := rafttransport.Encryption{TLS: conf, AcceptPlain: true}
	if err := b.SetEncryption(both); err != nil {
		t.Fatal(err)
	}
	switched := async(t, func() error { return a.SetEncryption(both) })
	testbed.Until(t, "a replacement is dialed", func() bool { return len(dials) > 0 })
	if err := vote(); err != nil {
		t.Errorf("during the handshake: %v", err)
	}
	close(<-dials)
	switched()

	if err := b.SetEncryption(rafttransport.Encryption{TLS: conf}); err != nil {
		t.Fatal(err)
	}
	if err := vote(); err != nil {
		t.Errorf("after the switch: %v", err)
	}
}

func TestVoteReachesRestartedPeer(t *testing.T) {
	a, addr := open(t, rafttransport.Config{ID: "a"}), testbed.FreeAddr(t)
	for range 2 {
		b := open(t, rafttransport.Config{ID: "b", Bind: addr})
		testbed.Serve(t, b, testbed.GrantVotes)
		if err := testbed.VoteOf("b", a, b.LocalAddr()); err != nil {
			t.Fatal(err)
		}
		a.dialSpares([]peer{{"b", b.LocalAddr()}})
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
