package testbed

import (
	"cmp"
	"crypto/tls"
	"errors"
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
	Serve(t, b, func(rpc raft.RPC) {
		if _, appends := rpc.Command.(*raft.AppendEntriesRequest); appends {
			rpc.Respond(new(raft.AppendEntriesResponse), nil)
			return
		}
		GrantVotes(rpc)
	})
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
