//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// The tests read what make package has built, and run as if from the repository's root.
func TestMain(m *testing.M) {
	if err := os.Chdir("../.."); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// A root is a directory in which programs run isolated from the rest of the system.
type root string

func needRoot(t *testing.T) {
	t.Helper()
	if os.Getuid() != 0 && os.Getenv("KEYVAL_TEST_NO_SKIP") == "" {
		t.Skip("only root can run programs in a root of their own: sudo make package-check")
	}
}

func (r root) path(name string) string { return filepath.Join(string(r), name) }

func (r root) read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(r.path(name))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// user runs programs in a root.
type user struct {
	root     root
	uid, gid uint32
	env      []string
}

func (u user) command(ctx context.Context, args ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, args[0], args[1:]...)
	c.Dir, c.Env = "/", append([]string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}, u.env...)
	c.SysProcAttr = &syscall.SysProcAttr{
		Chroot: string(u.root), Credential: &syscall.Credential{Uid: u.uid, Gid: u.gid}, Pdeathsig: syscall.SIGKILL,
	}
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
	return c
}

func (u user) run(t *testing.T, args ...string) string {
	t.Helper()
	out, err := u.command(t.Context(), args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// serves runs a node, checks that it stores data, and stops it as a service manager would.
func (u user) serves(t *testing.T, args ...string) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var said strings.Builder
	node := u.command(ctx, args...)
	node.Stdout, node.Stderr = &said, &said
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- node.Wait() }()
	for !u.answers(t.Context()) {
		select {
		case err := <-ended:
			t.Fatalf("it ended with %v:\n%s", err, &said)
		case <-time.After(50 * time.Millisecond):
		}
	}
	u.run(t, "/usr/bin/keyval", "ready", "-live")
	if got := u.run(t, "/usr/bin/keyval", "put", "user1", "batman") + u.run(t, "/usr/bin/keyval", "get", "user1"); !strings.HasSuffix(got, "batman") {
		t.Errorf("got %q", got)
	}
	stop()
	if err := <-ended; err != nil && !errors.Is(err, context.Canceled) {
		t.Errorf("stopped, it ended with %v:\n%s", err, &said)
	}
}

func (u user) answers(ctx context.Context) bool {
	return u.command(ctx, "/usr/bin/keyval", "ready").Run() == nil
}

// addresses returns a node's address variables. They use a private loopback address, so no other
// process can take the ports.
func addresses(t *testing.T) []string {
	t.Helper()
	host := fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
	var all []string
	for _, name := range []string{"KEYVAL_HADDR", "KEYVAL_RADDR"} {
		l, err := net.Listen("tcp", host+":0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		all = append(all, name+"="+l.Addr().String())
	}
	return append(all, "KEYVAL_ENDPOINTS="+strings.TrimPrefix(all[0], "KEYVAL_HADDR="))
}
