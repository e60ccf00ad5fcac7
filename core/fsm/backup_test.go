package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// restoration returns the commands that restore a backup, in parts of the given size.
func restoration(id uint64, backup []byte, part int, access bool) []*pb.Command {
	var commands []*pb.Command
	for at := 0; at < len(backup); at += part {
		commands = append(commands, command.StageBackup(id, uint64(at), backup[at:min(at+part, len(backup))]))
	}
	return append(commands, command.RestoreBackup(id, uint64(len(backup)), access))
}

// follow applies each command in its own entry, and returns the resulting state.
func follow(t testing.TB, s *State, commands ...*pb.Command) *State {
	t.Helper()
	for _, c := range commands {
		if r := applyNewest(s, c); r.Err != nil {
			t.Fatalf("%v: %v", c, r.Err)
		}
		if next := s.Successor(); next != nil {
			s = next
		}
	}
	return s
}

func put(key, value string) *pb.Command {
	return command.Write(command.Put([]byte(key), []byte(value)))
}

// The running cluster gets the backup's data and keeps its own identity.
func TestRestoreBackup(t *testing.T) {
	then := follow(t, New(), command.InitCluster("old"), command.SetMember(member("node9", 9, 3)), put("a", "1"), put("gone", "1"), put("b", "1"),
		command.GrantLease(time.Minute), command.Write(command.PutLeased([]byte("leased"), nil, 1)),
		command.Configure(&pb.Settings{MaxOperations: new(uint64(7))}), command.OpenSession())
	backup := snapshotOf(t, then)
	for _, restarted := range []bool{false, true} {
		for _, part := range []int{50, 1 << 20} {
			s := follow(t, New(), command.InitCluster("new"), command.SetMember(member("node0", 1, 3)), put("a", "2"), put("c", "2"), put("c", "3"),
				command.GrantLease(time.Minute), command.KeepLease(1), command.GrantLease(time.Minute), put("b", "1"), put("b", "2"), put("b", "3"), put("b", "4"))
			before, reader := s.Revision(), s
			all := restoration(5, backup, part, false)
			for i, c := range all {
				if s = follow(t, s, c); restarted && i < len(all)-1 {
					s = restored(t, s)
				}
				if _, _, found := s.Get([]byte("c")); found != (i < len(all)-1) {
					t.Fatalf("after step %d of %d, a key that is not in the backup is there: %v", i+1, len(all), found)
				}
			}
			s = follow(t, s, all[len(all)-1]) // whose answer was lost
			page, err := s.List(Query{})
			if err != nil || len(page.Items) != 4 || page.Items[0].Value.String() != "1" || s.Revision() <= before {
				t.Errorf("it has %+v at revision %d, %v", page, s.Revision(), err)
			}
			if _, found := s.Member("node0"); !found || s.ClusterID() != "new" || s.Limits().Operations != 7 || len(s.Members()) != 1 {
				t.Errorf("the cluster is %s with %v, and the limits %+v", s.ClusterID(), s.Members(), s.Limits())
			}
			if l, keys, err := s.Lease(1); err != nil || len(keys) != 1 || l.Generation < 3 {
				t.Errorf("the lease is %+v with %v, %v: who meant the other could end it", l, keys, err)
			}
			if _, _, err := s.Events(Range{}, Position{Revision: before}, 0); !errors.As(err, new(*CompactedError)) {
				t.Errorf("who watches is not told of a gap: %v", err)
			}
			if _, _, found := reader.Get([]byte("c")); !found && !restarted {
				t.Error("who reads the state of before sees another")
			}
			if r := applyNewest(s, command.InSession(command.Noop(), 2, 1, 0)); !errors.Is(r.Err, ErrNoSession) {
				t.Errorf("a session of the backup goes on: %+v", r)
			}
			checkInside(t, s)
			if again := restored(t, s); again.Summary() != s.Summary() {
				t.Errorf("restored again, it is %+v and not %+v", again.Summary(), s.Summary())
			}
		}
	}
}

