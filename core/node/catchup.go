package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/node/internal/peers"
	"github.com/forkbikash/keyval/core/node/internal/raftguard"
	"github.com/forkbikash/keyval/core/tick"
)

var errSnapshotRefused = errors.New("the member refused it")

// neededSnapshot is the data of a snapshot, which fails once the transfer is obsolete. Raft
// would send it to its end, and the member takes no entries from any leader until then.
type neededSnapshot struct {
	io.Reader
	node    *Node
	to      raft.ServerID
	request *raft.InstallSnapshotRequest
}

func (s neededSnapshot) Read(b []byte) (int, error) {
	if s.node.raft.State() != raft.Leader || s.node.Term() != s.request.Term {
		return 0, fmt.Errorf("%w: this node no longer leads in term %d", raft.ErrNotLeader, s.request.Term)
	}
	if s.request.LastLogIndex < s.node.replica.purges.Finished() {
		return 0, errors.New("a purge has replaced the snapshot")
	}
	n, err := s.Reader.Read(b)
	s.node.peers.NoteSnapshotBytes(s.to, s.request.Term, uint64(max(n, 0)))
	return n, err
}

// positions returns, for each member that the leader keeps its log for, the entry after which the
// member needs it.
func (n *Node) positions() map[raft.ServerID]uint64 {
	all := make(map[raft.ServerID]uint64)
	for _, s := range n.servers() {
		if p := n.peerState(s.ID); p.CatchingUp() && p.Term == n.Term() || p.Responds() && !p.Silence.Failing {
			all[s.ID] = p.Position()
		}
	}
	return all
}

// watchCatchUps measures and logs the progress of members that are behind. ctx ends when leadership
// is lost.
func (n *Node) watchCatchUps(ctx context.Context) {
	for term := n.Term(); tick.Wait(ctx, reconcileInterval); {
		for _, s := range n.servers() {
			if s.ID != n.raftID() {
				n.checkCatchUp(term, s.ID)
			}
		}
	}
}

// checkCatchUp updates and logs the progress of one member.
func (n *Node) checkCatchUp(term uint64, id raft.ServerID) {
	r := peers.Reading{Now: time.Now(), Commit: n.applied().index, Log: logSizes{n.raft}}
	if disk, _ := n.raft.DiskOf(id); max(disk.Pending, disk.Typical) >= slowWrite {
		r.SlowDisk = max(disk.Pending, disk.Typical)
	}
	switch progress, caughtUpAfter := n.peers.CheckCatchUp(id, term, r); {
	case caughtUpAfter > 0:
		n.log.Info("a member has caught up", "member", string(id), "after", caughtUpAfter.Round(time.Second))
	case progress.Stuck():
		n.log.Warn("a member is not catching up", "member", string(id), "progress", progress.String())
	case progress.Outlook != peers.NotBehind:
		n.log.Info("a member is catching up", "member", string(id), "progress", progress.String())
	}
}

// logSizes implements peers.Log.
type logSizes struct{ raft *raftguard.Raft }

func (l logSizes) Bytes(after, upTo uint64) uint64 { return l.raft.LogBytes(after, upTo) }

func (l logSizes) EntryBytes(index uint64) uint64 {
	var entry raft.Log
	if l.raft.Log.GetLog(index, &entry) != nil {
		return 0
	}
	return uint64(len(entry.Data))
}
