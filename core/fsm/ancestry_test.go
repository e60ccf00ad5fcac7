package fsm

import (
	"bytes"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

func (l *limited) ancestry() *Ancestry {
	l.t.Helper()
	a, err := ReadAncestry(bytes.NewReader(snapshotOf(l.t, l.State)))
	if err != nil {
		l.t.Fatal(err)
	}
	return a
}

// threeWrites returns a cluster that writes once an hour, and the times of its revisions.
func threeWrites(t *testing.T, id string) (l *limited, at []time.Time) {
	l = &limited{State: New(), t: t, now: time.UnixMilli(1_800_000_000_000), step: time.Hour}
	for _, c := range []*pb.Command{command.InitCluster(id), put("a", "1"), put("a", "2"), put("a", "3")} {
		l.must(c)
		at = append(at, l.Time())
	}
	return l, at
}

func TestAncestryContradictsEarlierRevision(t *testing.T) {
	l, at := threeWrites(t, "own")
	if a := l.ancestry(); a.Contradicts(2, at[2]) || !a.Contradicts(2, at[1]) || !a.Contradicts(4, at[3]) {
		t.Error("want a contradiction only for a revision before its time, and one that does not exist")
	}
	l.now = at[0]
	if l.must(put("a", "4")); l.ancestry().Contradicts(3, l.Time()) {
		t.Error("got a contradiction after the clock went back")
	}
}

func TestComparedTimelineIsLackingUntilRestored(t *testing.T) {
	old, at := threeWrites(t, "old")
	for name, tt := range map[string]struct {
		own, other string
		revision   uint64
		end        time.Time
		restored   bool
	}{
		"rolled back":                     {"old", "old", 3, at[3], true},
		"a clone that has less":           {"old", "old", 2, at[2], false},
		"started empty":                   {"new", "old", 3, at[3], true},
		"a backup beyond the archive":     {"new", "old", 2, at[2], true},
		"a later revocation":              {"new", "old", 3, at[3].Add(time.Second), false},
		"a cluster that had fewer writes": {"new", "other", 2, at[3].Add(time.Hour), false},
		"a cluster of long ago":           {"new", "other", 2, at[0], false},
	} {
		l := &limited{State: New(), t: t, now: at[3].Add(2 * time.Hour)}
		l.must(command.InitCluster(tt.own))
		end := &pb.EarlierCluster{ClusterId: tt.other + "/timeline", Revision: tt.revision, TimeMs: tt.end.UnixMilli()}
		l.must(command.ReportArchive(&pb.Archive{Name: "a", KeepSeconds: 1, Earlier: end}))
		for _, want := range []bool{false, tt.restored} {
			status, backup := l.Archives()[0].GetEarlier() == nil, l.ancestry().Continues(tt.other, tt.revision, tt.end)
			if status != want || backup != want {
				t.Errorf("%s: got %t from the status and %t from a backup, want that it has the entries: %t", name, status, backup, want)
			}
			l.restore(snapshotOf(t, old.State), false)
		}
	}
}

func TestAncestryIncludesEndWithoutRevision(t *testing.T) {
	old, at := threeWrites(t, "old")
	backup := snapshotOf(t, old.State)
	index, _ := old.Index()
	empty := func() *limited {
		l := &limited{State: New(), t: t, now: at[3].Add(2 * time.Hour), step: time.Second}
		l.must(command.InitCluster("new"))
		return l
	}
	rebuilt, recovered := empty(), &limited{State: restored(t, old.State), t: t}
	rebuilt.restore(backup, false)
	recovered.ForceNewCluster(index+1, 2, at[3].Add(time.Hour), "new", "survivor")

	old.must(command.AddUser(&pb.User{Name: "later"}))
	withoutAccess := empty()
	withoutAccess.restore(backup, false)
	withoutAccess.restore(snapshotOf(t, old.State), false)

	first, later := Moment{1, at[1]}, at[3].Add(time.Second)
	for name, tt := range map[string]struct {
		in      *limited
		end     LogEnd
		reached uint64
		ok      bool
	}{
		"before the backup":           {rebuilt, LogEnd{Index: index - 1, Time: at[2], Known: first}, 3, true},
		"after the backup":            {rebuilt, LogEnd{Index: index + 1, Time: later, Known: first}, 3, false},
		"known after the backup":      {rebuilt, LogEnd{Index: index + 2, Time: later, Known: Moment{4, later}}, 4, false},
		"a clock that went back":      {recovered, LogEnd{Index: index, Time: later, Known: first}, 3, true},
		"after the recovery":          {recovered, LogEnd{Index: index + 1, Time: later, Known: first}, 3, false},
		"restored without its access": {withoutAccess, LogEnd{Index: index + 1, Time: old.Time(), Known: first}, 3, false},
		"lost":                        {empty(), LogEnd{Index: index, Time: at[3], Known: first}, 1, false},
		"perhaps without a key":       {empty(), LogEnd{Index: index, Time: at[3], Known: Moment{0, at[0]}}, 0, true},
	} {
		tt.end.ClusterID = "old"
		if reached, ok := tt.in.ancestry().Includes(tt.end); reached != tt.reached || ok != tt.ok {
			t.Errorf("%s: got r%d and %t, want r%d and %t", name, reached, ok, tt.reached, tt.ok)
		}
	}
}
