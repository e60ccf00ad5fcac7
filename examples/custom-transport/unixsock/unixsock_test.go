package unixsock_test

import (
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/forkbikash/keyval/rafttransport/transporttest"

	"github.com/forkbikash/keyval/examples/custom-transport/unixsock"
)

// sockets returns a function that generates addresses. The name of t.TempDir is too long
// for a socket path.
func sockets(t *testing.T) func() string {
	t.Helper()
	dir, err := os.MkdirTemp("", "raft")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	var n atomic.Int64
	return func() string { return filepath.Join(dir, fmt.Sprint(n.Add(1))) }
}

func TestTransport(t *testing.T) {
	transporttest.RunWith(t, unixsock.Open, transporttest.Options{Strict: true, Bind: sockets(t)})
}
