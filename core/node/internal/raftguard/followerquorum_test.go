package raftguard

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// hungStore stores no commands until resume is closed.
type hungStore struct {
	Store
	resume chan struct{}
}

func (s hungStore) StoreLogs(logs []*raft.Log) error {
	if logs[0].Type == raft.LogCommand {
		<-s.resume
	}
	return s.Store.StoreLogs(logs)
}

// Without the leader's disk, an entry needs both other voters, however many non-voters have it.
func TestCommitOnFollowersNeedsMajorityOfVoters(t *testing.T) {
	mended(t, func(l *lab) {
		disk := hungStore{raft.NewInmemStore(), make(chan struct{})}
		defer close(disk.resume)
		leader := l.start("a", setup{store: disk}, "a", "b", "c")
		patient := setup{config: func(c *raft.Config) { c.HeartbeatTimeout, c.ElectionTimeout = time.Hour, time.Hour }}
		for _, id := range []string{"b", "c", "d", "e"} {
			l.start(id, patient, "a", "b", "c")
		}
		l.leader(leader)
		for _, s := range members("d", "e").Servers {
			if err := leader.AddNonvoter(s.ID, s.Address, 0, 0).Error(); err != nil {
				l.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		before := leader.LastIndex()
		check := func(when string, want uint64) {
			l.Helper()
			time.Sleep(10 * time.Second)
			leader.guarded.CommitOnFollowers(l.Context())
			if got := leader.guarded.VisibleCommit(); got != want {
				l.Errorf("%s: got commit index %d, want %d", when, got, want)
			}
		}
		l.isolate("c")
		leader.Apply([]byte("v"), 0)
		check("on one voter", before)
		l.heal("c")
		check("on two voters", before+1)
	})
}
