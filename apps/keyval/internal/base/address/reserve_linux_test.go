package address

import (
	"context"
	"net"
	"os/exec"
	"sync"
	"testing"
)

// A child process has copies of all sockets from its fork until its exec.
func TestReserveWhileProcessesStart(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	var starting sync.WaitGroup
	defer starting.Wait()
	defer cancel()
	starting.Go(func() {
		for ctx.Err() == nil {
			_ = exec.CommandContext(ctx, "true").Run() // it is killed at the end
		}
	})
	for range 500 {
		port, r, err := Reserve(ctx, "127.0.0.1")
		if err != nil {
			t.Fatal(err)
		}
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:"+port)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = l.Close(), r.Close()
	}
}
