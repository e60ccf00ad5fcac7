package fsm

import (
	"errors"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// applied returns a state after commands that must succeed.
func applied(t testing.TB, commands ...*pb.Command) *State {
	t.Helper()
	s := New()
	applyAll(t, s, commands...)
	return s
}

func applyAll(t testing.TB, s *State, commands ...*pb.Command) {
	t.Helper()
	index, term := s.Index()
	for i, r := range s.Apply(index+1, term, commands) {
		if r.Err != nil {
			t.Fatalf("command %d, %v: %v", i, commands[i], r.Err)
		}
	}
}

func member(id string, incarnation uint64, version uint32) *pb.Member {
	return &pb.Member{Id: id, RaftAddr: id + ":12000", HttpAddr: id + ":11000", Incarnation: incarnation, LogStore: "bolt", CommandVersion: version, Transport: "tcp"}
}

func TestClusterRefuses(t *testing.T) {
	base := []*pb.Command{
		command.InitCluster("one"),
		command.SetMember(member("node0", 10, 3)),
		command.SetMember(member("node1", 11, 2)),
		command.SetMember(member("gone", 12, 2)),
		command.RemoveMember("gone", 12, true),
		command.SetMinVersion(2),
	}
	for _, test := range []struct {
		name string
		c    *pb.Command
		want error
	}{
		{"the same cluster id again", command.InitCluster("one"), nil},
		{"another cluster id", command.InitCluster("two"), ErrOtherCluster},
		{"no cluster id", command.InitCluster(""), ErrOtherCluster},
		{"a member without id", command.SetMember(&pb.Member{Incarnation: 1, CommandVersion: 2}), ErrNoMemberID},
		{"no member at all", command.SetMember(nil), ErrNoMemberID},
		{"a removed incarnation", command.SetMember(member("gone", 12, 2)), ErrRemoved},
		{"a removed incarnation by another name", command.SetMember(member("new", 12, 2)), ErrRemoved},
		{"a new incarnation of a removed member", command.SetMember(member("gone", 13, 2)), nil},
		{"a member too old", command.SetMember(member("node2", 14, 1)), ErrMemberTooOld},
		{"a member of unknown version", command.SetMember(member("node2", 14, 0)), ErrMemberTooOld},
		{"the same minimum", command.SetMinVersion(2), nil},
		{"a lower minimum", command.SetMinVersion(1), ErrMinVersion},
		{"a minimum of 0", command.SetMinVersion(0), ErrMinVersion},
		{"a minimum above a member", command.SetMinVersion(3), ErrMemberTooOld},
		{"the removal of nobody", command.RemoveMember("nobody", 0, true), nil},
		{"an empty command", &pb.Command{}, ErrUnknownCommand},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := applied(t, base...)
			before := s.Summary()
			r := s.Apply(before.Index+1, 0, []*pb.Command{test.c})[0]
			if !errors.Is(r.Err, test.want) {
				t.Fatalf("got %v, want %v", r.Err, test.want)
			}
			if r.Revision != before.Revision || r.Deleted != 0 {
				t.Errorf("got %+v, want revision %d and nothing deleted", r, before.Revision)
			}
			if after := s.Summary(); test.want != nil && after.Checksum != before.Checksum {
				t.Errorf("a refused command changed the state")
			}
		})
	}
}

