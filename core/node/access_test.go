package node

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// A partitioned follower does not learn of revoked permissions. It stops serving reads after a
// while if access is enforced, and never otherwise.
func TestStaleReadsWithoutALeader(t *testing.T) {
	for _, enforced := range []bool{true, false} {
		bubble(t, func(t *testing.T, net *network) {
			nodes := net.cluster(3)
			leader := net.leader()
			followers := slices.DeleteFunc(nodes, func(n *testNode) bool { return n == leader })
			cut, led := followers[0], followers[1]
			cut.MarkCatchUp(0)
			led.MarkCatchUp(0)
			net.await("users", func() bool {
				r, err := leader.Propose(t.Context(), command.AddUser(&pb.User{Name: "root", Roles: []string{access.Root}}))
				return err == nil && r.Err == nil
			})
			if r, err := leader.Propose(t.Context(), command.Enforce(enforced)); err != nil || r.Err != nil {
				t.Fatal(r.Err, err)
			}
			net.await("the follower to know", func() bool { return cut.Access().Changes() == leader.Access().Changes() })
			net.isolate(cut)
			time.Sleep(maxLeaderless - 10*time.Second)
			if _, err := cut.ReadBarrier(t.Context(), ReadOptions{}); err != nil {
				t.Errorf("soon after, a read gives %v", err)
			}
			time.Sleep(20 * time.Second)
			if _, err := cut.ReadBarrier(t.Context(), ReadOptions{}); errors.Is(err, ErrTooStale) != enforced {
				t.Errorf("later, where access is enforced: %v, a read gives %v", enforced, err)
			}
			_, err := cut.ReadBarrier(t.Context(), ReadOptions{Consistency: ReadLinearizable})
			if !errors.Is(err, ErrNoLeader) || errors.Is(err, ErrTooStale) || strings.Contains(err.Error(), "stale reads are unavailable") != enforced {
				t.Errorf("later, where access is enforced: %v, a linearizable read gives %v", enforced, err)
			}
			for _, n := range []*testNode{leader, led} {
				if _, err := n.ReadBarrier(t.Context(), ReadOptions{}); err != nil {
					t.Errorf("one at a node that has a leader gives %v", err)
				}
			}
			net.heal(cut)
			net.await("it to answer again", func() bool {
				_, err := cut.ReadBarrier(t.Context(), ReadOptions{})
				return err == nil
			})
		})
	}
}

// Without a quorum, a restarted node uses the rules of its whole log, unless they let everyone in or
// cannot be read.
func TestRestartedNodeKnowsRulesAfterSnapshot(t *testing.T) {
	for name, tt := range map[string]struct {
		enforce bool
		memory  uint64
		fromLog bool
	}{
		"enforced":           {true, 0, true},
		"no longer enforced": {false, 0, false},
		"too little memory":  {true, 100, false},
	} {
		bubble(t, func(t *testing.T, net *network) {
			net.cluster(2)
			leader := net.leader()
			apply := func(commands ...*pb.Command) {
				for _, c := range commands {
					net.await("a change of the rules", func() bool {
						r, err := leader.Propose(t.Context(), c)
						return err == nil && r.Err == nil
					})
				}
			}
			apply(command.AddUser(&pb.User{Name: "root", Roles: []string{access.Root}}), command.AddUser(&pb.User{Name: "old"}), command.Enforce(true))
			if err := leader.raft.Snapshot().Error(); err != nil {
				t.Fatal(err)
			}
			root, _ := leader.Access().User("root")
			apply(command.As(command.DeleteUser("old"), root.ID()), command.As(command.AddUser(&pb.User{Name: "new"}), root.ID()))
			if !tt.enforce {
				apply(command.As(command.Enforce(false), root.ID()))
			}
			cfg := leader.cfg
			cfg.MemoryBytes = tt.memory
			n := net.restartAlone(cfg)
			err := n.LoadAccess(t.Context())
			_, hasOld := n.Access().User("old")
			_, hasNew := n.Access().User("new")
			if err != nil || !n.Access().Enforced() || hasNew != tt.fromLog || hasOld == tt.fromLog {
				t.Errorf("%s: got the error %v, enforced %t, the old user %t, the new user %t", name, err, n.Access().Enforced(), hasOld, hasNew)
			}
		})
	}
}
