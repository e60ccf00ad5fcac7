package grpctransport

import (
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/grpctransport/raftpb"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

func expectError(t *testing.T, want string, err error) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error with %q", err, want)
	}
}

// TestUntrustedPeersAreRefused also checks that a valid peer keeps working meanwhile.
func TestUntrustedPeersAreRefused(t *testing.T) {
	const settings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
	certified := testbed.NewAuthority(t).Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	for _, tt := range []struct {
		name, send string
		encrypted  bool
		want       string
	}{
		{"silent", "", false, "did not introduce itself in time (received 0 bytes)"},
		{"slow", "PRI * H", false, "did not introduce itself in time (received 7 bytes)"},
		{"without settings", http2.ClientPreface + settings[:5], false, "did not introduce itself in time (received 29 bytes)"},
		{"another first frame", http2.ClientPreface + "\x00\x00\x08\x06\x00\x00\x00\x00\x0012345678", false, "its first frame is not SETTINGS"},
		{"a frame of 16 MiB", http2.ClientPreface + "\xff\xff\xff\x04\x00\x00\x00\x00\x00", false, "in time"},
		{"HTTP/1", "GET / HTTP/1.1\r\n\r\n", false, "speaks HTTP"},
		{"TLS", "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", false, "speaks TLS, but this node uses plain text"},
		{"the tcp transport", "\xc1keyval\x02", false, "does not speak keyval's protocol"},
		{"plain text", http2.ClientPreface + settings, true, "speaks plain text, but this node uses TLS"},
		{"silent before TLS", "", true, "did not set up TLS in time"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var book testbed.LogBuffer
			c := rafttransport.Config{ID: "n", ClusterID: "c", Logger: book.Logger()}
			if strings.Contains(tt.want, "in time") {
				c.Arg = "timeout=300ms"
			}
			if tt.encrypted {
				c.TLS = certified
			}
			n := open(t, c)
			testbed.Serve(t, n, testbed.GrantVotes)
			untrusted := testbed.Dial(t, n)
			if _, err := io.WriteString(untrusted, tt.send); err != nil {
				t.Fatal(err)
			}
			peer := open(t, rafttransport.Config{ID: "peer", ClusterID: "c", TLS: c.TLS})
			// On a busy machine, the short timeout may hit the valid peer too.
			testbed.Until(t, "a vote for a good peer beside it", func() bool { return testbed.Vote(peer, n.LocalAddr()) == nil })
			_, _ = io.Copy(io.Discard, untrusted) // the node disconnects: EOF, or a reset
			book.Wait(t, "level=WARN", "refused a connection", "peer="+untrusted.LocalAddr().String(), tt.want)
		})
	}
}

// Any gRPC client can make calls without a node's identity.
func TestRejectsCallsWithoutIdentity(t *testing.T) {
	var book testbed.LogBuffer
	n := open(t, rafttransport.Config{ID: "n", Logger: book.Logger()})
	testbed.Serve(t, n, func(rpc raft.RPC) { t.Errorf("raft got %T", rpc.Command) })
	conn, err := grpc.NewClient("passthrough:///"+string(n.LocalAddr()), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	_, err = raftpb.NewRaftServiceClient(conn).RequestVote(t.Context(), new(raftpb.RequestVoteRequest))
	expectError(t, "does not introduce itself as a node", err)
	book.Wait(t, "refused a connection", "does not introduce itself as a node")
}

// TestStallingPeersAreEvicted opens more silent connections than the limit. The oldest are closed, and
// a valid peer gets through before any deadline has passed.
func TestStallingPeersAreEvicted(t *testing.T) {
	var book testbed.LogBuffer
	n := open(t, rafttransport.Config{ID: "n", Logger: book.Logger()})
	testbed.Serve(t, n, testbed.GrantVotes)
	first := testbed.Dial(t, n)
	for range maxWaiting + 10 {
		testbed.Dial(t, n)
	}
	_, _ = io.Copy(io.Discard, first)
	book.Wait(t, "refused a connection", "was evicted")
	peer := open(t, rafttransport.Config{ID: "peer"})
	if err := testbed.Vote(peer, n.LocalAddr()); err != nil {
		t.Errorf("a good peer beside them: %v", err)
	}
}

// TestCertificates covers mutual TLS. The code that refuses a peer is shared with tcp.
func TestCertificates(t *testing.T) {
	const here, elsewhere = "127.0.0.1", "127.0.0.9"
	soon, past := time.Now().Add(time.Hour), time.Now().Add(-time.Hour)
	ca, otherCA := testbed.NewAuthority(t), testbed.NewAuthority(t)
	for _, tt := range []struct {
		name             string
		dialer, acceptor rafttransport.Config
		want             string // in the dialer's error
	}{
		{"expired", rafttransport.Config{TLS: ca.Mutual(t, here, past)}, rafttransport.Config{TLS: ca.Mutual(t, here, soon)}, ""}, // the dialer may not learn why
		{"another CA", rafttransport.Config{TLS: ca.Mutual(t, here, soon)}, rafttransport.Config{TLS: otherCA.Mutual(t, here, soon)}, "certificate signed by unknown authority"},
		{"another host", rafttransport.Config{TLS: ca.Mutual(t, here, soon)}, rafttransport.Config{TLS: ca.Mutual(t, elsewhere, soon)}, "127.0.0.9, not 127.0.0.1"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var book testbed.LogBuffer
			tt.acceptor.Logger = book.Logger()
			a, b := open(t, tt.dialer), open(t, tt.acceptor)
			testbed.Serve(t, b, testbed.GrantVotes)
			expectError(t, tt.want, testbed.Vote(a, b.LocalAddr()))
			book.Wait(t, "refused a connection", "set up")
		})
	}
}

// TestStalledSnapshot uses a peer that stalls only the snapshot, which would block raft's main loop.
func TestStalledSnapshot(t *testing.T) {
	var book testbed.LogBuffer
	a, b := open(t, rafttransport.Config{ID: "a"}), open(t, rafttransport.Config{ID: "b", Arg: "timeout=100ms", Logger: book.Logger()})
	read := make(chan error, 1)
	testbed.Serve(t, b, func(rpc raft.RPC) {
		_, err := io.Copy(io.Discard, rpc.Reader)
		select {
		case read <- err:
		default: // this is a retry
		}
	})
	data, stuck := io.Pipe()
	var sender sync.WaitGroup
	done := make(chan struct{})
	sender.Go(func() {
		for { // it fails, on a busy machine possibly before it arrives
			_ = a.InstallSnapshot("b", b.LocalAddr(), &raft.InstallSnapshotRequest{Size: 1 << 20}, new(raft.InstallSnapshotResponse), data)
			select {
			case <-done:
				return
			case <-time.After(time.Millisecond):
			}
		}
	})
	if err := <-read; err == nil {
		t.Error("it reads as if the snapshot ended there")
	}
	book.Wait(t, "stopped in the middle of a snapshot")
	close(done)
	_ = stuck.Close()
	sender.Wait()
}