// A restore can share its entry with other commands. The effects of earlier ones are lost, and
// those of later ones remain.
func TestRestoreBackupWithinAnEntry(t *testing.T) {
	backup := snapshotOf(t, follow(t, New(), put("a", "1")))
	s := follow(t, New(), put("b", "1"))
	commands := append([]*pb.Command{put("before", "1")}, restoration(1, backup, 1<<20, false)...)
	commands = append(commands, put("behind", "1"))
	results := s.ApplyEntry(Entry{Index: 9, Term: 1, Version: command.Version, Commands: commands}, nil)
	next := s.Successor()
	if next == nil {
		t.Fatalf("it was not restored: %+v", results)
	}
	// A reader that waits for this entry must not take the old state for its result.
	if old, _ := s.Index(); old >= 9 {
		t.Errorf("the replaced state has index %d, want one before the restore", old)
	}
	page, _ := next.List(Query{})
	index, _ := next.Index()
	if len(page.Items) != 2 || page.Items[0].Key != "a" || page.Items[1].Key != "behind" || index != 9 || results[3].Revision != next.Revision() {
		t.Errorf("it has %+v at index %d, and the results %+v", page.Items, index, results)
	}
}

func TestRejectedRestores(t *testing.T) {
	backup := snapshotOf(t, follow(t, New(), put("a", "1")))
	newer := bytes.Clone(backup)
	newer[len(snapshotMagic)]++
	damaged := bytes.Clone(backup)
	damaged[len(damaged)/2]++
	size := uint64(len(backup))
	for _, test := range []struct {
		name     string
		commands []*pb.Command
		want     error
	}{
		{"nothing", []*pb.Command{command.RestoreBackup(1, 0, false)}, ErrStaged},
		{"a part that is missing", []*pb.Command{command.StageBackup(1, 0, backup[:9]), command.StageBackup(1, 10, backup[10:])}, ErrStaged},
		{"another's parts", []*pb.Command{command.StageBackup(1, 0, backup), command.StageBackup(2, 0, backup), command.RestoreBackup(1, size, false)}, ErrStaged},
		{"another size", []*pb.Command{command.StageBackup(1, 0, backup), command.RestoreBackup(1, size+1, false)}, ErrStaged},
		{"a newer backup", restoration(1, newer, 1<<20, false), ErrBackup},
		{"a damaged backup", restoration(1, damaged, 1<<20, false), ErrBackup},
		{"half a backup", restoration(1, backup[:size/2], 1<<20, false), ErrBackup},
		{"something else", restoration(1, []byte("keys and values"), 1<<20, false), ErrBackup},
		{"one that was given up", []*pb.Command{command.StageBackup(1, 0, backup), command.StageBackup(1, 0, nil), command.RestoreBackup(1, size, false)}, ErrStaged},
	} {
		s := follow(t, New(), put("b", "1"))
		var r Result
		for _, c := range test.commands {
			r = applyNewest(s, c)
		}
		if !errors.Is(r.Err, test.want) || s.Successor() != nil || s.Keys() != 1 {
			t.Errorf("%s gave %+v, want %v", test.name, r, test.want)
		}
	}
}

// The running cluster keeps its users unless the backup's are requested, and then the requester
// must still be able to change them.
func TestRestoreUsers(t *testing.T) {
	root := func(name string) *pb.Command {
		return command.AddUser(&pb.User{Name: name, Roles: []string{access.Root}})
	}
	then := follow(t, New(), command.OpenSession(), root("anna"), command.As(command.GrantLease(time.Minute), 2), root("ben"), command.As(command.GrantLease(time.Minute), 4))
	backup := snapshotOf(t, then)
	now := func() *State { return follow(t, New(), root("anna"), root("carl"), command.Enforce(true)) }
	names := func(s *State) (all []string) {
		for _, u := range s.Access().Users() {
			all = append(all, u.Name())
		}
		return all
	}
	s := follow(t, now(), restoration(1, backup, 1<<20, false)...)
	if got := fmt.Sprint(names(s), s.Access().Enforced()); got != "[anna carl] true" {
		t.Errorf("without being asked for, the users are %s", got)
	}
	annas, _ := s.FindLease(3)
	bens, _ := s.FindLease(5)
	if annas.Owner != 1 || bens.Owner != noUser {
		t.Errorf("anna's lease belongs to %d, and that of ben, who is not here, to %d", annas.Owner, bens.Owner)
	}
	all := restoration(1, backup, 1<<20, true)
	command.As(all[len(all)-1], 1)
	s = follow(t, now(), all...)
	if got := fmt.Sprint(names(s), s.Access().Enforced()); got != "[anna ben] true" {
		t.Errorf("asked for by anna, the users are %s", got)
	}
	s = now()
	command.As(all[len(all)-1], 2)
	follow(t, s, all[:len(all)-1]...)
	if r := applyNewest(s, all[len(all)-1]); !errors.Is(r.Err, access.ErrNoRoot) || s.Successor() != nil {
		t.Errorf("carl, who is not in the backup, locks himself out: %+v", r)
	}
}

