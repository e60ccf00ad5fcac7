package fsm

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

func TestArchiveReports(t *testing.T) {
	const now = 1_800_000_000_000
	l := &limited{State: New(), t: t, now: time.UnixMilli(now)}
	empty := snapshotOf(t, follow(t, New(), put("a", "1")))
	l.must(command.ReportArchive(&pb.Archive{Name: "a", KeepSeconds: 1, FromMs: 1, ToMs: now + 1000, LastGapMs: 2}))
	l.must(command.ReportArchive(&pb.Archive{Name: "a", VerifiedMs: 3, VerifyError: "damaged"}))
	l.must(command.ReportArchive(&pb.Archive{Name: "a", KeepSeconds: 9, Error: "full"}))
	want := &pb.Archive{Name: "a", StartedMs: now, KeepSeconds: 9, FromMs: 1, ToMs: now, LastGapMs: 2, Error: "full", VerifiedMs: 3, VerifyError: "damaged"}
	for name, s := range map[string]*State{
		"the state": l.State, "a replica": restored(t, l.State),
		"the state after a restore": follow(t, restored(t, l.State), restoration(1, empty, 1<<20, false)...),
	} {
		if got := s.Archives(); len(got) != 1 || !proto.Equal(got[0], want) {
			t.Errorf("%s has %v, want %v", name, got, want)
		}
	}
	for i := 1; i < maxArchives; i++ {
		l.must(command.ReportArchive(&pb.Archive{Name: strconv.Itoa(i)}))
	}
	another := command.ReportArchive(&pb.Archive{Name: "b"})
	if err := l.try(another); !errors.Is(err, ErrTooManyArchives) {
		t.Errorf("got %v, want %v", err, ErrTooManyArchives)
	}
	l.must(command.ForgetArchive("a"))
	l.must(another)
	if l.Revision() != 0 {
		t.Errorf("the reports have created %d revisions, want none", l.Revision())
	}
}

func TestArchiveWithEntriesThatARecoveryLacks(t *testing.T) {
	const stopped, hour = 1_800_000_000_000, 3_600_000
	for name, tt := range map[string]struct {
		cluster    string
		revision   uint64
		end, asked int64 // after the survivor stopped
		lacks      bool
	}{
		"later writes":             {"old", 9, 500, 0, true},
		"in the same millisecond":  {"old", 3, 0, 0, true},
		"only a revocation":        {"old", 2, 500, 0, true},
		"with a clock ahead":       {"old", 9, 2 * hour, 0, true},
		"the same entries":         {"old", 2, 0, 0, false},
		"fewer entries":            {"old", 1, -500, 0, false},
		"beyond the retention":     {"old", 9, 500, 2 * hour, false},
		"an empty cluster":         {"other", 0, 500, 0, false},
		"a cluster of long ago":    {"other", 9, -hour, 0, false},
		"a cluster that continues": {"other", 9, 2 * hour, 0, false},
	} {
		l := &limited{State: New(), t: t, now: time.UnixMilli(stopped)}
		for _, c := range []*pb.Command{command.InitCluster("old"), put("a", "1"), put("a", "2")} {
			l.must(c)
		}
		l.ForceNewCluster(l.index+1, l.term, time.UnixMilli(stopped+hour), "new", "node0")
		l.now = time.UnixMilli(stopped + hour + tt.asked)
		end := &pb.EarlierCluster{ClusterId: tt.cluster, Revision: tt.revision, TimeMs: stopped + tt.end}
		l.must(command.ReportArchive(&pb.Archive{Name: "a", KeepSeconds: 3600, Earlier: end}))
		if got := restored(t, l.State).Archives()[0].GetEarlier(); (got != nil) != tt.lacks || tt.lacks && got.GetKeptRevision() != 2 {
			t.Errorf("%s: got %v, want that it lacks entries after revision 2: %t", name, got, tt.lacks)
		}
	}
}

// restore restores a backup, and continues with a replica of the result.
func (l *limited) restore(backup []byte, access bool) {
	l.t.Helper()
	for _, c := range restoration(l.index+1, backup, 1<<20, access) {
		l.must(c)
	}
	l.State = restored(l.t, l.Successor())
}

