package harness

import (
	"sync"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// held has the addresses of running tests. Their nodes may be down, so a free port proves nothing.
var held sync.Map

// Addr returns a free address at 127.0.0.1, which no other test gets until this one has ended.
func Addr(t testing.TB) string {
	t.Helper()
	for first := ""; ; {
		addrs, err := fleet.FreeAddrs(1)
		must(t, err)
		addr := addrs[0]
		if _, taken := held.LoadOrStore(addr, true); !taken {
			t.Cleanup(func() { held.Delete(addr) })
			return addr
		}
		switch first {
		case "":
			first = addr
		case addr:
			t.Fatal("the running tests hold all addresses: lower -parallel")
		}
	}
}
