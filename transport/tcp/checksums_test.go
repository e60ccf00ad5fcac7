package tcp

import (
	"errors"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/checksum"
	"github.com/forkbikash/keyval/transport/internal/peering"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

func TestDamageIsLoggedOnce(t *testing.T) { testbed.CheckDamageIsLoggedOnce(t, Open) }

func TestCheckOffers(t *testing.T) {
	for offered, want := range map[string]bool{"": false, "notices": false, "notices reports": false, offers + "x": false, offers: true, offers + " more": true} {
		if err := checkOffers(offered); (err == nil) != want {
			t.Errorf("%q: got %v, want it accepted: %t", offered, err, want)
		}
	}
}

func TestRefusesPeerWithoutOffers(t *testing.T) {
	to := answers(t, string(frame{kindAccepted, peering.Node{ID: "b"}, "notices reports"}.encode()))
	err := open(t, rafttransport.Config{ID: "a"}).TimeoutNow("b", raft.ServerAddress(to), new(raft.TimeoutNowRequest), new(raft.TimeoutNowResponse))
	if err == nil || !strings.Contains(err.Error(), "too old") {
		t.Errorf("got %v, want that the peer is too old", err)
	}
}

func TestTunnelRejectsDamage(t *testing.T) {
	accepted := make(tunnels, 1)
	a, b := open(t, rafttransport.Config{ID: "a"}), open(t, rafttransport.Config{ID: "b", Tunnels: accepted})
	relay := testbed.NewRelay(t, b.LocalAddr())
	near, _, err := a.Tunnel(t.Context(), relay.Addr)
	if err != nil {
		t.Fatal(err)
	}
	far := <-accepted
	defer near.Close()
	defer far.Close()
	for _, ends := range [][2]net.Conn{{near, far}, {far, near}} {
		relay.Flip(50, 1)
		_, _ = ends[0].Write(make([]byte, 100))
		if n, err := io.ReadFull(ends[1], make([]byte, 100)); n > 0 || !errors.Is(err, checksum.ErrDamaged) {
			t.Errorf("got %d bytes, %v, want %v", n, err, checksum.ErrDamaged)
		}
	}
}
