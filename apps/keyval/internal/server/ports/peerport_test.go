package ports

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"

	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
)

// keyval rejoin opens the peer port without an HTTP server, and so does a start that then fails.
func TestTunnelWithoutServerBlocksNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := slog.New(slog.DiscardHandler)
		s, err := Open(Config{PeerPort: true, RaftAddr: "127.0.0.1:2380", HTTPAddr: "127.0.0.1:2379", Peers: membership.New(log), Logger: log})
		if err != nil {
			t.Fatal(err)
		}
		peer, own := net.Pipe()
		s.peerPort.ServeTunnel(own, "node1", nil)
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := peer.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("got %v, want a closed tunnel", err)
		}
	})
}
