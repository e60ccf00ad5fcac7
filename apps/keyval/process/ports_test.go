package process_test

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"testing"
)

// host is the loopback address of this run's nodes. Where all of 127.0.0.0/8 is
// loopback, as on Linux, each run takes one of its own, so that another that goes
// on at the same time cannot take the port of a node that is down.
var host = sync.OnceValue(func() string {
	own := fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
	l, err := net.Listen("tcp", net.JoinHostPort(own, "0"))
	if err != nil {
		return "localhost"
	}
	_ = l.Close() // it was opened only to see that it can be
	return own
})

// Ports are taken from below those that systems give to outgoing connections
// (32768 and up on Linux, 49152 elsewhere): a killed node's port must still be
// free when it comes back.
const (
	firstPort     = 15000
	firstWildcard = 32000 // of ports on every interface, which would keep others from theirs
	endOfPorts    = 32768
)

var ports struct {
	sync.Mutex
	given map[int]bool
}

// freeAddr returns an unused loopback address that no other test of this process was given.
func freeAddr(t *testing.T) string {
	t.Helper()
	return freeOn(t, host(), firstPort, firstWildcard)
}

// freeEverywhere is freeAddr whose port is free on every interface, and so the
// same port for a node that listens on all of them.
func freeEverywhere(t *testing.T) (addr, wildcard string) {
	t.Helper()
	_, port, err := net.SplitHostPort(freeOn(t, "", firstWildcard, endOfPorts))
	if err != nil {
		t.Fatal(err)
	}
	return net.JoinHostPort(host(), port), net.JoinHostPort("0.0.0.0", port)
}

// remoteAddr returns an address at which the test itself listens, and which is not a
// loopback address. It is empty where this machine has no other.
func remoteAddr(t *testing.T) string {
	t.Helper()
	all, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, addr := range all {
		ip, _, err := net.ParseCIDR(addr.String())
		if err != nil || !ip.IsGlobalUnicast() {
			continue
		}
		if l, err := net.Listen("tcp", net.JoinHostPort(ip.String(), "0")); err == nil {
			t.Cleanup(func() { _ = l.Close() }) // nothing is sent to it
			return l.Addr().String()
		}
	}
	return ""
}

func freeOn(t *testing.T, host string, first, end int) string {
	t.Helper()
	ports.Lock()
	defer ports.Unlock()
	if ports.given == nil {
		ports.given = make(map[int]bool)
	}
	for range 1000 {
		port := first + rand.IntN(end-first)
		if ports.given[port] {
			continue
		}
		addr := net.JoinHostPort(host, strconv.Itoa(port))
		l, err := net.Listen("tcp", addr)
		if err != nil {
			continue
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		ports.given[port] = true
		return addr
	}
	t.Fatal("there is no free port")
	return ""
}
