package tcp

import (
	"errors"
	"io"
	"net"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/checksum"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

func TestDamageIsLoggedOnce(t *testing.T) { testbed.CheckDamageIsLoggedOnce(t, Open) }

func TestDamagedOfferDoesNotDisableChecksums(t *testing.T) {
	for _, older := range []string{"", offerNotices, olderOffers} {
		if offered, err := offersChecksums(older); offered || err != nil {
			t.Errorf("%q: got %t, %v, want false, nil", older, offered, err)
		}
	}
	for bit := range 8 * len(olderOffers+" "+offerChecksums) {
		offers := []byte(olderOffers + " " + offerChecksums)
		offers[bit/8] ^= 1 << (bit % 8)
		if offered, err := offersChecksums(string(offers)); !offered && err == nil {
			t.Errorf("%q disables checksums", offers)
		}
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

func TestTunnelsWithOlderRelease(t *testing.T) {
	accepted := make(tunnels, 1)
	ours := open(t, rafttransport.Config{ID: "ours", Tunnels: accepted})
	wantPlain := func(from, to net.Conn) {
		t.Helper()
		defer to.Close()
		_, _ = io.WriteString(from, "hello")
		from.Close()
		if got, err := io.ReadAll(to); err != nil || string(got) != "hello" {
			t.Errorf("got %q, %v, want hello", got, err)
		}
	}

	theirs := testbed.Dial(t, ours)
	if _, err := queryHTTPAddr(theirs, older, wantTunnel); !errors.Is(err, errTunnel) {
		t.Fatalf("got %v, want a tunnel", err)
	}
	wantPlain(theirs, <-accepted)

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			if hello, _ := readFrame(c); hello.want == wantTunnel {
				_, _ = c.Write(frame{kindTunnel, older, ""}.encode())
				accepted.ServeTunnel(c, hello.from.ID, nil)
				return
			}
			_, _ = c.Write(frame{kindHere, older, someHTTP}.encode())
			c.Close()
		}
	}()
	near, _, err := ours.Tunnel(t.Context(), raft.ServerAddress(l.Addr().String()))
	if err != nil || near == nil {
		t.Fatalf("got %v, %v, want a tunnel", near, err)
	}
	wantPlain(near, <-accepted)
}
