package fsm

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"os"
	"reflect"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
	"github.com/forkbikash/keyval/core/internal/format"
)

// Earlier releases wrote the files in testdata: a log, and a snapshot at its middle. The log of version
// 1 has all kinds of commands. That of version 8 has reverts, restores, leases and wrong clocks. The
// later ones come from TestWriteFilesOfRelease.
func TestFilesOfEarlierReleases(t *testing.T) {
	replay(t, "testdata/version1", Summary{Index: 400, Term: 1, Revision: 391, Keys: 27, Checksum: 11586807157502349481})
	replay(t, "testdata/version8", Summary{Index: 600, Term: 1, Revision: 490, Keys: 6, Checksum: 0xf41b46b5c596bc16})
	replay(t, "testdata/version9", Summary{Index: 708, Term: 1, Revision: 0x66515768e0012, Keys: 3, Checksum: 0x5d03821f61e048f6})
	replay(t, "testdata/version10", Summary{Index: 800, Term: 1, Revision: 0x66514bfa0c6d7, Keys: 5, Checksum: 0x3512c487cbcd4b9f})
	replay(t, "testdata/version11", Summary{Index: 880, Term: 36, Revision: 0x66516a8ec2d1a, Keys: 6, Checksum: 0x79a185cd9cc0fbce})
	replay(t, "testdata/version12", Summary{Index: 881, Term: 36, Revision: 0x6651422735988, Keys: 6, Checksum: 0xa858d9f47579dbcb})
}

// replay checks that the files in dir lead to the same state as in their release.
func replay(t *testing.T, dir string, want Summary) {
	t.Helper()
	log, err := os.ReadFile(dir + "/log")
	if err != nil {
		t.Fatal(err)
	}
	snapshot, err := os.ReadFile(dir + "/snapshot")
	if err != nil {
		t.Fatal(err)
	}
	outcomes, err := os.ReadFile(dir + "/outcomes")
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	middle, err := Restore(bytes.NewReader(snapshot))
	if err != nil {
		t.Fatal(err)
	}
	snapshotAt, _ := middle.Index()
	all, decoder := New(), new(command.Decoder)
	for index := uint64(1); len(log) > 0; index++ {
		size, n := binary.Uvarint(log)
		entry := log[n : n+int(size)]
		log = log[n+int(size):]
		commands, err := decoder.Decode(entry)
		if err != nil {
			t.Fatalf("entry %d: %v", index, err)
		}
		term := min(1+index/25, want.Term) // the logs before version 11 have one term
		e := Entry{Index: index, Term: term, Version: command.VersionOf(entry), Time: decoder.Time(), Commands: commands}
		results := all.ApplyEntry(e, nil)
		if at, _ := middle.Index(); at+1 == index {
			middle.ApplyEntry(e, nil)
		}
		all, middle = cmp.Or(all.Successor(), all), cmp.Or(middle.Successor(), middle)
		if len(outcomes) > 0 { // a restore would hide an earlier difference
			var want []byte
			want, outcomes, _ = bytes.Cut(outcomes, []byte("\n"))
			if got := fmt.Sprintf("%t %d %x", results[0].Err == nil, results[0].Revision, all.Summary().Checksum); got != string(bytes.TrimSpace(want)) {
				t.Fatalf("%s: entry %d, %v, has the success, revision and checksum %s, want %s", dir, index, commands, got, want)
			}
		}
		if index == snapshotAt && !reflect.DeepEqual(blocksOf(t, snapshotOf(t, all)), blocksOf(t, snapshot)) {
			t.Errorf("%s: the snapshot at entry %d differs from that of the release", dir, index)
		}
		if index%50 == 0 {
			checkSnapshotFields(t, snapshotOf(t, all), all.version)
		}
	}
	for from, s := range map[string]*State{"the log": all, "the snapshot": middle, "a snapshot of today": restored(t, all)} {
		if got := s.Summary(); got != want {
			t.Errorf("%s: from %s it is %+v, want %+v", dir, from, got, want)
		}
	}
}

// blocksOf returns the uncompressed blocks of a snapshot. Those of one kind are joined to one message.
func blocksOf(t rapid.TB, snapshot []byte) map[byte][]byte {
	t.Helper()
	b := &blockReader{r: bytes.NewReader(snapshot)}
	defer b.close()
	if _, err := b.magic(); err != nil {
		t.Fatal(err)
	}
	for all := map[byte][]byte{}; ; {
		kind, raw, err := b.block()
		if err != nil {
			t.Fatal(err)
		}
		if all[kind] = append(all[kind], raw...); kind == blockTrailer {
			return all
		}
	}
}

// checkSnapshotFields checks that a snapshot has the given version, and nothing that is newer.
func checkSnapshotFields(t rapid.TB, snapshot []byte, version uint32) {
	t.Helper()
	if got := uint32(snapshot[len(snapshotMagic)]); got != version {
		t.Fatalf("the snapshot has version %d, want %d", got, version)
	}
	check := func(raw []byte, m proto.Message) {
		if err := unmarshalKnown(raw, m); err != nil {
			t.Fatal(err)
		}
		if since := format.Since(m); since > version {
			t.Fatalf("a snapshot of version %d has a field of version %d in %T %[3]v", version, since, m)
		}
	}
	others := new(snapshotpb.Others)
	messages := map[byte]proto.Message{
		blockSnapshotHeader: new(snapshotpb.Header), blockKeys: new(snapshotpb.Keys), blockChangeLog: new(snapshotpb.Keys), blockOthers: others,
		blockJournal: new(snapshotpb.Journal), blockStaged: new(snapshotpb.Staged), blockTrailer: new(snapshotpb.Trailer),
	}
	for kind, raw := range blocksOf(t, snapshot) {
		if messages[kind] == nil {
			t.Fatalf("this test does not know the message in a block of kind %q", kind)
		}
		check(raw, messages[kind])
	}
	for _, a := range others.GetAnswers() {
		check(a.GetResult(), new(snapshotpb.Result))
	}
}
