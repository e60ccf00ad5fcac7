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
		return new(net.Dialer).DialContext(ctx, "tcp", address)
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

// sendCommit sends a commit index from a to b. With index 0, that is a heartbeat.
func sendCommit(a *network, b rafttransport.Transport, index uint64) error {
	args := &raft.AppendEntriesRequest{Addr: []byte("a"), Term: 1, LeaderCommitIndex: index}
	return a.AppendEntries("b", b.LocalAddr(), args, new(raft.AppendEntriesResponse))
}

func acknowledge(rpc raft.RPC) { rpc.Respond(new(raft.AppendEntriesResponse), nil) }

// awaitIdle waits until a has count unused connections to b.
func awaitIdle(t *testing.T, a *network, b rafttransport.Transport, count int) {
	t.Helper()
	testbed.Until(t, "the new connections join the pool", func() bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		p := a.pool(peer{"b", b.LocalAddr()})
		return len(p.idle)+len(p.reserved) == count
	})
}

func TestHeartbeatDoesNotWaitForHandshake(t *testing.T) {
	a, dials := openGated(t)
	b := open(t, rafttransport.Config{ID: "b"})
	announced := async(t, func() error { return sendCommit(a, b, 1) })
	close(<-dials)
	commit := <-b.Consumer() // occupies the only connection
	testbed.Serve(t, b, acknowledge)

	answered := async(t, func() error { return sendCommit(a, b, 0) })
	gate := <-dials
	acknowledge(commit)
	announced()
	answered()

	close(gate)
	awaitIdle(t, a, b, 2)
}

func TestHeartbeatsKeepTheirConnection(t *testing.T) {
	a, dials := openGated(t)
	b := open(t, rafttransport.Config{ID: "b"})
	testbed.Serve(t, b, acknowledge)
	answered := async(t, func() error { return sendCommit(a, b, 0) })
	close(<-dials)
	answered()

	announced := async(t, func() error { return sendCommit(a, b, 1) })
	testbed.Until(t, "the other request dials", func() bool { return len(dials) > 0 })
	if err := sendCommit(a, b, 0); err != nil {
		t.Errorf("during the handshake: %v", err)
	}
	close(<-dials)
	announced()
}

func TestElectionLeavesConnectionForHeartbeats(t *testing.T) {
	for name, campaign := range map[string]func(*network, raft.ServerAddress) error{
		"pre-vote": func(n *network, to raft.ServerAddress) error {
			return n.RequestPreVote("b", to, &raft.RequestPreVoteRequest{Term: 1}, new(raft.RequestPreVoteResponse))
		},
		"transfer": func(n *network, to raft.ServerAddress) error {
			return n.RequestVote("b", to, &raft.RequestVoteRequest{Term: 1, LeadershipTransfer: true}, new(raft.RequestVoteResponse))
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, dials := openGated(t)
			b := open(t, rafttransport.Config{ID: "b"})
			voted := async(t, func() error { return campaign(a, b.LocalAddr()) })
			testbed.Until(t, "the candidate dials twice at once", func() bool { return len(dials) == 2 })
			close(<-dials)
			close(<-dials)
			testbed.GrantVotes(<-b.Consumer())
			voted()
			awaitIdle(t, a, b, 2)

			announced := async(t, func() error { return sendCommit(a, b, 1) })
			commit := <-b.Consumer() // occupies one connection
			testbed.Serve(t, b, acknowledge)
			if err := sendCommit(a, b, 0); err != nil || len(dials) > 0 {
				t.Errorf("a heartbeat returned %v after %d dials, want nil after none", err, len(dials))
			}
			acknowledge(commit)
			announced()
		})
	}
}

func TestRequestsDoNotWaitForNewEncryption(t *testing.T) {
	conf := testbed.NewAuthority(t).Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	a, dials := openGated(t)
	b := open(t, rafttransport.Config{ID: "b"})
	testbed.Serve(t, b, acknowledge)
	request := func() error { return sendCommit(a, b, 1) }
	answered := async(t, request)
	close(<-dials)
	answered()

	both := rafttransport.Encryption{TLS: conf, AcceptPlain: true}
	if err := b.SetEncryption(both); err != nil {
		t.Fatal(err)
	}
	switched := async(t, func() error { return a.SetEncryption(both) })
	testbed.Until(t, "a replacement is dialed", func() bool { return len(dials) > 0 })
	if err := request(); err != nil {
		t.Errorf("during the handshake: %v", err)
	}
	close(<-dials)
	switched()

	if err := b.SetEncryption(rafttransport.Encryption{TLS: conf}); err != nil {
		t.Fatal(err)
	}
	if err := request(); err != nil {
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

func TestHeartbeatSkipsClosedConnections(t *testing.T) {
	a, addr := open(t, rafttransport.Config{ID: "a"}), testbed.FreeAddr(t)
	for range 2 {
		b := open(t, rafttransport.Config{ID: "b", Bind: addr})
		b.SetHeartbeatHandler(acknowledge)
		if err := sendCommit(a, b, 0); err != nil {
			t.Fatal(err)
		}
		a.dialSpares([]peer{{"b", b.LocalAddr()}})
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
