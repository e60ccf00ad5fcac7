package tcp

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/peering"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

func TestLocalAddrIsTheConfiguredAddress(t *testing.T) {
	bind := testbed.FreeAddr(t)
	_, port, _ := strings.Cut(bind, ":")
	n := open(t, rafttransport.Config{ID: "a", Bind: bind, Advertise: "some-host.example:" + port})
	if got, want := string(n.LocalAddr()), "some-host.example:"+port; got != want {
		t.Errorf("LocalAddr: got %s, want %s", got, want)
	}
	byName := open(t, rafttransport.Config{ID: "b", Bind: "localhost:" + freePort(t)})
	if got := string(byName.LocalAddr()); !strings.HasPrefix(got, "localhost:") {
		t.Errorf("LocalAddr: got %s, want the name and not its IP address", got)
	}
	testbed.Serve(t, byName, testbed.GrantVotes)
	if err := testbed.Vote(n, byName.LocalAddr()); err != nil {
		t.Errorf("a peer known by name: %v", err)
	}
}

func freePort(t *testing.T) string {
	t.Helper()
	_, port, _ := strings.Cut(testbed.FreeAddr(t), ":")
	return port
}

func TestOpenFailsOnPortInUse(t *testing.T) {
	first := open(t, rafttransport.Config{ID: "a"})
	bind := string(first.LocalAddr())
	_, err := Open(rafttransport.Config{ID: "b", Bind: bind})
	if err == nil {
		t.Fatal("two transports listen at one address")
	}
	for _, part := range []string{bind, "address already in use"} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("error %q does not say %q", err, part)
		}
	}
}

func TestOpenRejectsInvalidConfig(t *testing.T) {
	tests := []struct {
		name string
		c    rafttransport.Config
		want string
	}{
		{"unknown option", rafttransport.Config{Arg: "x=1"}, `unknown option "x"`},
		{"node id too long", rafttransport.Config{ID: strings.Repeat("n", peering.MaxIDLen+1)}, "the node id has 513 bytes, the limit is 512"},
		{"cluster id not text", rafttransport.Config{ClusterID: "a\nb"}, `the cluster id "a\nb" is not printable text`},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			tt.c.Bind = testbed.FreeAddr(t)
			if _, err := Open(tt.c); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want an error with %q", err, tt.want)
			}
		})
	}
}

func TestOptions(t *testing.T) {
	tests := []struct {
		arg     string
		want    settings
		wantErr string
	}{
		{arg: "", want: settings{3, 10 * time.Second, 0, 1 << 30}},
		{arg: "pool=7", want: settings{7, 10 * time.Second, 0, 1 << 30}},
		{arg: "timeout=250ms,inflight=1", want: settings{3, 250 * time.Millisecond, 1, 1 << 30}},
		{arg: "inflight=130,pool=1,timeout=1m", want: settings{1, time.Minute, 130, 1 << 30}},
		{arg: "message=64MiB", want: settings{3, 10 * time.Second, 0, 64 << 20}},
		{arg: "message=2GiB", want: settings{3, 10 * time.Second, 0, 2 << 30}},
		{arg: "message=1.5Gi", want: settings{3, 10 * time.Second, 0, 3 << 29}},
		{arg: "message=100000000", want: settings{3, 10 * time.Second, 0, 1e8}},
		{arg: "message=1MiB", wantErr: `option message: "1MiB" is not a size in that range; want pool=N`},
		{arg: "message=2147483647GiB", wantErr: "is not a size in that range"},
		{arg: "message=100MB", wantErr: "is not a size in that range"},
		{arg: "pol=7", wantErr: `unknown option "pol": want pool=N`},
		{arg: "pool=7,", wantErr: `unknown option ""`},
		{arg: "pool=7,pool=8", wantErr: `option "pool" is given twice`},
		{arg: "pool=0", wantErr: "option pool: 0 is not between 1 and 256"},
		{arg: "pool=many", wantErr: `option pool: "many" is not a number`},
		{arg: "inflight", wantErr: `option inflight: "" is not a number`},
		{arg: "inflight=-1", wantErr: "option inflight: -1 is not between"},
		{arg: "timeout=0", wantErr: `option timeout: "0" is not positive`},
		{arg: "timeout=10", wantErr: "option timeout: time: missing unit"},
	}
	for _, tt := range tests {
		t.Run(tt.arg, func(t *testing.T) {
			got, err := parse(tt.arg)
			if tt.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), tt.wantErr) {
					t.Errorf("error: got %v, want one with %q", err, tt.wantErr)
				}
				return
			}
			if err != nil || got != tt.want {
				t.Errorf("got %+v, %v, want %+v", got, err, tt.want)
			}
		})
	}
}

