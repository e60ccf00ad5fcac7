package command

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// everyCommand holds one of each operation.
func everyCommand() []*pb.Command {
	return []*pb.Command{
		Noop(),
		Write(),
		Write(Put([]byte("key"), []byte("value")), Put([]byte("empty"), nil), Delete([]byte("gone"))),
		InitCluster("cluster"),
		SetMember(&pb.Member{Id: "node0", RaftAddr: "r", HttpAddr: "h", Incarnation: 7, LogStore: "wal", CommandVersion: 1, Joining: true, Transport: "tcp"}),
		RemoveMember("node0", 7, true),
		SetMinVersion(1),
		Write(PutLeased([]byte("leased"), []byte("value"), 3), DeleteRange([]byte("from"), nil)),
		WithKey(Txn(
			[]*pb.Compare{
				CompareValue([]byte("key"), Equal, nil), CompareVersion([]byte("key"), NotEqual, 1),
				CompareCreateRevision([]byte("key"), Less, 2), CompareModRevision([]byte("key"), Greater, 3),
				CompareExists([]byte("key"), Equal, false),
			},
			[]*pb.Operation{Do(Put([]byte("key"), nil)), Get([]byte("key"))},
			[]*pb.Operation{Do(DeleteRange(nil, []byte("to")))},
		), []byte("request"), 5),
		Txn(
			[]*pb.Compare{CompareLease([]byte("key"), Equal, 3), ForAll(CompareVersion(nil, Equal, 0), []byte("to"))},
			[]*pb.Operation{
				Scan(&pb.Scan{From: []byte("from"), To: []byte("to"), Limit: 1, KeysOnly: true, CountOnly: true, Revision: 2}),
				Nested(&pb.Txn{Success: []*pb.Operation{Get([]byte("key"))}}),
				Do(&pb.Mutation{Key: []byte("key"), Action: &pb.Mutation_Put{Put: []byte{}}, KeepValue: true, KeepLease: true, Previous: true}),
			}, nil,
		),
		Txn(nil, []*pb.Operation{Do(Put([]byte("key"), nil)), Do(Delete([]byte("gone")))}, nil), compareAndSwap(3),
		GrantLeaseWithID(9, time.Minute), Compact(3), CompactLossless(3),
		GrantLease(time.Minute), KeepLease(3), RevokeLease(3, 1), AgeLeases(2, time.Second),
		OpenSession(), CloseSession(4), InSession(Noop(), 4, 2, 1),
		Configure(&pb.Settings{QuotaBytes: proto.Uint64(1 << 30)}),
		StageBackup(1, 2, []byte("part")), RestoreBackup(1, 6, true),
		RenewHistoryHold(), ReleaseHistoryHold(0), CapHistoryHold(1),
		WithMessage(Write(Put([]byte("key"), nil)), "why"), Purge([]byte("a"), []byte("b")),
		Revert(&pb.Revert{From: []byte("a"), To: []byte("b"), Revision: 1, ExpectedRevision: 2, Partial: true}),
		AnnounceMember(&pb.Announcement{EtcdId: 1, PeerUrls: []string{"http://a:1"}, Learner: true, TimeMs: 2}), WithdrawMember(1),
		SetQuota([]byte("a"), 1, 2),
		ReportArchive(&pb.Archive{Name: "a", ToMs: 1}), ForgetArchive("a"),
		As(Write(Delete([]byte("key"))), 7),
		AddUser(&pb.User{Name: "anna", Password: "hash", Roles: []string{"root", "app"}}), DeleteUser("anna"), SetPassword("anna", "hash"),
		GrantRole("anna", "app"), RevokeRole("anna", "app"), DeleteRole("app"),
		AddRole(&pb.Role{Name: "app", Permissions: []*pb.Permission{{From: []byte("a"), To: []byte("b"), Read: true}}, Rights: []pb.Right{pb.Right_RIGHT_BACKUP}}),
		Grant(&pb.RolePermission{Role: "app", Permission: &pb.Permission{Write: true}}), Revoke(&pb.RolePermission{Role: "app", Right: pb.Right_RIGHT_METRICS}),
		AddToken(&pb.Token{User: 7, Kind: pb.Token_KIND_LOGIN, SecretHash: []byte("hash"), CreatedMs: 1}), RevokeTokens(8, 9), UseToken(8, 5), Enforce(true),
		EncryptionGoal(pb.Encryption_ENCRYPTION_REQUIRED), EncryptionStep(pb.Encryption_ENCRYPTION_ACCEPTED, ""),
	}
}

