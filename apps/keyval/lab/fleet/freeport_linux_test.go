package fleet

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"syscall"
	"testing"
)

// listen listens on a loopback address that no other test uses.
func listen(t *testing.T) *net.TCPListener {
	t.Helper()
	l, err := net.Listen("tcp", fmt.Sprintf("127.%d.%d.%d:0", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l.(*net.TCPListener)
}

func TestCheckReportsAddressInUse(t *testing.T) {
	if err := CheckAddr(listen(t).Addr().String()); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("got %v, want %v", err, syscall.EADDRINUSE)
	}
}

func TestReleaseFreesInheritedSocket(t *testing.T) {
	l := listen(t)
	inherited, err := l.File() // like the copy in a child process
	if err != nil {
		t.Fatal(err)
	}
	defer inherited.Close() //nolint:errcheck // only a copy
	if err := release(l); err != nil {
		t.Fatal(err)
	}
	if err := CheckAddr(l.Addr().String()); err != nil {
		t.Errorf("after release: %v", err)
	}
}