func TestRestoreRevivesNoJoinToken(t *testing.T) {
	token := func(kind pb.Token_Kind) *pb.Command {
		return command.AddToken(&pb.Token{User: 1, Kind: kind, SecretHash: []byte{1}})
	}
	s := follow(t, New(), command.AddUser(&pb.User{Name: "root", Roles: []string{access.Root}}), token(pb.Token_KIND_JOIN), token(pb.Token_KIND_PROGRAM))
	backup := snapshotOf(t, s)
	s = follow(t, follow(t, s, command.RevokeTokens(2)), restoration(1, backup, 1<<20, true)...)
	if got := s.Access().Tokens(); len(got) != 1 || got[0].GetKind() != pb.Token_KIND_PROGRAM {
		t.Errorf("got the tokens %v, want only that of the program", got)
	}
}

func TestDescribe(t *testing.T) {
	s := follow(t, New(), command.InitCluster("one"), command.SetMember(member("node0", 1, 3)), put("a", "1"), command.AddUser(&pb.User{Name: "anna"}))
	backup := snapshotOf(t, s)
	d, err := Describe(bytes.NewReader(backup))
	if err != nil || d.ClusterID != "one" || d.Revision != 1 || d.Keys != 1 || d.Users != 1 || len(d.Members) != 1 || d.Bytes != int64(len(backup)) || d.Version != command.Version {
		t.Errorf("it is %+v, %v", d, err)
	}
}

