//go:build linux

package process

import (
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A link's faults are those of the node that a connection comes from.
func TestOwnerOfAConnection(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	near, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	far, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer far.Close()
	socket, err := otherEnd(far.(*net.TCPConn))
	if err != nil || !owns(os.Getpid(), socket) {
		t.Errorf("got %q and error %v, want a socket of this process", socket, err)
	}
	if owns(os.Getppid(), socket) {
		t.Errorf("%s is said to be of another process", socket)
	}
	// The kernel forgets a connection that is reset.
	if err := near.(*net.TCPConn).SetLinger(0); err != nil {
		t.Fatal(err)
	}
	if err := near.Close(); err != nil {
		t.Fatal(err)
	}
	if socket, err := otherEnd(far.(*net.TCPConn)); socket != "" || err != nil {
		t.Errorf("of a connection that was reset: got %q and error %v", socket, err)
	}
}

func TestConnectionsShareAThinLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(nil)
		defer n.Close()
		n.Set(map[[2]string]Link{{"a", "b"}: {BytesPerSecond: 1000}})
		began := time.Now()
		var senders sync.WaitGroup
		for _, to := range []string{"b", "b", "c"} {
			senders.Go(func() { n.transmit("a", to, 1500) })
		}
		if senders.Wait(); time.Since(began) != 3*time.Second {
			t.Errorf("it took %v, want 3s", time.Since(began))
		}
	})
}
