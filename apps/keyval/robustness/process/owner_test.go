//go:build linux

package process

import (
	"net"
	"os"
	"testing"
	"time"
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
	abused := &node{id: "abused"}
	abused.files.size.Store(defaultUntrusted)
	c := &Cluster{nodes: []*node{
		abused, {id: "parent", process: &os.Process{Pid: os.Getppid()}}, {id: "self", process: &os.Process{Pid: os.Getpid()}},
	}}
	for _, linger := range []int{0, -1} { // a reset, and an orderly close
		near, far := connection(t)
		if got := c.ownerOf(far); got != "self" {
			t.Errorf("the owner is %q, want self", got)
		}
		if err := near.SetLinger(linger); err != nil {
			t.Fatal(err)
		}
		if err := near.Close(); err != nil {
			t.Fatal(err)
		}
		if got := c.ownerOf(far); got != "" || c.broken != nil {
			t.Errorf("a closed connection has the owner %q and the errors %q, want none", got, c.broken)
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