// compareAndSwap returns the transaction with which Kubernetes updates an object.
func compareAndSwap(revision uint64) *pb.Command {
	key := []byte("key")
	return Txn(
		[]*pb.Compare{CompareModRevision(key, Equal, revision)},
		[]*pb.Operation{Do(Put(key, []byte("value")))},
		[]*pb.Operation{Scan(&pb.Scan{From: key, To: []byte("key\x00"), Limit: 1})},
	)
}

func entryOf(t rapid.TB, commands ...*pb.Command) []byte {
	t.Helper()
	entry, size := []byte{Version}, 1
	for _, c := range commands {
		var err error
		if entry, err = Append(entry, c); err != nil {
			t.Fatal(err)
		}
		if size += Size(c); len(entry) != size {
			t.Fatalf("the entry has %d bytes, and Size says %d", len(entry), size)
		}
	}
	return entry
}

// protobufEntry encodes the entry with protobuf alone, as in old logs.
func protobufEntry(t testing.TB, commands ...*pb.Command) []byte {
	t.Helper()
	b, err := proto.MarshalOptions{}.MarshalAppend([]byte{Version}, &pb.Entry{Commands: commands})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func checkEqual(t rapid.TB, got, want []*pb.Command) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("%d commands came back of %d", len(got), len(want))
	}
	for i := range want {
		if !proto.Equal(got[i], want[i]) {
			t.Fatalf("command %d is %v, want %v", i, got[i], want[i])
		}
	}
}

func TestEveryOperationIsTested(t *testing.T) {
	tested := map[protoreflect.Name]bool{}
	for _, c := range everyCommand() {
		m := c.ProtoReflect()
		tested[m.WhichOneof(m.Descriptor().Oneofs().ByName("op")).Name()] = true
	}
	ops := (&pb.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("op").Fields()
	for i := range ops.Len() {
		if name := ops.Get(i).Name(); !tested[name] {
			t.Errorf("no test uses the operation %s", name)
		}
	}
}

func TestDecodeRoundTrip(t *testing.T) {
	want := everyCommand()
	var d Decoder
	for _, entry := range [][]byte{entryOf(t, want...), protobufEntry(t, want...), entryOf(t, want[2:]...)} {
		got, err := d.Decode(entry)
		if err != nil {
			t.Fatal(err)
		}
		checkEqual(t, got, want[len(want)-len(got):])
	}
}

func TestEntryHasATime(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_123)
	var d Decoder
	for _, tt := range []struct {
		version     byte
		given, want time.Time
	}{
		{8, now, now},
		{7, now, time.Time{}},
		{8, time.Unix(-1, 0), time.Time{}},
		{8, now.AddDate(9000, 0, 0), time.UnixMilli(maxTime)},
	} {
		entry := entryOf(t, Noop())
		entry[0] = tt.version
		if got, err := d.Decode(AppendTime(entry, tt.given)); err != nil || len(got) != 1 || !d.Time().Equal(tt.want) {
			t.Errorf("version %d at %v: got %v at %v, %v, want one command at %v", tt.version, tt.given, got, d.Time(), err, tt.want)
		}
	}
}

func TestDecodeReadsEveryVersion(t *testing.T) {
	entry := entryOf(t, everyCommand()...)
	for v := firstVersion; v <= Version; v++ {
		entry[0] = byte(v)
		got, err := Decode(entry)
		if err != nil || VersionOf(entry) != uint32(v) {
			t.Fatalf("version %d gave %v, %v", VersionOf(entry), got, err)
		}
		checkEqual(t, got, everyCommand())
	}
}

// The generator fills every field of the schema, so new fields are tested automatically.
func TestDecodeRoundTripsEveryField(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		want := make([]*pb.Command, rapid.IntRange(0, 4).Draw(t, "commands"))
		entry := []byte{Version}
		for i := range want {
			want[i] = &pb.Command{}
			fill(t, want[i].ProtoReflect())
			var err error
			if entry, err = Append(entry, want[i]); err != nil {
				t.Fatal(err)
			}
		}
		got, err := Decode(entry)
		if err != nil {
			t.Fatal(err)
		}
		checkEqual(t, got, want)
	})
}

