package testbed

import (
	"cmp"
	"crypto/tls"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
)

// CheckPreconnect checks a [rafttransport.Preconnector] that keeps so many connections to a member.
func CheckPreconnect(t *testing.T, open rafttransport.Opener, conns int64) {
	certified := NewAuthority(t).Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	for name, conf := range map[string]*tls.Config{"plain": nil, "TLS": certified} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkPreconnect(t, open, conf, conns)
		})
	}
	checkForgotten(t, open)
	t.Run("slow disk", func(t *testing.T) {
		t.Parallel()
		checkSlowDisk(t, open)
	})
	t.Run("moved", func(t *testing.T) {
		t.Parallel()
		checkMoved(t, open)
	})
	t.Run("paused", func(t *testing.T) {
		t.Parallel()
		checkPaused(t, open, conns)
	})
}

// preconnected returns a transport that has led a peer through a relay, and keeps connections to it.
func preconnected(t *testing.T, open rafttransport.Opener, arg string, handle func(raft.RPC)) (rafttransport.Transport, *Relay) {
	t.Helper()
	a, b := Open(t, open, rafttransport.Config{ID: "a", Arg: arg}), Open(t, open, rafttransport.Config{ID: "b"})
	Serve(t, b, handle)
	relay := NewRelay(t, b.LocalAddr())
	a.(rafttransport.Preconnector).Preconnect([]raft.Server{{ID: "a"}, {ID: "b", Address: relay.Addr}})
	Until(t, "the peer follows", func() bool { return lead(t, a, relay.Addr) == nil })
	return a, relay
}

// noTimeout leaves it to the transport to notice a dead connection.
const noTimeout = "timeout=1h"

// returns waits for the result of call, and fails the test if there is none.
func returns(t *testing.T, call func() error) error {
	t.Helper()
	result := make(chan error, 1)
	go func() { result <- call() }()
	Until(t, "the call returns", func() bool { return len(result) > 0 })
	return <-result
}

// checkForgotten checks that no request waits for a connection that a firewall has forgotten.
func checkForgotten(t *testing.T, open rafttransport.Opener) {
	type transport = rafttransport.Transport
	for name, call := range map[string]func(transport, raft.ServerAddress, raft.AppendPipeline) error{
		"pre-vote": func(a transport, b raft.ServerAddress, _ raft.AppendPipeline) error {
			return a.(raft.WithPreVote).RequestPreVote("b", b, &raft.RequestPreVoteRequest{Term: 2}, new(raft.RequestPreVoteResponse))
		},
		"vote": func(a transport, b raft.ServerAddress, _ raft.AppendPipeline) error { return VoteOf("b", a, b) },
		"transfer": func(a transport, b raft.ServerAddress, _ raft.AppendPipeline) error {
			return a.TimeoutNow("b", b, new(raft.TimeoutNowRequest), new(raft.TimeoutNowResponse))
		},
		"heartbeat": func(a transport, b raft.ServerAddress, _ raft.AppendPipeline) error {
			return a.AppendEntries("b", b, heartbeatRequest(), new(raft.AppendEntriesResponse))
		},
		"entry": func(a transport, b raft.ServerAddress, _ raft.AppendPipeline) error {
			return a.AppendEntries("b", b, entryRequest(), new(raft.AppendEntriesResponse))
		},
		"pipeline": func(_ transport, _ raft.ServerAddress, p raft.AppendPipeline) error {
			_ = sendEntry(p) // Raft repeats it
			return nil
		},
		"snapshot": func(a transport, b raft.ServerAddress, _ raft.AppendPipeline) error {
			_ = a.InstallSnapshot("b", b, &raft.InstallSnapshotRequest{Size: 1}, new(raft.InstallSnapshotResponse), strings.NewReader("x")) // Raft repeats it
			return nil
		},
	} {
		t.Run("forgotten "+name, func(t *testing.T) {
			t.Parallel()
			a, relay := preconnected(t, open, noTimeout, follow)
			p, err := openPipeline(t, a, relay.Addr)
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close() //nolint:errcheck // it never fails
			// This only saves time: a standby connection that is forgotten during its handshake takes seconds to fail.
			time.Sleep(100 * time.Millisecond)
			relay.Forget()
			if err := returns(t, func() error { return call(a, relay.Addr, p) }); err != nil {
				t.Fatal(err)
			}
			if err := lead(t, a, relay.Addr); err != nil {
				t.Error(err)
			}
		})
	}
}

// checkSlowDisk checks that a vote is not asked for again while it is being saved.
func checkSlowDisk(t *testing.T, open rafttransport.Opener) {
	const term = 77
	var asked atomic.Int32
	a, relay := preconnected(t, open, noTimeout, func(rpc raft.RPC) {
		if r, ok := rpc.Command.(*raft.RequestVoteRequest); ok && r.Term == term {
			asked.Add(1)
			time.Sleep(time.Second)
		}
		follow(rpc)
	})
	Until(t, "a vote that was asked for once", func() bool { // on a busy machine, a connection may seem dead
		asked.Store(0)
		return a.RequestVote("b", relay.Addr, &raft.RequestVoteRequest{Term: term}, new(raft.RequestVoteResponse)) == nil && asked.Load() == 1
	})
}

