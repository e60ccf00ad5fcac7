//go:build long && unix

package program_test

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// By default, SIGPIPE ends a Go program that writes to such a pipe.
func TestNodeServesWithClosedOutput(t *testing.T) {
	t.Parallel()
	addrs := []string{freeAddr(t), freeAddr(t)}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), binary, "-inmem", "-id", "node0", "-haddr", addrs[0], "-raddr", addrs[1])
	cmd.Stdout, cmd.Stderr = w, w
	if err := errors.Join(r.Close(), cmd.Start(), w.Close()); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"ready", "-wait", "30s"}, {"put", "key", "value"}} {
		if r := run(t, append(args, "-endpoints", addrs[0])...); r.code != 0 {
			t.Errorf("keyval %s: got %+v, want exit code 0", args[0], r)
		}
	}
	if err := errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait()); err != nil {
		t.Errorf("the node ended with %v, want exit code 0", err)
	}
}
