package node

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// A halted node counts toward no quorum. With access enforced, it serves backups for as long as no
// leader can have changed the permissions.
func TestHalt(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.cluster(3)
		first := net.leader()
		rest := slices.DeleteFunc(slices.Clone(nodes), func(n *testNode) bool { return n == first })
		for _, n := range nodes {
			n.MarkCatchUp(0)
		}
		net.await("users", func() bool {
			r, err := first.Propose(t.Context(), command.AddUser(&pb.User{Name: "root", Roles: []string{access.Root}}))
			return err == nil && r.Err == nil
		})
		if r, err := first.Propose(t.Context(), command.Enforce(true)); err != nil || r.Err != nil {
			t.Fatal(r.Err, err)
		}
		reason := errors.New("its files are gone")
		first.Halt(reason)
		if _, err := first.Propose(t.Context(), command.Noop()); !errors.Is(err, ErrNoLeader) || err.Error() != reason.Error() {
			t.Errorf("a write at the halted node: got %v, want ErrNoLeader with the reason", err)
		}
		if err := first.CheckStalled(); !errors.Is(err, ErrTooStale) {
			t.Errorf("CheckStalled: got %v, want ErrTooStale, which ends watches", err)
		}
		time.Sleep(2 * maxLeaderless)
		if _, err := first.ReadBarrier(t.Context(), ReadOptions{Backup: true}); !errors.Is(err, ErrTooStale) || !errors.Is(err, reason) {
			t.Errorf("a backup while the others have a leader: got %v, want ErrTooStale with the reason", err)
		}

		second, last := rest[0], rest[1]
		if second.Status().State != "leader" {
			second, last = last, second
		}
		if _, err := second.Propose(t.Context(), command.Noop()); err != nil {
			t.Fatalf("a write without the halted node: %v", err)
		}
		second.Halt(reason)
		time.Sleep(2 * maxLeaderless)
		if leader, known := last.Leader(); known {
			t.Errorf("%s leads with the votes of halted nodes", leader.ID)
		}
		if _, err := first.ReadBarrier(t.Context(), ReadOptions{Backup: true}); err != nil {
			t.Errorf("a backup after the others have lost their leader too: %v", err)
		}
		first.NoteLeader()
		if _, err := first.ReadBarrier(t.Context(), ReadOptions{Backup: true}); !errors.Is(err, ErrTooStale) {
			t.Errorf("a backup after a leader has returned: got %v, want ErrTooStale", err)
		}
		if _, err := second.ReadBarrier(t.Context(), ReadOptions{}); !errors.Is(err, ErrTooStale) {
			t.Errorf("a stale read by permissions that may be revoked: got %v, want ErrTooStale", err)
		}
		if _, err := second.ReadBarrier(t.Context(), ReadOptions{Backup: true}); errors.Join(err, second.CheckAccessCurrent()) != nil {
			t.Errorf("a backup of the last copy: got %v and %v", err, second.CheckAccessCurrent())
		}
	})
}