// checkMoved checks that a request does not wait at an address that its member has left.
func checkMoved(t *testing.T, open rafttransport.Opener) {
	var gone, waits atomic.Bool
	a, relay := preconnected(t, open, noTimeout, func(rpc raft.RPC) {
		if waits.Store(gone.Load()); !gone.Load() {
			follow(rpc)
		}
	})
	gone.Store(true)
	result := make(chan error, 1)
	go func() { result <- VoteOf("b", a, relay.Addr) }()
	Until(t, "the request waits", waits.Load)
	a.(rafttransport.Preconnector).Preconnect([]raft.Server{{ID: "a"}, {ID: "b", Address: NewRelay(t, relay.Addr).Addr}})
	if returns(t, func() error { return <-result }) == nil {
		t.Error("the member has voted at its old address")
	}
}

// checkPaused checks that a timeout does not cost all connections while no new ones can be opened.
func checkPaused(t *testing.T, open rafttransport.Opener, conns int64) {
	var paused atomic.Bool
	a, relay := preconnected(t, open, "timeout=1s", func(rpc raft.RPC) {
		if !paused.Load() {
			follow(rpc)
		}
	})
	Until(t, "the connections are open", func() bool { return relay.Open.Load() >= conns })
	relay.Blocked.Store(true)
	paused.Store(true)
	if VoteOf("b", a, relay.Addr) == nil {
		t.Fatal("the paused peer has voted")
	}
	paused.Store(false)
	Until(t, "the resumed peer votes", func() bool { return VoteOf("b", a, relay.Addr) == nil })
}

// follow grants every request of a candidate or a leader.
func follow(rpc raft.RPC) {
	switch rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		rpc.Respond(new(raft.AppendEntriesResponse), nil)
	case *raft.RequestPreVoteRequest:
		rpc.Respond(&raft.RequestPreVoteResponse{Granted: true}, nil)
	case *raft.TimeoutNowRequest:
		rpc.Respond(new(raft.TimeoutNowResponse), nil)
	default:
		GrantVotes(rpc)
	}
}

func checkPreconnect(t *testing.T, open rafttransport.Opener, conf *tls.Config, conns int64) {
	a := Open(t, open, rafttransport.Config{ID: "a", TLS: conf}).(rafttransport.Preconnector)
	b := Open(t, open, rafttransport.Config{ID: "b", TLS: conf})
	relay := NewRelay(t, b.LocalAddr())
	members := []raft.Server{{ID: "a", Address: a.LocalAddr()}, {ID: "b", Address: relay.Addr}}
	await := func(what string, want int64) {
		t.Helper()
		Until(t, what, func() bool {
			a.Preconnect(members)
			return relay.Open.Load() == want
		})
	}
	await("connections before any request", conns)

	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	await("the peer has stopped", 0)
	b = Open(t, open, rafttransport.Config{ID: "b", Bind: string(b.LocalAddr()), TLS: conf})
	Serve(t, b, follow)
	await("connections to the restarted peer", conns)

	relay.Blocked.Store(true)
	if err := lead(t, a, relay.Addr); err != nil {
		t.Errorf("while new connections hang: %v", err)
	}

	members = members[:1]
	await("the connections to a removed member are closed", 0)
}

// lead makes the calls of a candidate that wins.
func lead(t *testing.T, a rafttransport.Transport, b raft.ServerAddress) error {
	t.Helper()
	if err := errors.Join(
		VoteOf("b", a, b),
		a.AppendEntries("b", b, heartbeatRequest(), new(raft.AppendEntriesResponse)),
		a.AppendEntries("b", b, entryRequest(), new(raft.AppendEntriesResponse)),
	); err != nil {
		return err
	}
	p, err := openPipeline(t, a, b)
	if err != nil {
		return err
	}
	return cmp.Or(sendEntry(p), p.Close())
}

func heartbeatRequest() *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{Addr: []byte("a"), Term: 1}
}

func entryRequest() *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{Term: 1, Entries: []*raft.Log{{Index: 1}}}
}

func openPipeline(t *testing.T, a rafttransport.Transport, b raft.ServerAddress) (p raft.AppendPipeline, err error) {
	t.Helper()
	Until(t, "a pipeline", func() bool {
		p, err = a.AppendEntriesPipeline("b", b)
		return !errors.Is(err, raft.ErrPipelineReplicationNotSupported)
	})
	return p, err
}

func sendEntry(p raft.AppendPipeline) error {
	f, err := p.AppendEntries(entryRequest(), new(raft.AppendEntriesResponse))
	if err != nil {
		return err
	}
	return f.Error()
}
