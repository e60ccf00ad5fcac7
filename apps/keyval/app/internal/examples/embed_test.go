package examples

import (
	"context"
	"errors"
	"strings"
	"testing"
)

func TestShopKeepsItsData(t *testing.T) {
	t.Parallel()
	dir, httpAddr, raftAddr := t.TempDir(), freeAddr(t), freeAddr(t)
	for range 2 {
		if err := runShop(t.Context(), dir, httpAddr, raftAddr); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := withNode(ctx, []string{"-haddr=" + httpAddr, "-raddr=" + raftAddr, "-log-level=error", dir}, func(ctx context.Context) error {
		cancel() // the node must still serve
		<-ctx.Done()
		if got := get(t, connect(t, httpAddr, nil), "stock/teapot"); got != "12" {
			t.Errorf("got %q, want 12", got)
		}
		return errSoldOut
	})
	if !errors.Is(err, errSoldOut) {
		t.Errorf("got %v, want the error of work", err)
	}
}

func TestShopDoesNotUseAnotherNodeAtItsAddress(t *testing.T) {
	t.Parallel()
	addr, other := newNode(t)
	err := runShop(t.Context(), t.TempDir(), addr, freeAddr(t))
	if err == nil || !strings.Contains(err.Error(), "exited with code 1") {
		t.Errorf("got %v, want exit code 1", err)
	}
	if got := get(t, other, "stock/teapot"); got != "" {
		t.Errorf("the other node has %q, want no key", got)
	}
}
