//go:build long

package program_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/rafttransport/slowlink"
)

// A node joins over a slow link while the leader keeps taking snapshots. It needs only one, and the
// commands report its progress.
func TestSnapshotOverSlowLink(t *testing.T) {
	t.Parallel()
	for _, transport := range []string{"tcp", "grpc"} {
		t.Run(transport, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, "", "-transport="+transport, "-snapshot-interval=1s", "-snapshot-threshold=20", "-trailing-logs=5")
			leader, value := c.found(), make([]byte, 512<<10)
			for i := range 16 {
				_, _ = rand.Read(value) // never fails
				leader.mustAsk(http.MethodPut, fmt.Sprint("/key/large", i), string(value))
			}
			w := startWriting("key", leader)
			awaitSnapshots := func(more int) {
				taken := func() int { return strings.Count(leader.Stderr.String(), "snapshot complete") }
				want := taken() + more
				await(t, "snapshots of the leader", func() error {
					if taken() < want {
						return errors.New(leader.Tail())
					}
					return nil
				})
			}
			awaitSnapshots(2)

			far := c.node()
			link, err := slowlink.Listen(far.Raft, slowlink.Config{Delay: 20 * time.Millisecond, BytesPerSecond: 100_000})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = link.Close() }) // its connections end with the nodes
			if err := far.launch("-raddr-adv", link.Addr(), "-join", leader.HTTP); err != nil {
				t.Fatal(err)
			}
			for command, want := range map[string]string{"members": "node1 is behind by ", "status": "node1 is behind by ", "doctor": "behind by "} {
				await(t, "keyval "+command+" to report the progress", func() error {
					if r := run(t, command, "-endpoints", leader.HTTP); !strings.Contains(r.stdout, want) {
						time.Sleep(time.Second / 2) // each try starts a process
						return errors.New(r.stdout + r.stderr)
					}
					return nil
				})
			}
			awaitSnapshots(2)

			link.Set(slowlink.Config{Delay: 20 * time.Millisecond})
			far.awaitReady()
			c.awaitKeys(w.stop(), far)
			if got := strings.Count(far.Stderr.String(), "Installed remote snapshot"); got != 1 {
				t.Errorf("it needed %d snapshots, want 1", got)
			}
		})
	}
}