// A pooled connection to b is not reused for c at the same address.
func TestPeerUnderAnotherID(t *testing.T) {
	var logA, logB testbed.LogBuffer
	a := open(t, rafttransport.Config{ID: "a", Logger: logA.Logger()})
	b := open(t, rafttransport.Config{ID: "b", Logger: logB.Logger()})
	testbed.Serve(t, b, testbed.GrantVotes)
	want := fmt.Sprintf("%s is node b, not c", b.LocalAddr())
	for range 3 {
		if err := testbed.VoteOf("b", a, b.LocalAddr()); err != nil {
			t.Fatal(err)
		}
		if err := testbed.VoteOf("c", a, b.LocalAddr()); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	logA.Wait(t, "level=WARN", "cannot talk to a peer", "peer="+string(b.LocalAddr()), "is node b, not c")
	logB.Wait(t, "level=WARN", "refused a connection", "node=a", "wants node c, but this is node b")
	if lines := logA.Matching("cannot talk to a peer"); len(lines) != 1 {
		t.Errorf("three tries made %d lines: %q", len(lines), lines)
	}
}

// A node detects that another spelling of its own address leads to itself.
func TestAliasOfThisNode(t *testing.T) {
	var book testbed.LogBuffer
	n := open(t, rafttransport.Config{ID: "n", Bind: "localhost:0", Advertise: testbed.FreeAddr(t), Logger: book.Logger()})
	testbed.Serve(t, n, func(rpc raft.RPC) { t.Errorf("the node sent itself %T", rpc.Command) })
	_, port, err := net.SplitHostPort(n.layer.listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	alias := "localhost:" + port
	for want, says := range map[string]string{
		"x": alias + " is node n, not x: the address leads to this node itself",
		"":  alias + " is node n: the address leads to this node itself",
		"n": alias + " is node n: the address leads to this node itself",
	} {
		if err := testbed.VoteOf(raft.ServerID(want), n, raft.ServerAddress(alias)); err == nil || !strings.HasPrefix(err.Error(), says) {
			t.Errorf("looking for %q: got %v, want %s", want, err, says)
		}
	}
	book.Wait(t, "level=WARN", "refused a connection", "claims to be node n, which is this node's id")
}

// A program that sets no IDs in its transports still works.
func TestNoIDsToCompare(t *testing.T) {
	for _, tt := range []struct{ dialer, wanted, acceptor string }{
		{"a", "b", ""}, {"a", "", "b"}, {"", "b", "b"}, {"", "", ""}, {"", "", "b"}, {"", "b", ""},
	} {
		t.Run(fmt.Sprintf("%q wants %q and finds %q", tt.dialer, tt.wanted, tt.acceptor), func(t *testing.T) {
			a, b := open(t, rafttransport.Config{ID: tt.dialer}), open(t, rafttransport.Config{ID: tt.acceptor})
			testbed.Serve(t, b, testbed.GrantVotes)
			if err := testbed.VoteOf(raft.ServerID(tt.wanted), a, b.LocalAddr()); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestRejectsInvalidPeerID(t *testing.T) {
	a := open(t, rafttransport.Config{ID: "a"})
	for id, want := range map[string]string{
		"x\x00y":                                `the node id "x\x00y" is not printable text`,
		strings.Repeat("x", peering.MaxIDLen+1): "the node id has 513 bytes, the limit is 512",
	} {
		if err := testbed.VoteOf(raft.ServerID(id), a, a.LocalAddr()); err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// TestCloseUnblocksEverything covers two cases that the kit's rules do not: an incoming connection
// without a handshake, and a dial that is not answered.
func TestCloseUnblocksEverything(t *testing.T) {
	for _, closeFirst := range []string{"the caller", "the called"} {
		t.Run(closeFirst, func(t *testing.T) {
			noLeak(t)
			a, b := open(t, rafttransport.Config{ID: "a"}), open(t, rafttransport.Config{ID: "b"})
			silent, err := net.Listen("tcp", "127.0.0.1:0") // never accepts
			if err != nil {
				t.Fatal(err)
			}
			defer silent.Close()
			testbed.Dial(t, b)

			var calls sync.WaitGroup
			calls.Go(func() { // never answered: there is no consumer
				if err := testbed.Vote(a, b.LocalAddr()); err == nil {
					t.Error("a vote came from a closed transport")
				}
			})
			calls.Go(func() {
				if err := testbed.Vote(a, raft.ServerAddress(silent.Addr().String())); err == nil {
					t.Error("a vote came from a silent peer")
				}
			})
			testbed.Until(t, "two connections to b, one not introduced", func() bool {
				b.layer.mu.Lock()
				defer b.layer.mu.Unlock()
				return b.layer.inbound == 2 && len(b.layer.waiting) == 1
			})

			order := []*network{a, b}
			if closeFirst == "the called" {
				order = []*network{b, a}
			}
			for _, n := range order {
				if err := n.Close(); err != nil {
					t.Errorf("Close: %v", err)
				}
			}
			calls.Wait()
			checkClosed(t, a, b.LocalAddr())
			checkClosed(t, b, a.LocalAddr())
		})
	}
}

// noLeak checks that the test leaves no goroutine behind. It runs after the cleanups that are
// registered later.
func noLeak(t *testing.T) {
	t.Helper()
	before := goleak.IgnoreCurrent()
	t.Cleanup(func() { goleak.VerifyNone(t, before) })
}

func checkClosed(t *testing.T, n *network, peer raft.ServerAddress) {
	t.Helper()
	if err := n.Close(); err != nil {
		t.Errorf("second Close: %v", err)
	}
	n.layer.mu.Lock()
	if len(n.layer.conns) != 0 || n.layer.inbound != 0 {
		t.Errorf("%d connections are left, %d of them inbound", len(n.layer.conns), n.layer.inbound)
	}
	n.layer.mu.Unlock()
	if err := testbed.Vote(n, peer); !errors.Is(err, raft.ErrTransportShutdown) {
		t.Errorf("a request after Close: got %v, want %v", err, raft.ErrTransportShutdown)
	}
	if _, err := n.AppendEntriesPipeline("peer", peer); !errors.Is(err, raft.ErrTransportShutdown) {
		t.Errorf("a pipeline after Close: got %v, want %v", err, raft.ErrTransportShutdown)
	}
}

func TestCloseCutsPooledConnections(t *testing.T) {
	noLeak(t)
	var book testbed.LogBuffer
	a := open(t, rafttransport.Config{ID: "a", Logger: book.Logger()})
	b := open(t, rafttransport.Config{ID: "b", Logger: book.Logger()})
	testbed.Serve(t, b, testbed.GrantVotes)
	if err := testbed.Vote(a, b.LocalAddr()); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(a.Close(), b.Close()); err != nil {
		t.Fatal(err)
	}
	for _, n := range []*network{a, b} {
		if len(n.layer.conns) != 0 {
			t.Errorf("%s has %d connections left", n.LocalAddr(), len(n.layer.conns))
		}
	}
	if lines := append(book.Matching("level=ERROR"), book.Matching("level=WARN")...); len(lines) != 0 {
		t.Errorf("an orderly Close complains: %q", lines)
	}
}
