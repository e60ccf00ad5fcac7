package tcp_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/testbed"
	"github.com/forkbikash/keyval/transport/tcp"
)

func openShared(c rafttransport.Config) (rafttransport.Transport, error) {
	m, err := listen(c.Bind)
	if err != nil {
		return nil, err
	}
	return tcp.OpenOn(c, m, dialRaft)
}

func TestRulesOnSharedPort(t *testing.T) {
	t.Parallel()
	tcp.CheckRules(t, "", openShared)
}

func TestClusterOnSharedPortWithTLS(t *testing.T) {
	t.Parallel()
	certified := testbed.NewAuthority(t).Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	var wires []rafttransport.Transport
	var servers []raft.Server
	for i := range 3 {
		id := fmt.Sprint("node", i)
		wire := testbed.Open(t, openShared, rafttransport.Config{ID: id, TLS: certified})
		wires, servers = append(wires, wire), append(servers, raft.Server{ID: raft.ServerID(id), Address: wire.LocalAddr()})
	}
	var members []*raft.Raft
	var states []*testbed.Register
	for i, wire := range wires {
		c := raft.DefaultConfig()
		c.LocalID, c.Logger = servers[i].ID, hclog.NewNullLogger()
		c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = 300*time.Millisecond, 300*time.Millisecond, 300*time.Millisecond
		store, state := raft.NewInmemStore(), new(testbed.Register)
		r, err := raft.NewRaft(c, state, store, store, raft.NewInmemSnapshotStore(), wire)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = r.Shutdown().Error() }) // never fails
		members, states = append(members, r), append(states, state)
	}
	if err := members[0].BootstrapCluster(raft.Configuration{Servers: servers}).Error(); err != nil {
		t.Fatal(err)
	}
	testbed.Until(t, "a commit", func() bool {
		return slices.ContainsFunc(members, func(r *raft.Raft) bool { return r.Apply([]byte("entry"), 0).Error() == nil })
	})
	for i, s := range servers {
		testbed.Until(t, "the entry on each member", func() bool { return slices.Contains(states[i].All(), "entry") })
		if got, err := ping(s.Address); got != "pong" || err != nil {
			t.Errorf("the other protocol on %s: got %q, %v, want pong", s.ID, got, err)
		}
	}
	if err := testbed.Vote(testbed.Open(t, openShared, rafttransport.Config{ID: "plain"}), servers[0].Address); err == nil {
		t.Error("a peer without TLS got a response")
	}
}

func TestOpenOnClosesListenerWhenItFails(t *testing.T) {
	for _, c := range []rafttransport.Config{{Arg: "fast"}, {Bind: ":12000"}} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := tcp.OpenOn(c, l, nil); err == nil {
			t.Fatalf("%+v: got no error", c)
		}
		if err := l.Close(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("%+v: the listener was still open", c)
		}
	}
}

// The Dial of a raft.StreamLayer has no context.
func TestCloseDoesNotWaitForDial(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	dialing, release := make(chan struct{}), make(chan struct{})
	late, peer := net.Pipe()
	wire, err := tcp.OpenOn(rafttransport.Config{}, l, func(context.Context, string) (net.Conn, error) {
		close(dialing)
		<-release
		return late, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	closed := make(chan error)
	go func() {
		<-dialing
		closed <- wire.Close()
	}()
	if err := testbed.Vote(wire, "peer"); !errors.Is(err, raft.ErrTransportShutdown) {
		t.Errorf("got %v, want %v", err, raft.ErrTransportShutdown)
	}
	if err := <-closed; err != nil {
		t.Error(err)
	}
	close(release)
	if _, err := peer.Read(make([]byte, 1)); err == nil {
		t.Error("the late connection is in use")
	}
}