func TestEarlierClusterStaysUntilAccessIsRestored(t *testing.T) {
	revoke, write := command.DeleteUser("leaver"), put("a", "2")
	for name, tt := range map[string]struct {
		missed   []*pb.Command
		archived int
		stays    bool
	}{
		"a revocation":                {[]*pb.Command{revoke}, 1, true},
		"a revocation and a write":    {[]*pb.Command{revoke, write}, 2, true},
		"a backup beyond the archive": {[]*pb.Command{revoke, write}, 1, true},
		"only a write":                {[]*pb.Command{write}, 1, false},
	} {
		old := &limited{State: New(), t: t, now: time.UnixMilli(1_800_000_000_000), step: time.Second}
		for _, c := range []*pb.Command{command.InitCluster("old"), command.AddUser(&pb.User{Name: "leaver"}), put("a", "1")} {
			old.must(c)
		}
		l := &limited{State: restored(t, old.State), t: t, now: old.now.Add(time.Minute)}
		l.ForceNewCluster(l.index+1, l.term, l.now, "new", "node0")
		var end *pb.EarlierCluster
		for i, c := range tt.missed {
			if old.must(c); i < tt.archived {
				end = &pb.EarlierCluster{ClusterId: "old", Revision: old.Revision(), TimeMs: old.now.UnixMilli()}
			}
		}
		for i, access := range []bool{false, false, true, false} {
			l.restore(snapshotOf(t, old.State), access)
			l.must(command.ReportArchive(&pb.Archive{Name: "a", KeepSeconds: 3600, Earlier: end}))
			got, want := l.Archives()[0].GetEarlier(), tt.stays && i < 2
			if (got != nil) != want || got.GetKeptRevision() != got.GetRevision() {
				t.Errorf("%s, restore %d: got %v, want that it lacks no writes, but other entries: %t", name, i, got, want)
			}
		}
	}
}

func TestRebuildInheritsArchives(t *testing.T) {
	report := command.ReportArchive(&pb.Archive{Name: "a", KeepSeconds: 9, IntervalSeconds: 1, Error: "full"})
	l := &limited{State: New(), t: t, now: time.UnixMilli(1_800_000_000_000)}
	backup := snapshotOf(t, follow(t, New(), command.InitCluster("old"), report))
	l.restore(backup, false)
	if got, want := l.Archives(), (&pb.Archive{Name: "a", KeepSeconds: 9, IntervalSeconds: 1, ToMs: l.now.UnixMilli()}); len(got) != 1 || !proto.Equal(got[0], want) {
		t.Errorf("got %v, want %v", got, want)
	}
	l.must(report)
	if l.restore(backup, false); l.Archives()[0].GetStartedMs() != l.now.UnixMilli() {
		t.Errorf("got %v, want the time of the first report", l.Archives())
	}
}

func TestEarlierClusterAfterSecondRecovery(t *testing.T) {
	for want, missed := range map[string]uint64{"first": 0, "second": 1} {
		l := &limited{State: New(), t: t, now: time.UnixMilli(1_800_000_000_000)}
		recoverAs := func(id string, missed uint64) {
			l.must(put("a", id))
			end := &pb.EarlierCluster{ClusterId: l.ClusterID(), Revision: l.Revision() + missed, TimeMs: l.now.UnixMilli()}
			l.now = l.now.Add(time.Minute)
			l.ForceNewCluster(l.index+1, l.term, l.now, id, "node0")
			l.must(command.ReportArchive(&pb.Archive{Name: "a", KeepSeconds: 3600, Earlier: end}))
		}
		l.must(command.InitCluster("first"))
		recoverAs("second", 3)
		recoverAs("third", missed)
		if got := l.Archives()[0].GetEarlier(); got.GetClusterId() != want {
			t.Errorf("got %v, want that it lacks writes of the %s cluster", got, want)
		}
	}
}

func TestChecksumCoversArchives(t *testing.T) {
	hash := func(a *pb.Archive) uint64 {
		return newCluster().changed(func(c *cluster) { c.archives = []*pb.Archive{a} }).hash
	}
	values := map[protoreflect.Kind]any{protoreflect.StringKind: "x", protoreflect.Int64Kind: int64(1), protoreflect.Uint32Kind: uint32(1)}
	values[protoreflect.MessageKind] = new(pb.EarlierCluster).ProtoReflect()
	fields := new(pb.Archive).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		a, f := new(pb.Archive), fields.Get(i)
		if a.ProtoReflect().Set(f, protoreflect.ValueOf(values[f.Kind()])); hash(a) == hash(new(pb.Archive)) {
			t.Errorf("the checksum omits %s", f.Name())
		}
	}
}

func TestSnapshotKeepsItsArchives(t *testing.T) {
	report := func(name, failure string) *pb.Command {
		return command.ReportArchive(&pb.Archive{Name: name, Error: failure})
	}
	for _, later := range []*pb.Command{command.ForgetArchive("b"), report("b", "full"), report("a", "")} {
		s := follow(t, New(), report("b", ""), report("c", ""), report("d", ""))
		sn, want := s.Snapshot(), s.Summary()
		follow(t, s, later)
		if got := writeAndRestore(t, sn).Summary(); got != want {
			t.Errorf("after %v, an earlier snapshot has %+v, want %+v", later, got, want)
		}
		sn.Release()
	}
}
