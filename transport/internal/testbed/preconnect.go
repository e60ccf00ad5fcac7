package testbed

import (
	"cmp"
	"crypto/tls"
	"errors"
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
	t.Run("forgotten", func(t *testing.T) {
		t.Parallel()
		checkForgotten(t, open)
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

// checkForgotten checks that an election does not wait for connections that a firewall has forgotten.
func checkForgotten(t *testing.T, open rafttransport.Opener) {
	a, relay := preconnected(t, open, "", follow)
	relay.Forget()
	var response raft.RequestPreVoteResponse
	err := a.(raft.WithPreVote).RequestPreVote("b", relay.Addr, &raft.RequestPreVoteRequest{Term: 2}, &response)
	if err != nil || !response.Granted {
		t.Fatalf("got %+v, %v, want a pre-vote", response, err)
	}
	if err := lead(t, a, relay.Addr); err != nil {
		t.Error(err)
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
	beat := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{Addr: []byte("a")}, Term: 1}
	entry := &raft.AppendEntriesRequest{Term: 1, Entries: []*raft.Log{{Index: 1}}}
	if err := errors.Join(
		VoteOf("b", a, b),
		a.AppendEntries("b", b, beat, new(raft.AppendEntriesResponse)),
		a.AppendEntries("b", b, entry, new(raft.AppendEntriesResponse)),
	); err != nil {
		return err
	}
	var p raft.AppendPipeline
	var err error
	Until(t, "a pipeline", func() bool {
		p, err = a.AppendEntriesPipeline("b", b)
		return !errors.Is(err, raft.ErrPipelineReplicationNotSupported)
	})
	if err != nil {
		return err
	}
	f, err := p.AppendEntries(entry, new(raft.AppendEntriesResponse))
	if err == nil {
		err = f.Error()
	}
	return cmp.Or(err, p.Close())
}
