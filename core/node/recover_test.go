package node

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/fsm"
)

// A cluster that is rebuilt later begins at the time in microseconds, so no recovery may pass that.
func TestQuickRecoveriesFollowClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)))
		stored := &StoredState{state: fsm.New()}
		for _, id := range []string{"first", "second"} {
			before := stored.state.Revision()
			if err := stored.ForceNewCluster(id, Peer{ID: "node0"}, raft.NewInmemSnapshotStore()); err != nil {
				t.Fatal(err)
			}
			if got, now := stored.state.Revision(), uint64(time.Now().UnixMicro()); got <= before || got != now {
				t.Errorf("%s recovery: got revision %d after %d, want %d", id, got, before, now)
			}
		}
	})
}