func fill(t *rapid.T, m protoreflect.Message) {
	descriptor := m.Descriptor()
	for i := range descriptor.Oneofs().Len() {
		choices := descriptor.Oneofs().Get(i).Fields()
		fillField(t, m, choices.Get(rapid.IntRange(0, choices.Len()-1).Draw(t, "choice")))
	}
	for i := range descriptor.Fields().Len() {
		if f := descriptor.Fields().Get(i); f.ContainingOneof() == nil {
			fillField(t, m, f)
		}
	}
}

func fillField(t *rapid.T, m protoreflect.Message, f protoreflect.FieldDescriptor) {
	switch {
	case f.IsList():
		list := m.Mutable(f).List()
		for range rapid.IntRange(0, 3).Draw(t, "length") {
			if f.Message() == nil {
				list.Append(scalar(t, f))
			} else {
				fill(t, list.AppendMutable().Message())
			}
		}
	case f.Message() != nil:
		fill(t, m.Mutable(f).Message())
	default:
		m.Set(f, scalar(t, f))
	}
}

func scalar(t *rapid.T, f protoreflect.FieldDescriptor) protoreflect.Value {
	switch name := string(f.Name()); f.Kind() {
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(rapid.Bool().Draw(t, name))
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOfUint32(rapid.Uint32().Draw(t, name))
	case protoreflect.EnumKind:
		values := f.Enum().Values()
		return protoreflect.ValueOfEnum(values.Get(rapid.IntRange(0, values.Len()-1).Draw(t, name)).Number())
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return protoreflect.ValueOfUint64(rapid.Uint64().Draw(t, name))
	case protoreflect.Int64Kind:
		return protoreflect.ValueOfInt64(rapid.Int64().Draw(t, name))
	case protoreflect.StringKind:
		return protoreflect.ValueOfString(rapid.String().Draw(t, name))
	case protoreflect.BytesKind:
		return protoreflect.ValueOfBytes(rapid.SliceOfN(rapid.Byte(), 0, 20).Draw(t, name))
	default:
		t.Fatalf("%s has a kind that no test makes: %s", f.FullName(), f.Kind())
		panic("unreachable")
	}
}

func TestDecodeRefuses(t *testing.T) {
	write := entryOf(t, Write(Put([]byte("key"), []byte("value"))))
	for _, test := range []struct {
		name  string
		entry []byte
		want  error
	}{
		{"nothing", nil, ErrCorrupt},
		{"a newer version", append([]byte{Version + 1}, write[1:]...), ErrUnknownVersion},
		{"version 0", append([]byte{0}, write[1:]...), ErrUnknownVersion},
		{"JSON of the original program", []byte(`{"op":"set","key":"a"}`), ErrUnknownVersion},
		{"an entry cut short", write[:len(write)-1], ErrCorrupt},
		{"bytes that are no protobuf", []byte{Version, 0xff, 0xff}, ErrCorrupt},
		{"text that is not UTF-8", []byte{Version, 0x0a, 6, 0x92, 0x01, 3, 0x0a, 1, 0xff}, ErrCorrupt},
		{"a command without an operation", entryOf(t, &pb.Command{}), ErrUnknownVersion},
		{"a mutation without an action", entryOf(t, Write(&pb.Mutation{Key: []byte("key")})), ErrUnknownVersion},
		{"an operation without a step", entryOf(t, Txn(nil, []*pb.Operation{{}}, nil)), ErrUnknownVersion},
		{"a comparison of nothing", entryOf(t, Txn([]*pb.Compare{{Relation: Equal}}, nil, nil)), ErrUnknownVersion},
		{"an unknown right", entryOf(t, AddRole(&pb.Role{Rights: []pb.Right{99}})), ErrUnknownVersion},
		{"an unknown relation", entryOf(t, Txn([]*pb.Compare{CompareVersion(nil, 99, 1)}, nil, nil)), ErrUnknownVersion},
		{"a good command and a bad one", entryOf(t, Noop(), &pb.Command{}), ErrUnknownVersion},
	} {
		t.Run(test.name, func(t *testing.T) {
			if got, err := Decode(test.entry); !errors.Is(err, test.want) || got != nil {
				t.Errorf("Decode gave %v, %v, want %v", got, err, test.want)
			}
		})
	}
}