func TestRemoveMember(t *testing.T) {
	for _, test := range []struct {
		name          string
		c             *pb.Command
		stays, buried bool
	}{
		{"its incarnation", command.RemoveMember("node0", 10, true), false, true},
		{"whatever incarnation", command.RemoveMember("node0", 0, true), false, true},
		{"without tombstone", command.RemoveMember("node0", 10, false), false, false},
		{"an earlier incarnation", command.RemoveMember("node0", 9, false), true, false},
		{"somebody else", command.RemoveMember("node1", 0, true), true, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := applied(t, command.SetMember(member("node0", 10, 1)), test.c)
			if _, stays := s.Member("node0"); stays != test.stays {
				t.Errorf("the member stays: %v, want %v", stays, test.stays)
			}
			if got := s.Removed(10); got != test.buried {
				t.Errorf("Removed is %v, want %v", got, test.buried)
			}
		})
	}
	// An incarnation that another has replaced can still be banned.
	s := applied(t, command.SetMember(member("node0", 10, 1)), command.RemoveMember("node0", 9, true))
	if _, stays := s.Member("node0"); !stays || !s.Removed(9) || s.Removed(10) {
		t.Errorf("member stays: %v; removed: 9 %v, 10 %v", stays, s.Removed(9), s.Removed(10))
	}
	// An unset incarnation does not become a tombstone for all nodes without one.
	s = applied(t, command.SetMember(member("node0", 0, 1)), command.RemoveMember("node0", 0, true))
	if s.Removed(0) || len(s.cluster.removed) != 0 {
		t.Error("incarnation 0 has a tombstone")
	}
}

// A cluster that is recovered from one member keeps the keys, and admits none of the old directories.
func TestForceNewCluster(t *testing.T) {
	reader := member("node0", 10, 1)
	reader.Nonvoting, reader.Drained = true, true
	s := applied(t, command.InitCluster("c1"), command.Write(command.Put([]byte("a"), []byte("1"))),
		command.SetMember(reader), command.SetMember(member("node1", 11, 1)), command.SetMember(member("node2", 0, 1)),
		command.RemoveMember("node3", 13, true), command.GrantLease(time.Minute))
	before := s.Revision()
	s.ForceNewCluster(50, 7, epoch, "c2", "node0")
	sn := s.Snapshot()
	defer sn.Release()
	for name, s := range map[string]*State{"itself": s, "restored": writeAndRestore(t, sn)} {
		members := s.Members()
		if index, term := s.Index(); s.ClusterID() != "c2" || index != 50 || term != 7 || len(members) != 1 || members[0].GetId() != "node0" {
			t.Errorf("%s: cluster %s at index %d of term %d has %v", name, s.ClusterID(), index, term, members)
		}
		if members[0].GetNonvoting() || !members[0].GetDrained() {
			t.Errorf("%s: the only member is %v, and must vote", name, members[0])
		}
		if s.Removed(10) || !s.Removed(11) || s.Removed(0) || !s.Removed(13) || s.Keys() != 1 {
			t.Errorf("%s: removed: 10 %v, 11 %v, 0 %v, 13 %v; %d keys", name, s.Removed(10), s.Removed(11), s.Removed(0), s.Removed(13), s.Keys())
		}
		// The old cluster may have had revisions that this state never saw.
		for _, seen := range []uint64{before, before + 1000} {
			if _, _, err := s.Events(Range{}, Position{Revision: seen}, 0); !errors.As(err, new(*CompactedError)) {
				t.Errorf("%s: a watch since revision %d of the old cluster goes on with error %v", name, seen, err)
			}
		}
		// Leases and sessions that it granted there must not be mistaken for those of the new
		// cluster.
		for _, r := range s.Apply(51, 7, []*pb.Command{command.GrantLease(time.Minute), command.OpenSession()}) {
			if r.Err != nil || r.ID < 1000 {
				t.Errorf("%s: the new cluster grants the id %d, %v", name, r.ID, r.Err)
			}
		}
		applyAll(t, s, command.Write(command.Put([]byte("b"), []byte("2"))))
		if events, _, err := s.Events(Range{}, Position{Revision: s.Revision() - 1}, 0); len(events) != 1 || err != nil {
			t.Errorf("%s: a new watch has %v, %v", name, events, err)
		}
	}
}

func TestTombstonesAreBounded(t *testing.T) {
	s := New()
	for i := range uint64(maxRemoved + 10) {
		applyAll(t, s, command.RemoveMember("node", i+1, true))
	}
	for _, test := range []struct {
		incarnation uint64
		want        bool
	}{{1, false}, {10, false}, {11, true}, {maxRemoved + 10, true}} {
		if got := s.Removed(test.incarnation); got != test.want {
			t.Errorf("Removed(%d) is %v, want %v", test.incarnation, got, test.want)
		}
	}
	sn := s.Snapshot()
	defer sn.Release()
	if got := writeAndRestore(t, sn).Summary(); got != s.Summary() {
		t.Errorf("restored %+v, want %+v", got, s.Summary())
	}
}

