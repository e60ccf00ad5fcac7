//go:build long

package cli

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/plugs"
)

// unread returns an output on which every write blocks until the test ends.
func unread(t *testing.T) io.Writer {
	r, w := io.Pipe()
	t.Cleanup(func() { _ = r.Close() })
	return w
}

func TestNodeServesAndStopsWithUnreadOutputs(t *testing.T) {
	t.Parallel()
	addr, out := freeAddr(t), unread(t)
	args := []string{"keyval", "-inmem", "-id", "node0", "-haddr", addr, "-raddr", freeAddr(t), "-log-level", "debug", "-audit-log", "stderr"}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	code := make(chan int, 1)
	go func() { code <- runProgram(ctx, plugs.Builtin(), args, out, out) }()
	web := http.Client{Timeout: 10 * time.Second}
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		resp, err := web.Post("http://"+addr+"/key", "application/json", strings.NewReader(`{"a":"b"}`))
		if err == nil {
			_ = resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				break
			}
		}
		if time.Now().After(end) {
			t.Fatalf("no write succeeded: got %v and error %v", resp, err)
		}
	}
	stop()
	if got := <-code; got != 0 {
		t.Errorf("got exit code %d, want 0", got)
	}
}

func TestFailedNodeExitsWithUnreadOutputs(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	out := unread(t)
	if got := runProgram(t.Context(), plugs.Builtin(), []string{"keyval", "-inmem", "-haddr", taken.Addr().String(), "-raddr", freeAddr(t)}, out, out); got != 1 {
		t.Errorf("got exit code %d, want 1", got)
	}
}