// Members of older releases cannot apply commands that they do not know.
func TestNewCommandsWaitForTheCluster(t *testing.T) {
	for since, all := range map[byte][]*pb.Command{
		3: {
			As(Noop(), 1), Enforce(false), EncryptionGoal(0), EncryptionStep(0, ""), SetMember(&pb.Member{Id: "node0", EncryptionChange: 1}),
			Configure(&pb.Settings{MaxRequestsPerSecond: proto.Uint64(1)}), Configure(&pb.Settings{MaxRequestsAtOnce: proto.Uint64(1)}),
		},
		4: {
			SetMember(&pb.Member{Id: "node0", Nonvoting: true}), SetMember(&pb.Member{Id: "node0", Drained: true}),
			Configure(&pb.Settings{RemoveSilentAfterSeconds: proto.Uint64(0)}),
			Compact(1), GrantLeaseWithID(1, time.Second), Txn([]*pb.Compare{CompareLease(nil, Equal, 0)}, nil, nil),
			Txn([]*pb.Compare{ForAll(CompareVersion(nil, Equal, 0), nil)}, nil, nil),
			Txn(nil, []*pb.Operation{Scan(&pb.Scan{})}, nil), Txn(nil, nil, []*pb.Operation{Nested(&pb.Txn{})}),
			Txn(nil, []*pb.Operation{Do(&pb.Mutation{Previous: true})}, nil), Write(&pb.Mutation{KeepValue: true}),
		},
		6: {SetMember(&pb.Member{Id: "node0", Nonvoting: true, Key: &pb.MemberKey{Authority: "a"}})},
		7: {RenewHistoryHold(), ReleaseHistoryHold(0), CapHistoryHold(0)},
		8: {WithMessage(Noop(), "why"), Revert(&pb.Revert{}), Purge(nil, nil), Configure(&pb.Settings{JournalBytes: proto.Uint64(0)})},
		9: {
			AnnounceMember(&pb.Announcement{}), WithdrawMember(1), SetMember(&pb.Member{EtcdId: 1}),
			Revert(&pb.Revert{LastRevision: 1}), SetQuota(nil, 0, 0), Configure(&pb.Settings{ReservePercent: proto.Uint64(0)}),
			SetMember(&pb.Member{PeerUrls: []string{"a"}}), SetMember(&pb.Member{ClientUrls: []string{"a"}}),
		},
		10: {
			Configure(&pb.Settings{HideCompacted: proto.Uint64(0)}), ReportArchive(&pb.Archive{}), ForgetArchive(""),
			{Op: &pb.Command_StageBackup{StageBackup: &pb.StageBackup{Exact: true}}},
			{Op: &pb.Command_RestoreBackup{RestoreBackup: &pb.RestoreBackup{Exact: true}}},
			Grant(&pb.RolePermission{Right: pb.Right_RIGHT_ARCHIVE}), Revoke(&pb.RolePermission{Right: pb.Right_RIGHT_ARCHIVE}),
			AddRole(&pb.Role{Rights: []pb.Right{pb.Right_RIGHT_ARCHIVE}}),
		},
	} {
		for _, c := range all {
			for version := byte(firstVersion); version <= Version; version++ {
				before := []byte{version}
				entry, err := Append(before, c)
				if refused := errors.Is(err, ErrTooNew) && bytes.Equal(entry, before); refused != (version < since) {
					t.Errorf("an entry of version %d took %v: %v, %v", version, c, entry, err)
				}
			}
		}
	}
}

// Entries before version 5 have the commands that older releases write.
func TestFieldsOfVersion5AreLeftOut(t *testing.T) {
	within := func(q *pb.Scan) *pb.Command {
		return Txn(nil, nil, []*pb.Operation{Nested(&pb.Txn{Success: []*pb.Operation{Scan(q)}})})
	}
	settings := &pb.Settings{MaxValueBytes: proto.Uint64(1)}
	for _, test := range []struct{ since, before *pb.Command }{
		{ConfigureDefaults(settings), Configure(settings)},
		{&pb.Command{Op: &pb.Command_Txn{Txn: &pb.Txn{LargeAnswer: true}}}, Txn(nil, nil, nil)},
		{within(&pb.Scan{Revision: 1, RefusedAfter: &pb.Compact{Revision: 1}}), within(&pb.Scan{Revision: 1})},
		{within(&pb.Scan{Selection: &pb.Selection{}}), within(&pb.Scan{})},
	} {
		for version, want := range []*pb.Command{4: test.before, 5: proto.CloneOf(test.since)} {
			if want == nil {
				continue
			}
			entry, err := Append([]byte{byte(version)}, test.since)
			if err != nil {
				t.Fatal(err)
			}
			if got, err := Decode(entry); err != nil || !proto.Equal(got[0], want) {
				t.Errorf("version %d: got %v, %v, want %v", version, got, err, want)
			}
		}
	}
}