func TestMinVersionNeedsAMember(t *testing.T) {
	s := New()
	if got := s.MinVersion(); got != 1 {
		t.Errorf("the first minimum is %d, want 1", got)
	}
	if r := s.Apply(1, 1, []*pb.Command{command.SetMinVersion(2)})[0]; !errors.Is(r.Err, ErrMinVersion) {
		t.Errorf("without members, a minimum of 2 gave %v", r.Err)
	}
	applyAll(t, s, command.SetMember(member("node0", 1, 2)), command.SetMinVersion(2))
	if got := s.MinVersion(); got != 2 {
		t.Errorf("the minimum is %d, want 2", got)
	}
}

func TestMembersAreCopies(t *testing.T) {
	m := member("node0", 1, 1)
	s := applied(t, command.SetMember(m))
	before := s.Summary()
	m.RaftAddr = "changed by the proposer"
	s.Members()[0].RaftAddr = "changed by a reader"
	got, _ := s.Member("node0")
	got.RaftAddr = "changed by another"
	if got, _ := s.Member("node0"); !proto.Equal(got, member("node0", 1, 1)) {
		t.Errorf("the member is now %v", got)
	}
	if _, found := s.Member("node1"); found {
		t.Error("a member that was never set is found")
	}
	if s.Summary() != before {
		t.Error("the summary changed")
	}
}

// Every field of a member counts, also one that is added later.
func TestChecksumCoversEveryMemberField(t *testing.T) {
	seen := map[uint64]protoreflect.Name{applied(t, command.SetMember(&pb.Member{Id: "x"})).Summary().Checksum: "id alone"}
	fields := (&pb.Member{}).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		m := &pb.Member{Id: "x"}
		f := fields.Get(i)
		switch f.Kind() {
		case protoreflect.StringKind:
			if f.IsList() {
				m.ProtoReflect().Mutable(f).List().Append(protoreflect.ValueOfString("y"))
			} else {
				m.ProtoReflect().Set(f, protoreflect.ValueOfString("y"))
			}
		case protoreflect.BoolKind:
			m.ProtoReflect().Set(f, protoreflect.ValueOfBool(true))
		case protoreflect.Uint32Kind:
			m.ProtoReflect().Set(f, protoreflect.ValueOfUint32(9))
		case protoreflect.Uint64Kind:
			m.ProtoReflect().Set(f, protoreflect.ValueOfUint64(9))
		case protoreflect.MessageKind:
			m.ProtoReflect().Mutable(f)
		default:
			t.Fatalf("the field %s has a kind that no test makes", f.Name())
		}
		sum := applied(t, command.SetMember(m)).Summary().Checksum
		if other, taken := seen[sum]; taken {
			t.Errorf("a change of %s has the checksum of %s", f.Name(), other)
		}
		seen[sum] = f.Name()
	}
	for name, key := range map[protoreflect.Name]*pb.MemberKey{"authority": {Authority: "y"}, "hash": {Hash: []byte("y")}} {
		sum := applied(t, command.SetMember(&pb.Member{Id: "x", Key: key})).Summary().Checksum
		if other, taken := seen[sum]; taken {
			t.Errorf("a change of the key's %s has the checksum of %s", name, other)
		}
		seen[sum] = name
	}
}

