package node

import (
	"io"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// unreadableSnapshots is a store that accepts snapshots, but opens none while it is broken.
type unreadableSnapshots struct {
	MemorySnapshots
	broken atomic.Bool
}

func (s *unreadableSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if s.broken.Load() {
		return nil, nil, syscall.EIO
	}
	return s.MemorySnapshots.Open(id)
}

func TestLeaderWithoutSnapshotHandsOver(t *testing.T) {
	for name, both := range map[string]bool{"one disk": false, "both disks": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *network) {
				var stores [2]unreadableSnapshots
				cfg := net.config("n0")
				cfg.Bootstrap, cfg.Snapshots, cfg.Timing.TrailingLogs = true, &stores[0], 1
				cfg.Timing.CommitTimeout = time.Second // fewer idle requests
				first := net.start(cfg)
				cfg = net.config("n1")
				cfg.Snapshots, cfg.Timing = &stores[1], first.cfg.Timing
				second, behind := net.join(cfg), net.join(net.config("n2"))
				net.isolate(behind)
				for value := range strings.FieldsSeq("1 2 3 4 5") {
					net.put(first, "key", value)
				}
				time.Sleep(2 * time.Minute) // the leader stops keeping the log for either follower
				for _, n := range []*testNode{first, second} {
					net.awaitKey(n, "key", "5")
					if err := n.raft.Snapshot().Error(); err != nil {
						t.Fatal(err)
					}
				}
				stores[0].broken.Store(true)
				stores[1].broken.Store(both)
				time.Sleep(time.Second) // a request with the deleted entries may be on its way
				if oldest, _ := first.raft.Log.FirstIndex(); oldest <= behind.raft.LastIndex()+1 {
					t.Fatalf("the log begins at %d, so a member at %d needs no snapshot", oldest, behind.raft.LastIndex())
				}
				term := first.Term()
				net.heal(behind)
				if both {
					time.Sleep(2 * time.Minute)
				} else {
					net.awaitKey(behind, "key", "5")
				}
				if got := first.Term() - term; got > 2 {
					t.Errorf("got %d elections, want at most one for each disk", got)
				}
				if got := first.Status().SnapshotError; !strings.Contains(got, syscall.EIO.Error()) {
					t.Errorf("the status has the error %q, want the disk's", got)
				}
				stores[0].broken.Store(false)
				stores[1].broken.Store(false)
				net.awaitKey(behind, "key", "5")
				net.await("the error to clear", func() bool { return first.Status().SnapshotError == "" })
			})
		})
	}
}
