//go:build linux

package process

import (
	"net"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// connection returns both ends of a new connection.
func connection(t *testing.T) (near, far *net.TCPConn) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	if near, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = near.Close() })
	if far, err = l.AcceptTCP(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = far.Close() })
	return near, far
}

// A link's faults are those of the node that a connection comes from.
func TestOwnerOfAConnection(t *testing.T) {
	withPID := func(id string, pid int) *member {
		return &member{Node: &fleet.Node{ID: id, Process: &fleet.Process{Cmd: &exec.Cmd{Process: &os.Process{Pid: pid}}}}}
	}
	abused := withPID("abused", os.Getppid())
	abused.files.size.Store(defaultUntrusted)
	n := NewNetwork(func(err error) { t.Error(err) })
	defer n.Close()
	n.members = []*member{abused, {Node: &fleet.Node{ID: "not started"}}, withPID("parent", os.Getppid()), withPID("self", os.Getpid())}
	for _, linger := range []int{0, -1} { // a reset, and an orderly close
		near, far := connection(t)
		if got := n.ownerOf(far); got != "self" {
			t.Errorf("the owner is %q, want self", got)
		}
		if err := near.SetLinger(linger); err != nil {
			t.Fatal(err)
		}
		if err := near.Close(); err != nil {
			t.Fatal(err)
		}
		if got := n.ownerOf(far); got != "" {
			t.Errorf("a closed connection has the owner %q, want none", got)
		}
	}
	if !abused.files.read.IsZero() {
		t.Error("the files of the abused node were searched for the connections of another")
	}
}

func TestLookupsShareARead(t *testing.T) {
	var files fileTable
	opened := time.Now().Add(-time.Second)
	files.has(os.Getpid(), "one", opened)
	first := files.read
	if files.has(os.Getpid(), "another", opened); !files.read.Equal(first) {
		t.Error("the files were read again for a file that is older than the first read")
	}
}
