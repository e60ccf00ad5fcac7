package fsm

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

func TestComposeOrigin(t *testing.T) {
	var snapshot bytes.Buffer
	c, err := ComposeOrigin(&snapshot, Origin{
		ClusterID: "new", Index: 1, Term: 1, Revision: 1000, Settings: &pb.Settings{MaxOperations: new(uint64(128))}, LastID: 5,
		Access: access.Records{Enforced: true, Users: []*pb.User{{Id: 5, Name: "a:b", Roles: []string{access.Root}}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Add(KeyValue{Key: "a", CreateRevision: 2, ModRevision: 3, Version: 2, Lease: 9}); err != nil {
		t.Fatal(err)
	}
	if err := c.End([]Lease{{ID: 9, TTL: time.Minute, Owner: 5}}); err != nil {
		t.Fatal(err)
	}
	s, err := Restore(&snapshot)
	if err != nil {
		t.Fatal(err)
	}
	if s.Revision() != 1000 || s.ClusterID() != "new" || !s.Access().Enforced() || s.HasDefault("max_operations") || s.Leases()[0].Owner != 5 || s.Size() != c.Size() {
		t.Errorf("got revision %d of cluster %q, with %+v and %v", s.Revision(), s.ClusterID(), s.Access().Records(), s.Leases())
	}
	checkInside(t, s)
	if r := applyNewest(s, put("a", "1")); r.Err != nil || r.Revision != 1001 {
		t.Errorf("the next write got %+v, want revision 1001", r)
	}
}

// A composed history equals that of a state that has applied the same changes.
func TestComposeOriginWithHistory(t *testing.T) {
	var snapshot bytes.Buffer
	c, err := ComposeOrigin(&snapshot, Origin{ClusterID: "new", Index: 1, Term: 1, Revision: 12, Revisions: 2, Settings: new(pb.Settings)})
	if err != nil {
		t.Fatal(err)
	}
	a1 := &KeyValue{Key: "a", Value: ValueOf([]byte("1")), CreateRevision: 2, ModRevision: 2, Version: 1, Lease: 9} // of a lease that has ended
	a2 := &KeyValue{Key: "a", Value: ValueOf([]byte("2")), CreateRevision: 2, ModRevision: 11, Version: 2}
	b := &KeyValue{Key: "b", CreateRevision: 11, ModRevision: 11, Version: 1}
	if err := errors.Join(c.Add(*a1), c.Change(11, a1, a2), c.Change(11, nil, b)); err != nil {
		t.Fatal(err)
	}
	if c.End(nil) == nil || c.Change(13, b, nil) == nil || c.Add(KeyValue{Key: "c", CreateRevision: 1, ModRevision: 1, Version: 1}) == nil {
		t.Fatal("a missing revision, a future one or a late key is accepted")
	}
	if err := errors.Join(c.Change(12, b, nil), c.End(nil)); err != nil {
		t.Fatal(err)
	}
	s, err := Restore(&snapshot)
	if err != nil {
		t.Fatal(err)
	}
	checkInside(t, s)
	if s.Size() != c.Size() || s.HistorySize() != c.HistorySize() {
		t.Errorf("got the sizes %d and %d, want %d and %d", s.Size(), s.HistorySize(), c.Size(), c.HistorySize())
	}
	applyNewest(s, put("c", "1"))
	for revision, want := range map[uint64]string{10: "a=1 ", 11: "a=2 b= ", 12: "a=2 "} {
		page, err := s.List(Query{Revision: revision})
		got := ""
		for _, kv := range page.Items {
			got += kv.Key + "=" + kv.Value.String() + " "
		}
		if got != want || err != nil {
			t.Errorf("revision %d: got %q, %v, want %q", revision, got, err, want)
		}
	}
}

func TestComposeOriginInVersion(t *testing.T) {
	for version, want := range map[uint32]uint32{0: newest, version9: 0, version10: version10, version11: version11, newest + 1: 0} {
		var snapshot bytes.Buffer
		c, err := ComposeOrigin(&snapshot, Origin{ClusterID: "new", Index: 1, Term: 1, Settings: new(pb.Settings), Version: version})
		if (err != nil) != (want == 0) {
			t.Fatalf("version %d: got the error %v", version, err)
		} else if err != nil {
			continue
		}
		if err := c.End(nil); err != nil {
			t.Fatal(err)
		}
		s, err := Restore(&snapshot)
		if err != nil {
			t.Fatal(err)
		}
		if s.version != want || s.MinVersion() != want {
			t.Errorf("version %d: the state has version %d and admits %d, want %d", version, s.version, s.MinVersion(), want)
		}
	}
}

// A cluster refuses a backup of a newer version. With too low a version, only its older members would.
func TestComposedBackupHasTheVersionOfItsRules(t *testing.T) {
	for _, test := range []struct {
		rules access.Records
		want  uint32
	}{
		{access.Records{}, version4},
		{access.Records{Users: []*pb.User{{Id: 1, Name: "a"}}}, version9},
		{access.Records{Users: []*pb.User{{Id: 1, Name: "a", NoPassword: true}}}, version10},
		{access.Records{Roles: []*pb.Role{{Name: "a", Rights: []pb.Right{pb.Right_RIGHT_ARCHIVE}}}}, version10},
	} {
		var backup bytes.Buffer
		c, err := ComposeRebuild(&backup, Origin{ClusterID: "old", Settings: new(pb.Settings), Access: test.rules, LastID: 1})
		if err != nil {
			t.Fatal(err)
		}
		if err := c.End(nil); err != nil {
			t.Fatal(err)
		}
		checkSnapshotFields(t, backup.Bytes(), test.want)
	}
}