func TestAnnouncements(t *testing.T) {
	announce := func(id uint64) *pb.Command {
		return command.AnnounceMember(&pb.Announcement{EtcdId: id, PeerUrls: []string{"http://a:1"}})
	}
	s := New()
	if err := s.Apply(1, 1, []*pb.Command{announce(1)})[0].Err; !errors.Is(err, ErrMinVersion) {
		t.Errorf("before version 9: got %v, want %v", err, ErrMinVersion)
	}
	s.upgradeTo(version9)
	backup := snapshotOf(t, s)
	want := func(when string, ids ...uint64) {
		t.Helper()
		var got []uint64
		for _, a := range restored(t, s).Announcements() {
			got = append(got, a.GetEtcdId())
		}
		if !slices.Equal(got, ids) {
			t.Errorf("%s: got the announcements %v, want %v", when, got, ids)
		}
	}
	applyAll(t, s, announce(3), announce(1), announce(2), announce(3), command.WithdrawMember(2), command.WithdrawMember(9))
	want("at first", 3, 1)
	applyAll(t, s, command.SetMember(&pb.Member{Id: "x", EtcdId: 3, Joining: true}))
	want("while a member joins", 3, 1)
	applyAll(t, s, command.SetMember(&pb.Member{Id: "x", EtcdId: 3}))
	want("once it has joined", 1)
	s = follow(t, s, restoration(1, backup, len(backup), false)...)
	want("after a restore", 1)
	s.ForceNewCluster(100, 1, time.Time{}, "new", "x")
	want("after a recovery")
	if m, _ := s.Member("x"); m.GetEtcdId() != 3 {
		t.Errorf("the survivor is %v, want the id 3", m)
	}
}

func TestChecksumCoversAnnouncements(t *testing.T) {
	seen := map[uint64]bool{newCluster().hash: true}
	for _, a := range []*pb.Announcement{
		{EtcdId: 1},
		{EtcdId: 2},
		{EtcdId: 1, Learner: true},
		{EtcdId: 1, TimeMs: 1},
		{EtcdId: 1, PeerUrls: []string{"a"}},
		{EtcdId: 1, Replaces: "a"},
		{EtcdId: 1, Drained: true},
	} {
		hash := newCluster().changed(func(c *cluster) { c.announced = []*pb.Announcement{a} }).hash
		if seen[hash] {
			t.Errorf("%v has the checksum of another state", a)
		}
		seen[hash] = true
	}
}

const (
	open     = pb.Encryption_ENCRYPTION_UNSPECIFIED
	accepted = pb.Encryption_ENCRYPTION_ACCEPTED
	sent     = pb.Encryption_ENCRYPTION_SENT
	required = pb.Encryption_ENCRYPTION_REQUIRED
)

// atChange returns the record of a member that has carried out a change.
func atChange(id string, incarnation, change uint64) *pb.Command {
	m := member(id, incarnation, 3)
	m.EncryptionChange = change
	return command.SetMember(m)
}

// Each step waits for all members, in both directions, and snapshots preserve the progress.
func TestEncryptionStepsWaitForAllMembers(t *testing.T) {
	s := New()
	reached := func(change uint64) {
		t.Helper()
		for i, id := range []string{"node0", "node1"} {
			if change > 0 {
				if r := applyNewest(s, command.EncryptionStep(s.Encryption().Step^1, "")); !errors.Is(r.Err, ErrEncryptionStep) {
					t.Errorf("%d members had carried out change %d, and the next step gave %v", i, change, r.Err)
				}
			}
			if r := applyNewest(s, atChange(id, uint64(i+1), change)); r.Err != nil {
				t.Fatal(r.Err)
			}
		}
	}
	reached(0)
	for i, goal := range []pb.Encryption{required, open, sent} {
		if r := applyNewest(s, command.EncryptionGoal(goal)); r.Err != nil {
			t.Fatal(r.Err)
		}
		for {
			next, found := s.Encryption().Next()
			if !found {
				break
			}
			authority := ""
			if s.Encryption().Step == open {
				authority = "authority"
			}
			if r := applyNewest(s, command.EncryptionStep(next, authority)); r.Err != nil {
				t.Fatalf("to %v: %v", next, r.Err)
			}
			s = restored(t, s)
			reached(s.Encryption().Changes)
		}
		want := Encryption{goal, goal, []string{"authority", "", "authority"}[i], []uint64{3, 6, 8}[i]}
		if got := s.Encryption(); got != want {
			t.Errorf("it came to %+v, want %+v", got, want)
		}
	}
}

