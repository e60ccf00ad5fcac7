package raftguard

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// A node's newest entry removes it, and no other node has that entry. The others have older logs,
// and need its help to elect a leader.
func TestRemovedLeader(t *testing.T) {
	fault(t, func(l *lab) bool {
		n := l.start("node", setup{}, "node", "a", "b")
		a := l.voter("a")
		l.voter("b")
		removal := &raft.Log{Index: 2, Term: 2, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members("a", "b"))}
		if !a.append(raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{removal}}) {
			l.Fatal("the entry was refused")
		}
		time.Sleep(10 * time.Second)
		return n.CommitIndex() < removal.Index // it remains the leader until that is committed
	})
}
