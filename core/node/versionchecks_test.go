package node

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// Before version 9 an entry cannot turn the history's clock back, so a leader would propose them forever.
func TestTurningTheHistoryBackNeedsVersion9(t *testing.T) {
	now := time.Now()
	for version, want := range map[uint32]bool{8: false, 9: true} {
		state := fsm.New()
		state.ApplyEntry(fsm.Entry{Index: 1, Term: 1, Version: version, Time: now.Add(time.Hour), Commands: []*pb.Command{
			command.SetMember(&pb.Member{Id: "a", CommandVersion: version}), command.SetMinVersion(version),
		}}, nil)
		if got := historyNeedsTime(state, now); got != want {
			t.Errorf("version %d: got %t, want %t", version, got, want)
		}
	}
}

func TestEarlyElectionsAndSenderChecksNeedVersion10(t *testing.T) {
	for version, want := range map[uint32]bool{9: false, 10: true} {
		bubble(t, func(t *testing.T, net *network) {
			nodes := net.upToDate(3)
			synctest.Wait()
			n := nodes[0]
			n.replica.version.Store(version)
			lease := leaderLease{node: n.Node, watcher: struct{ peerWatcher }{}}
			if got := lease.onDemand(); got != want {
				t.Errorf("version %d: got early elections %t, want %t", version, got, want)
			}
			err := n.checkSender(&raft.RequestVoteRequest{RPCHeader: raft.RPCHeader{ID: []byte(nodes[1].ID()), Addr: []byte("elsewhere")}})
			if (err != nil) != want {
				t.Errorf("version %d: a request from another address gave %v, want it refused: %t", version, err, want)
			}
		})
	}
}