func TestEncryptionStepsAreNotSkipped(t *testing.T) {
	s := New()
	for _, c := range []*pb.Command{atChange("node0", 1, 0), atChange("node1", 2, 0)} {
		applyNewest(s, c)
	}
	if r := applyNewest(s, command.EncryptionStep(sent, "")); !errors.Is(r.Err, ErrEncryptionStep) {
		t.Errorf("a leap to %v gave %v", sent, r.Err)
	}
	applyNewest(s, command.EncryptionStep(accepted, "a"))
	for _, c := range []*pb.Command{atChange("node0", 1, 1), atChange("node1", 2, 1)} {
		applyNewest(s, c)
	}
	if r := applyNewest(s, command.EncryptionStep(required, "")); !errors.Is(r.Err, ErrEncryptionStep) {
		t.Errorf("a leap to %v gave %v", required, r.Err)
	}
}

func TestClusterBootstrappedWithEncryption(t *testing.T) {
	s := New()
	for _, c := range []*pb.Command{atChange("node0", 1, 0), atChange("node1", 2, 0), command.EncryptionStep(required, "a")} {
		if r := applyNewest(s, c); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	if got, want := s.Encryption(), (Encryption{required, required, "a", 1}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	// The nodes trust another authority by then, and have nothing to carry out.
	if r := applyNewest(s, command.EncryptionStep(required, "b")); r.Err != nil {
		t.Fatal(r.Err)
	}
	if got, want := s.Encryption(), (Encryption{required, required, "b", 1}); got != want {
		t.Errorf("with another authority: got %+v, want %+v", got, want)
	}
}

// The node that holds the CA's key may be lost before any node has a certificate.
func TestAuthorityIsReplacedBeforeEncryption(t *testing.T) {
	s := New()
	for _, c := range []*pb.Command{atChange("node0", 1, 0), atChange("node1", 2, 0), command.EncryptionStep(accepted, "lost")} {
		if r := applyNewest(s, c); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	if r := applyNewest(s, command.EncryptionStep(accepted, "new")); r.Err != nil || s.Encryption().Authority != "new" || s.Encryption().Changes != 2 {
		t.Errorf("another authority gave %v, %+v", r.Err, s.Encryption())
	}
	if r := applyNewest(s, command.EncryptionStep(accepted, "new")); r.Err != nil || s.Encryption().Changes != 2 {
		t.Errorf("the same again gave %v, %+v", r.Err, s.Encryption())
	}
	for _, c := range []*pb.Command{atChange("node0", 1, 2), atChange("node1", 2, 2), command.EncryptionStep(sent, "")} {
		if r := applyNewest(s, c); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	if r := applyNewest(s, command.EncryptionStep(accepted, "third")); !errors.Is(r.Err, ErrEncryptionStep) {
		t.Errorf("once it is in use, another authority gave %v, %+v", r.Err, s.Encryption())
	}
}

func TestEncryptionNeedsTheVersion(t *testing.T) {
	for _, c := range []*pb.Command{command.EncryptionGoal(required), command.EncryptionStep(accepted, "")} {
		if r := applyOne(New(), c); !errors.Is(r.Err, ErrMinVersion) {
			t.Errorf("in an old entry, %v gave %v", c, r.Err)
		}
	}
}

// Replicas that disagree about the encryption must notice.
func TestChecksumCoversEncryption(t *testing.T) {
	seen := map[uint64]*pb.Command{}
	for _, c := range []*pb.Command{command.Noop(), command.EncryptionGoal(accepted), command.EncryptionGoal(sent), command.EncryptionStep(accepted, ""), command.EncryptionStep(accepted, "a"), command.EncryptionStep(required, "")} {
		s := New()
		if r := applyNewest(s, c); r.Err != nil {
			t.Fatal(r.Err)
		}
		sum := s.Summary().Checksum
		if other, taken := seen[sum]; taken {
			t.Errorf("%v has the checksum of %v", c, other)
		}
		seen[sum] = c
	}
}