// An unknown field is put into every message of every operation in turn.
func TestDecodeRefusesUnknownFieldsAnywhere(t *testing.T) {
	future := protowire.AppendVarint(protowire.AppendTag(nil, 1000, protowire.VarintType), 1)
	messages := 0
	for i, c := range everyCommand() {
		eachMessage(c.ProtoReflect(), func(m protoreflect.Message) {
			messages++
			m.SetUnknown(future)
			if _, err := Decode(entryOf(t, Noop(), c)); !errors.Is(err, ErrUnknownVersion) {
				t.Errorf("command %d with an unknown field in its %s gave %v", i, m.Descriptor().Name(), err)
			}
			m.SetUnknown(nil)
		})
	}
	if _, err := Decode(append(entryOf(t, Noop()), future...)); !errors.Is(err, ErrUnknownVersion) {
		t.Errorf("an unknown field beside the commands gave %v", err)
	}
	if messages < 48 {
		t.Errorf("only %d messages were tried", messages)
	}
}

func eachMessage(m protoreflect.Message, visit func(protoreflect.Message)) {
	visit(m)
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.IsList() && f.Message() != nil:
			for i := range v.List().Len() {
				eachMessage(v.List().Get(i).Message(), visit)
			}
		case f.Message() != nil:
			eachMessage(v.Message(), visit)
		}
		return true
	})
}

// The hand-written encoding of a single put drops no field of the schema. Each field is set alone,
// since most random commands are not plain.
func TestPutKeepsEachField(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := Put([]byte("key"), []byte("value"))
		want := Write(m)
		message := rapid.SampledFrom([]proto.Message{want, m}).Draw(t, "message").ProtoReflect()
		for i, all := 0, message.Descriptor().Fields(); i < all.Len(); i++ {
			if f := all.Get(i); f.ContainingOneof() == nil {
				fillField(t, message, f)
				got, err := Decode(entryOf(t, want))
				if err != nil {
					t.Fatal(err)
				}
				checkEqual(t, got, []*pb.Command{want})
				message.Clear(f)
			}
		}
	})
}

// The same holds for the decoding of a compare-and-swap, with a decoder that has read others before.
func TestCompareAndSwapKeepsEachField(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var d Decoder
		for range 20 {
			want := compareAndSwap(3)
			txn := want.GetTxn()
			parts := []proto.Message{txn, txn.Compare[0], txn.Success[0].GetMutation(), txn.Failure[0], txn.Failure[0].GetScan()}
			part := rapid.SampledFrom(parts).Draw(t, "part").ProtoReflect()
			all := part.Descriptor().Fields()
			fillField(t, part, all.Get(rapid.IntRange(0, all.Len()-1).Draw(t, "field")))
			got, err := d.Decode(entryOf(t, want))
			if err != nil {
				t.Fatal(err)
			}
			checkEqual(t, got, []*pb.Command{want})
		}
	})
}

func TestAppendToKeyLeavesEntryUnchanged(t *testing.T) {
	entry := entryOf(t, compareAndSwap(3))
	want := bytes.Clone(entry)
	got, err := Decode(entry)
	if err != nil {
		t.Fatal(err)
	}
	_ = append(got[0].GetTxn().Compare[0].Key, 0)
	if !bytes.Equal(entry, want) {
		t.Errorf("got the entry %x, want %x", entry, want)
	}
}

// Both decoders read a plain command identically, whatever its fields.
func TestPlainCommands(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		bytesOf := rapid.SliceOfN(rapid.Byte(), 0, 200)
		c := Write(Delete(bytesOf.Draw(t, "key")))
		if rapid.Bool().Draw(t, "put") {
			c = Write(PutLeased(bytesOf.Draw(t, "key"), bytesOf.Draw(t, "value"), rapid.Uint64().Draw(t, "lease")))
		}
		c = WithKey(c, bytesOf.Draw(t, "idempotency key"), rapid.Uint64().Draw(t, "fingerprint"))
		c = InSession(c, rapid.Uint64().Draw(t, "session"), rapid.Uint64().Draw(t, "request"), rapid.Uint64().Draw(t, "acknowledged"))
		s, ok := plainSizes(c)
		if !ok {
			t.Fatalf("%v is not plain", c)
		}
		b := appendPlain(nil, c, s)
		decoded, p := &pb.Command{}, new(plain)
		if err := proto.Unmarshal(b, decoded); err != nil || !proto.Equal(decoded, c) {
			t.Fatalf("protobuf reads %v, %v, want %v", decoded, err, c)
		}
		if !p.read(b, nil) || !proto.Equal(&p.command, c) {
			t.Fatalf("%v was read, want %v", &p.command, c)
		}
		if b, err := proto.Marshal(c); err != nil || !p.read(b, nil) || !proto.Equal(&p.command, c) {
			t.Fatalf("%v was read of what protobuf wrote, %v, want %v", &p.command, err, c)
		}
	})
}