// A backup composed from a state's keys and leases restores that state, with revisions continuing
// above it.
func TestCompose(t *testing.T) {
	from := follow(t, New(), command.SetMember(member("node0", 1, command.Version)), command.SetMinVersion(command.Version),
		command.GrantLease(time.Minute), command.Write(command.PutLeased([]byte("a"), []byte("1"), 1), command.Put([]byte("b"), nil)),
		put("b", "2"), put("gone", "1"), command.Write(command.Delete([]byte("gone"))), put("\xff\x00", strings.Repeat("long", blockTarget)))
	page, err := from.List(Query{})
	if err != nil {
		t.Fatal(err)
	}
	leases := []Lease{{ID: 1, TTL: time.Minute}, {ID: 1 << 62, TTL: time.Second}}
	var backup bytes.Buffer
	c, err := Compose(&backup, 1000, &pb.Settings{MaxOperations: new(uint64(7))})
	if err != nil {
		t.Fatal(err)
	}
	for _, kv := range page.Items {
		if err := c.Add(kv); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.End(leases); err != nil {
		t.Fatal(err)
	}
	running := follow(t, New(), command.InitCluster("new"), command.SetMember(member("node0", 1, command.Version)), command.SetMinVersion(command.Version))
	s := follow(t, running, restoration(1, backup.Bytes(), 1<<20, false)...)
	got, err := s.List(Query{})
	if err != nil || !reflect.DeepEqual(got.Items, page.Items) || s.Revision() != 1001 || s.Limits().Operations != 7 || s.ClusterID() != "new" {
		t.Errorf("it has %v at revision %d, %v; want %v", got.Items, s.Revision(), err, page.Items)
	}
	if l, keys, err := s.Lease(1); err != nil || l.TTL != time.Minute || fmt.Sprint(keys) != "[a]" || len(s.Leases()) != 2 {
		t.Errorf("its leases are %v, and one has %v, %v", s.Leases(), keys, err)
	}
	checkInside(t, s)
	if r := applyNewest(s, command.GrantLease(time.Minute)); r.Err != nil || r.ID != 2 {
		t.Errorf("the next lease is %+v, not 2", r)
	}
}

// Input that no restore would accept is rejected before anything is sent.
func TestComposeRefuses(t *testing.T) {
	good := KeyValue{Key: "b", CreateRevision: 2, ModRevision: 3, Version: 2}
	with := func(change func(*KeyValue)) KeyValue {
		kv := good
		change(&kv)
		return kv
	}
	for name, test := range map[string]struct {
		keys   []KeyValue
		leases []Lease
		want   error
	}{
		"a key twice":                       {keys: []KeyValue{good, good}},
		"keys out of order":                 {keys: []KeyValue{good, with(func(kv *KeyValue) { kv.Key = "a" })}},
		"no key":                            {keys: []KeyValue{with(func(kv *KeyValue) { kv.Key = "" })}},
		"a key that is too long":            {keys: []KeyValue{with(func(kv *KeyValue) { kv.Key = strings.Repeat("k", maxKey+1) })}, want: ErrTooLarge},
		"a key of the future":               {keys: []KeyValue{with(func(kv *KeyValue) { kv.ModRevision = 10 })}},
		"a key that was changed before all": {keys: []KeyValue{with(func(kv *KeyValue) { kv.ModRevision = 1 })}},
		"a key that was never written":      {keys: []KeyValue{with(func(kv *KeyValue) { kv.Version = 0 })}},
		"a key whose lease is not there":    {keys: []KeyValue{with(func(kv *KeyValue) { kv.Lease = 5 })}, leases: []Lease{{ID: 4, TTL: time.Second}}, want: ErrNoLease},
		"a lease twice":                     {leases: []Lease{{ID: 4, TTL: time.Second}, {ID: 4, TTL: time.Second}}},
		"a lease without time":              {leases: []Lease{{ID: 4}}},
	} {
		t.Run(name, func(t *testing.T) {
			c, err := Compose(io.Discard, 9, &pb.Settings{})
			if err != nil {
				t.Fatal(err)
			}
			for _, kv := range test.keys {
				err = errors.Join(err, c.Add(kv))
			}
			if err = errors.Join(err, c.End(test.leases)); err == nil || test.want != nil && !errors.Is(err, test.want) {
				t.Errorf("it gave %v, want %v", err, test.want)
			}
		})
	}
	if _, err := Compose(io.Discard, 9, &pb.Settings{MaxOperations: new(uint64(0))}); !errors.Is(err, ErrSetting) {
		t.Errorf("settings that cannot be gave %v", err)
	}
}

// An exact restore keeps nothing of the limits that it replaces, and they do not hinder it.
func TestExactRestore(t *testing.T) {
	s := follow(t, New(), command.InitCluster("own"), command.Configure(&pb.Settings{MaxOperations: new(uint64(7))}), put("a", "1"), put("a", "2"))
	saved, before, history := snapshotOf(t, s), s.cluster, s.JournalSize()
	wrong := follow(t, New(), command.InitCluster("other"), command.SetQuota([]byte("a"), 0, 1), command.Configure(&pb.Settings{
		QuotaBytes: new(uint64(10)), MaxRequestsPerSecond: new(uint64(1)), JournalBytes: new(uint64(0)), HistoryBytes: new(uint64(64 << 20)),
	}))
	s = follow(t, s, restoration(1, snapshotOf(t, wrong), 1<<20, false)...)
	undo := restoration(2, saved, 1<<20, false)
	if err := applyNewest(s, undo[0]).Err; !errors.Is(err, ErrFull) {
		t.Errorf("an ordinary upload: got %v, want %v", err, ErrFull)
	}
	undo[0].GetStageBackup().Exact, undo[1].GetRestoreBackup().Exact = true, true
	s = follow(t, s, append(undo, command.Noop())...)
	if s.cluster.hash != before.hash || len(s.quotas.allLimits()) > 0 || s.JournalSize() != history {
		t.Errorf("got the settings %v, the quotas %v and a journal of %d bytes, want %v, none and %d",
			s.cluster.settings, s.quotas.allLimits(), s.JournalSize(), before.settings, history)
	}
}

// Replicas share an upload, but it never gets into a backup or out of one, and only its id aborts it.
func TestUploadStaysOutOfBackups(t *testing.T) {
	s := follow(t, New(), put("a", "1"), command.StageBackup(7, 0, []byte("part")), command.StageBackup(8, 0, nil))
	if got := restored(t, s).Upload(); got.ID != 7 || got.Size != 4 {
		t.Errorf("a replica has the upload %+v, want 4 bytes with id 7", got)
	}
	var backup bytes.Buffer
	pinned := s.Backup()
	defer pinned.Release()
	if _, err := pinned.WriteTo(&backup); err != nil {
		t.Fatal(err)
	}
	if got, err := Restore(&backup); err != nil || got.Upload().Size != 0 || got.Keys() != 1 {
		t.Errorf("the backup has an upload, lacks the key, or is invalid: %v", err)
	}
	if got := follow(t, New(), restoration(1, snapshotOf(t, s), 1<<20, false)...).Upload(); got.Size != 0 || got.Restored != 1 {
		t.Errorf("after the restore of an older release's backup: got %+v, want no upload", got)
	}
	if got := follow(t, s, command.StageBackup(7, 0, nil)).Upload(); got.Size != 0 {
		t.Errorf("after it was aborted: got %+v, want no upload", got)
	}
}

func TestUploadLimit(t *testing.T) {
	small := &pb.Settings{QuotaBytes: new(uint64(1 << 20))}
	for _, test := range []struct {
		name string
		c    *pb.Command
		want uint64
	}{
		{"derived quota", command.ConfigureDefaults(small), defaultQuota},
		{"explicit quota", command.Configure(small), 1 << 20},
		{"no quota", command.ConfigureDefaults(&pb.Settings{QuotaBytes: new(uint64(0))}), 0},
	} {
		s := follow(t, New(), test.c)
		if got := s.UploadLimit(); got != test.want {
			t.Errorf("%s: got %d, want %d", test.name, got, test.want)
		}
	}
}

// The expanded size is close to the heap that the restored state takes, unless its values compress.
func TestExpandedSize(t *testing.T) {
	for _, test := range []struct {
		name                string
		keys, writes, bytes int
		leased              bool
	}{
		{"small keys", 30_000, 30_000, 1, false},
		{"large values", 30, 30, 500_000, false},
		{"values that waste a page", 300, 300, 32_800, false},
		{"history", 10, 10_000, 1000, false},
		{"leases", 10_000, 10_000, 1, true},
	} {
		s, value := New(), randomBytes(test.bytes)
		for i := range test.writes {
			var lease uint64
			if test.leased {
				lease = applyNewest(s, command.GrantLease(time.Hour)).ID
			}
			applyNewest(s, command.Write(command.PutLeased(fmt.Append(nil, "key/", i%test.keys), value, lease)))
		}
		backup, footprint := snapshotOf(t, s), s.Footprint()
		d, err := Describe(bytes.NewReader(backup))
		if err != nil {
			t.Fatal(err)
		}
		loaded, err := Restore(bytes.NewReader(backup))
		if err != nil {
			t.Fatal(err)
		}
		with := liveHeap()
		runtime.KeepAlive(loaded)
		used := uint64(with - liveHeap())
		runtime.KeepAlive(backup)
		t.Logf("%s: expanded size %d, footprint %d, heap %d", test.name, d.ExpandedBytes, footprint, used)
		if d.ExpandedBytes < used/10*9 || d.ExpandedBytes > 2*used || footprint < used/4*3 {
			t.Errorf("%s: got %d bytes and a footprint of %d, but the state takes %d", test.name, d.ExpandedBytes, footprint, used)
		}
	}
}

// The retry of a restore gets the restore's own revision, although writes have followed it.
func TestRepeatedRestoreKeepsItsRevision(t *testing.T) {
	commands := restoration(1, snapshotOf(t, follow(t, New(), put("a", "1"))), 1<<20, false)
	s := follow(t, New(), commands...)
	want := s.Revision()
	s = restored(t, follow(t, s, put("b", "1")))
	if r := applyNewest(s, commands[1]); r.Err != nil || r.Revision != want || s.Keys() != 2 {
		t.Errorf("got %+v and %d keys, want revision %d and 2 keys", r, s.Keys(), want)
	}
}
