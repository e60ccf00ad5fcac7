package program_test

import (
	"net"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// host is the address of all nodes.
const host = "127.0.0.1"

var freeAddr = harness.Addr

// freeEverywhere is like freeAddr, for a node that listens on all interfaces.
func freeEverywhere(t *testing.T) (addr, wildcard string) {
	t.Helper()
	addr = freeAddr(t)
	return addr, strings.Replace(addr, host, "0.0.0.0", 1)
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
