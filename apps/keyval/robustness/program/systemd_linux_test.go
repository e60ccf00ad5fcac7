//go:build long

package program_test

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"
)

// A node in a terminal is no service, so it must not ignore SIGHUP.
func TestClosedTerminalStopsNode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	manager := listenAsManager(t, dir)
	term := openTerminalWith(t, "HOME="+dir, "NOTIFY_SOCKET="+manager.LocalAddr().String())
	term.types(`exec "$KEYVAL" -inmem -haddr ` + freeAddr(t) + " -raddr " + freeAddr(t) + "\n")
	manager.told(t, "READY=1")
	if err := term.keys.Close(); err != nil {
		t.Fatal(err)
	}
	manager.told(t, "STOPPING=1")
}

// The node notifies its service manager when it starts serving and when it stops.
func TestNotifiesServiceManager(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	manager := listenAsManager(t, dir)
	// The node counts as started even while it waits for a missing cluster.
	p := launch(t, dir, []string{"HOME=" + dir, "NOTIFY_SOCKET=" + manager.LocalAddr().String()},
		"-haddr", freeAddr(t), "-raddr", freeAddr(t), "-join", freeAddr(t), "./data")
	manager.told(t, "READY=1")
	p.Signal(t, syscall.SIGTERM)
	manager.told(t, "STOPPING=1")
	if code := p.Code(t); code != 0 {
		t.Error(errors.New(p.Tail()), code)
	}
}

// A manager receives a service's notifications, as systemd does.
type manager struct{ *net.UnixConn }

func listenAsManager(t *testing.T, dir string) manager {
	t.Helper()
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(dir, "notify"), Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() }) // read-only
	if err := socket.SetReadDeadline(time.Now().Add(patience)); err != nil {
		t.Fatal(err)
	}
	return manager{socket}
}

// told waits for the notification want, and returns the earlier ones.
func (m manager) told(t *testing.T, want string) (before []string) {
	t.Helper()
	for b := make([]byte, 4096); ; {
		n, err := m.Read(b)
		if err != nil {
			t.Fatalf("waiting for %s: %v", want, err)
		}
		if string(b[:n]) == want {
			return before
		}
		before = append(before, string(b[:n]))
	}
}

// A node that is slow to open its log extends its start timeout.
func TestServiceManagerWaitsForALongStart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	manager, opening := listenAsManager(t, dir), filepath.Join(dir, "opening")
	write(t, opening, "")
	startProcess(t, newCommand(faultyStores(t), dir, []string{"HOME=" + dir, "NOTIFY_SOCKET=" + manager.LocalAddr().String()},
		"-haddr", freeAddr(t), "-raddr", freeAddr(t), "-log-store=slow:"+opening, "./data"))
	if before := manager.told(t, "EXTEND_TIMEOUT_USEC=60000000"); slices.Contains(before, "READY=1") {
		t.Errorf("it said %q before", before)
	}
	if err := os.Remove(opening); err != nil {
		t.Fatal(err)
	}
	manager.told(t, "READY=1")
}
