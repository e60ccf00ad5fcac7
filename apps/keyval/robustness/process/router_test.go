//go:build linux && long

package process

import (
	"net"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// A link that is cut in one direction still works in the other, and other links are unaffected.
func TestCutInOneDirection(t *testing.T) {
	r, err := newRouter(3)
	harness.Need(t, "network namespaces", err)
	defer r.close()
	var sockets []net.PacketConn
	for i, n := range r.nodes {
		if err := n.do(func() error {
			s, err := net.ListenPacket("udp4", r.host(i)+":12000")
			sockets = append(sockets, s)
			return err
		}); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = sockets[i].Close() }()
	}
	send := func(from, to int, what string) {
		t.Helper()
		if _, err := sockets[from].WriteTo([]byte(what), sockets[to].LocalAddr()); err != nil {
			t.Fatal(err)
		}
	}
	arrives := func(from, to int, what string) {
		t.Helper()
		send(from, to, what)
		b := make([]byte, 100)
		n, _, err := sockets[to].ReadFrom(b)
		if got := string(b[:n]); got != what || err != nil {
			t.Errorf("node %d got %q and error %v, want %q", to, got, err, what)
		}
	}
	cut := func(links ...[2]int) {
		t.Helper()
		if err := r.cut(links...); err != nil {
			t.Fatal(err)
		}
	}
	cut([2]int{0, 1}, [2]int{2, 1})
	cut()
	arrives(0, 1, "after it is mended")
	cut([2]int{0, 1})
	send(0, 1, "into the cut")
	arrives(1, 0, "back")
	arrives(0, 2, "aside")
	arrives(2, 1, "from aside") // and nothing before it
}
