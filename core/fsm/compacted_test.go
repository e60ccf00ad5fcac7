package fsm

import (
	"errors"
	"slices"
	"testing"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

func hideCompacted(on uint64) *pb.Command { return command.Configure(&pb.Settings{HideCompacted: &on}) }

func TestCompactedVersionsAreForRoot(t *testing.T) {
	t.Run("keyval's API", func(t *testing.T) { testCompactedVersions(t, command.Compact) })
	t.Run("etcd's API", func(t *testing.T) { // which leaves one more revision in the history
		s := testCompactedVersions(t, func(revision uint64) *pb.Command { return command.CompactAsEtcd(revision - 1) })
		if !s.CompactedAsEtcd(s.Oldest()) {
			t.Error("after a snapshot, a watch of etcd's API gets the previous version at the compaction")
		}
	})
}

func testCompactedVersions(t *testing.T, compact func(revision uint64) *pb.Command) *State {
	s := &timed{State: withUsers(t), t: t, now: epoch}
	s.must(command.Grant(&pb.RolePermission{Role: "a", Right: pb.Right_RIGHT_SETTINGS}))
	first := s.set("a", "first")
	second := s.set("a", "second")
	s.must(compact(second))
	if got := s.HiddenBefore(); got != 0 {
		t.Errorf("without the setting, the revisions before %d are hidden", got)
	}
	s.must(command.As(hideCompacted(1), 2))
	s.State = restored(t, s.State)

	values := func(hide bool) (all []string) {
		for _, c := range s.Changes(ChangeQuery{Range: Single("a"), Start: ChangeCursor{Revision: s.Revision()}, HideCompacted: hide}).Changes {
			for _, kv := range []*KeyValue{c.After, c.Before} {
				if kv != nil {
					all = append(all, kv.Value.String())
				}
			}
		}
		return slices.Compact(all)
	}
	if user, root := values(true), values(false); !slices.Equal(user, []string{"second"}) || !slices.Equal(root, []string{"second", "first"}) {
		t.Errorf("a user sees %q and root sees %q, want first only for root", user, root)
	}
	for name, c := range map[string]*pb.Command{
		"revert": revertOf(Single("a"), first, 0), "expected revision": revertOf(Single("a"), second, first), "setting": hideCompacted(0),
	} {
		if err := s.do(command.As(c, 2))[0].Err; !errors.As(err, new(*access.DeniedError)) {
			t.Errorf("%s: got %v, want a denial", name, err)
		}
	}
	s.must(command.As(revertOf(Single("a"), second, 0), 2))
	s.must(command.As(revertOf(Single("a"), first, 0), 1))
	return s.State
}

// The client takes the error to mean that the versions are gone.
func TestCompactionAfterTheLimitsHides(t *testing.T) {
	s := forgetful(t, 1<<20)
	s.must(hideCompacted(1))
	for range 5 {
		s.set("a", "value")
	}
	before := s.HiddenBefore()
	if err := s.do(command.Compact(3))[0].Err; !errors.As(err, new(*CompactedError)) || before != 0 || s.HiddenBefore() != 3 {
		t.Errorf("got %v, and the bound went from %d to %d; want it to go from 0 to 3", err, before, s.HiddenBefore())
	}
}

func TestCompactionBeforeUpgradeHides(t *testing.T) {
	s := New()
	s.ApplyEntry(Entry{Index: 1, Term: 1, Version: version9, Time: epoch, Commands: []*pb.Command{put("a", "1"), put("a", "2"), command.CompactAsEtcd(1)}}, nil)
	backup := snapshotOf(t, s)
	for name, s := range map[string]*State{
		"upgraded": follow(t, s, hideCompacted(1)),
		"restored": follow(t, follow(t, New(), hideCompacted(1)), restoration(1, backup, len(backup), false)...),
	} {
		if got := s.HiddenBefore(); got != 2 {
			t.Errorf("%s: got %d, want 2", name, got)
		}
	}
}

func TestRestoreKeepsLaterCompaction(t *testing.T) {
	s := follow(t, New(), command.InitCluster("c"), hideCompacted(1), put("a", "1"), put("a", "2"))
	backup := snapshotOf(t, s)
	s = follow(t, follow(t, s, put("a", "3"), command.Compact(3)), restoration(1, backup, len(backup), false)...)
	if got := restored(t, s).HiddenBefore(); got != 2 {
		t.Errorf("got %d, want the backup's revision, 2", got)
	}
}