func TestPlainTransactionsAllocateNothing(t *testing.T) {
	large := Txn(nil, []*pb.Operation{Do(PutLeased([]byte("a"), []byte("1"), 3)), Do(Delete([]byte("b")))}, nil)
	large.GetTxn().LargeAnswer = true
	want := []*pb.Command{
		compareAndSwap(3), compareAndSwap(0), As(large, 7), Write(Put([]byte("c"), nil)),
		Txn(nil, []*pb.Operation{Do(Put([]byte("d"), nil))}, nil), Txn(nil, nil, nil),
	}
	var d Decoder
	for first := range want { // the decoder reuses its memory for other fields
		entry := entryOf(t, want[first:]...)
		var got []*pb.Command
		if n := testing.AllocsPerRun(2, func() { got, _ = d.Decode(entry) }); n != 0 {
			t.Errorf("got %v allocations, want 0", n)
		}
		checkEqual(t, got, want[first:])
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte{})
	f.Add([]byte{Version})
	f.Add([]byte{Version + 1, 1})
	f.Add(entryOf(f, everyCommand()...))
	for _, c := range everyCommand() {
		f.Add(entryOf(f, c))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		commands, err := Decode(b)
		if err != nil {
			if !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrUnknownVersion) {
				t.Fatalf("an error without a sentinel: %v", err)
			}
			return
		}
		var want pb.Entry
		if err := proto.Unmarshal(b[1:], &want); err != nil {
			t.Fatalf("protobuf rejects what was decoded: %v", err)
		}
		checkEqual(t, commands, want.GetCommands())
		again := entryOf(t, commands...)
		got, err := Decode(again)
		if err != nil {
			t.Fatalf("what was decoded cannot be encoded: %v", err)
		}
		checkEqual(t, got, commands)
		if third := entryOf(t, got...); !bytes.Equal(third, again) {
			t.Fatal("encoding is not stable")
		}
	})
}

func BenchmarkDecode(b *testing.B) {
	const commands = 64
	batch := make([]*pb.Command, commands)
	for i := range batch {
		batch[i] = Write(Put(make([]byte, 16), make([]byte, 128)))
	}
	entry := entryOf(b, batch...)
	var d Decoder
	b.ReportAllocs()
	for b.Loop() {
		if _, err := d.Decode(entry); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.N*commands)/b.Elapsed().Seconds(), "commands/s")
}

// Until all members are upgraded, these commands work as they did before.
func TestFieldsOfVersion10AreLeftOut(t *testing.T) {
	write, asEtcd := As(Write(Put([]byte("a"), nil)), 1), SetPassword("anna", "hash")
	write.Token, write.CredentialDigest, asEtcd.GetChangeAccess().GetSetPassword().AsEtcd = 2, 3, true
	deletion := DeleteUser("anna")
	deletion.GetChangeAccess().RevokeDerived = true
	for _, test := range []struct{ since, before *pb.Command }{
		{write, As(Write(Put([]byte("a"), nil)), 1)},
		{asEtcd, SetPassword("anna", "hash")},
		{deletion, DeleteUser("anna")},
		{AddUser(&pb.User{Name: "anna", NoPassword: true}), AddUser(&pb.User{Name: "anna"})},
	} {
		for _, version := range []byte{9, 10} {
			want := map[byte]*pb.Command{9: test.before, 10: proto.CloneOf(test.since)}[version]
			entry, err := Append([]byte{version}, test.since)
			if got, _ := Decode(entry); err != nil || len(got) != 1 || !proto.Equal(got[0], want) || proto.Equal(test.since, test.before) {
				t.Errorf("version %d: got %v, %v, want %v", version, got, err, want)
			}
		}
	}
}
