package program_test

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"syscall"
	"testing"
)

// host is the loopback address of this run's nodes. Where all of 127.0.0.0/8 is loopback, as on Linux,
// each run picks its own, so that a concurrent run cannot take the port of a node that is down.
var host = sync.OnceValue(func() string {
	own := fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
	l, err := net.Listen("tcp", net.JoinHostPort(own, "0"))
	if err != nil {
		return "localhost"
	}
	_ = l.Close() // only a probe
	return own
})

// Ports come from below the ephemeral range (32768 and up on Linux, 49152 elsewhere), because a killed
// node's port must still be free when it restarts.
const (
	firstPort     = 15000
	firstWildcard = 32000 // ports on all interfaces, which would conflict with other runs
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

// freeEverywhere is like freeAddr, but its port is free on all interfaces, for a node that listens on
// all of them.
func freeEverywhere(t *testing.T) (addr, wildcard string) {
	t.Helper()
	_, port, err := net.SplitHostPort(freeOn(t, "", firstWildcard, endOfPorts))
	if err != nil {
		t.Fatal(err)
	}
	return net.JoinHostPort(host(), port), net.JoinHostPort("0.0.0.0", port)
}

// remoteAddr returns a non-loopback address on which the test itself listens. It is empty if this
// machine has no such address.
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

// isFree keeps a process that is being started from inheriting its probe.
func isFree(addr string) bool {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	l, err := net.Listen("tcp", addr)
	return err == nil && l.Close() == nil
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
		if !isFree(addr) {
			continue
		}
		ports.given[port] = true
		return addr
	}
	t.Fatal("there is no free port")
	return ""
}
