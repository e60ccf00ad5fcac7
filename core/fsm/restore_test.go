package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// Most changes are caught by the block's checksum, and the rest by validation of the fields. None is
// harmless, and none yields a state.
func TestRestoreDetectsDamage(t *testing.T) {
	good := snapshotOf(t, smallState(t))
	for at := range good {
		for _, flip := range []byte{1, version1 ^ version2, 0x80, 0xff} {
			bad := bytes.Clone(good)
			bad[at] ^= flip
			checkRefused(t, bad, fmt.Sprintf("byte %d flipped by %x", at, flip))
		}
		checkRefused(t, good[:at], fmt.Sprintf("cut at %d", at))
	}
	checkRefused(t, append(bytes.Clone(good), 0), "a byte more")
	checkRefused(t, append(bytes.Clone(good), good...), "twice")
}

func checkRefused(t *testing.T, b []byte, what string) {
	t.Helper()
	s, err := Restore(bytes.NewReader(b))
	if s != nil || !errors.Is(err, ErrSnapshot) && !errors.Is(err, ErrSnapshotVersion) {
		t.Errorf("%s: got %v, %v", what, s, err)
	} else if !strings.Contains(err.Error(), "at byte ") {
		t.Errorf("%s: %q does not name the offset", what, err)
	}
}

// checkImpossible checks that a snapshot is refused for its contents, and not only for its checksum.
func checkImpossible(t *testing.T, b []byte, what string) {
	t.Helper()
	checkRefused(t, b, what)
	if _, err := Restore(bytes.NewReader(b)); err != nil && strings.Contains(err.Error(), "and checksum") {
		t.Errorf("%s: only the checksum differs: %v", what, err)
	}
}

func TestRestoreNamesTheBlock(t *testing.T) {
	good := snapshotOf(t, largeState(t))
	bad := bytes.Clone(good)
	bad[len(bad)/2] ^= 1
	_, err := Restore(bytes.NewReader(bad))
	var at int
	if _, scan := fmt.Sscanf(err.Error(), ErrSnapshot.Error()+": in the block at byte %d:", &at); scan != nil {
		t.Fatalf("%q: %v", err, scan)
	}
	if at == 0 || at > len(bad)/2 || good[at] != blockKeys {
		t.Errorf("%q does not name the damaged block's offset", err)
	}
}

// craft writes blocks with valid checksums and invalid contents.
func craft(t testing.TB, header *snapshotpb.Header, keys, changes *snapshotpb.Keys, others *snapshotpb.Others, trailer *snapshotpb.Trailer) []byte {
	t.Helper()
	var b bytes.Buffer
	w, err := newBlockWriter(&b)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(w.start(version1), w.message(blockSnapshotHeader, header), w.message(blockKeys, keys), w.message(blockChangeLog, changes),
		w.message(blockOthers, others), w.message(blockTrailer, trailer)); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestRestoreRefusesImpossibleStates(t *testing.T) {
	key := func(key string, create, mod, version uint64) *snapshotpb.Key {
		return &snapshotpb.Key{Key: []byte(key), Version: &snapshotpb.Version{CreateRevision: create, ModRevision: mod, Version: version}}
	}
	unknown := key("a", 1, 1, 1)
	unknown.Version.ProtoReflect().SetUnknown([]byte{0x7a, 0})
	top := func() *snapshotpb.Header {
		return &snapshotpb.Header{Index: 1, Revision: 5, OldestRevision: 5, MinVersion: 1}
	}
	strange := top()
	strange.ProtoReflect().SetUnknown([]byte{0x7a, 0})
	for _, test := range []struct {
		name   string
		header *snapshotpb.Header
		keys   []*snapshotpb.Key
	}{
		{"keys out of order", top(), []*snapshotpb.Key{key("b", 1, 1, 1), key("a", 1, 1, 1)}},
		{"a key twice", top(), []*snapshotpb.Key{key("a", 1, 1, 1), key("a", 1, 1, 1)}},
		{"an empty key", top(), []*snapshotpb.Key{key("", 1, 1, 1)}},
		{"a key of no revision", top(), []*snapshotpb.Key{key("a", 0, 1, 1)}},
		{"a key of the future", top(), []*snapshotpb.Key{key("a", 1, 6, 1)}},
		{"a key created after it was written", top(), []*snapshotpb.Key{key("a", 3, 2, 1)}},
		{"a key never written", top(), []*snapshotpb.Key{key("a", 1, 1, 0)}},
		{"a key without versions", top(), []*snapshotpb.Key{{Key: []byte("a")}}},
		{"an unknown field of a key", top(), []*snapshotpb.Key{unknown}},
		{"an unknown field of the header", strange, nil},
		{"no minimum version", &snapshotpb.Header{Revision: 5}, nil},
		{"members out of order", &snapshotpb.Header{MinVersion: 1, Members: []*pb.Member{{Id: "b"}, {Id: "a"}}}, nil},
		{"a member without id", &snapshotpb.Header{MinVersion: 1, Members: []*pb.Member{{}}}, nil},
		{"too many tombstones", &snapshotpb.Header{MinVersion: 1, RemovedIncarnations: make([]uint64, maxRemoved+1)}, nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			checkImpossible(t, craft(t, test.header, &snapshotpb.Keys{Keys: test.keys}, nil, nil, &snapshotpb.Trailer{Keys: uint64(len(test.keys))}), test.name)
		})
	}
	past := &snapshotpb.Header{Revision: 5, OldestRevision: 3, MinVersion: 1, LastId: 4}
	a := []*snapshotpb.Key{key("a", 1, 1, 1)}
	for _, test := range []struct {
		name    string
		changes []*snapshotpb.Key
		others  *snapshotpb.Others
	}{
		{"no change", nil, nil},
		{"a change missing", []*snapshotpb.Key{key("a", 1, 4, 2)}, nil},
		{"a change of the past", []*snapshotpb.Key{key("a", 1, 3, 2)}, nil},
		{"a change of the future", []*snapshotpb.Key{key("a", 1, 4, 2), key("a", 1, 5, 3), key("a", 1, 6, 4)}, nil},
		{"a change that skips a revision", []*snapshotpb.Key{key("a", 1, 5, 2)}, nil},
		{"a change that skips a version", []*snapshotpb.Key{key("a", 1, 4, 3)}, nil},
		{"a change of no key", []*snapshotpb.Key{key("", 4, 4, 1)}, nil},
		{"the deletion of nothing", []*snapshotpb.Key{key("b", 0, 4, 0)}, nil},
		{"a deletion that creates", []*snapshotpb.Key{key("a", 4, 4, 0)}, nil},
		{"leases out of order", nil, &snapshotpb.Others{Leases: []*snapshotpb.Lease{{Id: 2, Generation: 1}, {Id: 1, Generation: 1}}}},
		{"a lease of the future", nil, &snapshotpb.Others{Leases: []*snapshotpb.Lease{{Id: 5, Generation: 1}}}},
		{"a session twice", nil, &snapshotpb.Others{Sessions: []*snapshotpb.Session{{Id: 2}, {Id: 2}}}},
		{"an answer without a session", nil, &snapshotpb.Others{Answers: []*snapshotpb.Answer{{Session: 2, Request: 1}}}},
		{"an answer that was acknowledged", nil, &snapshotpb.Others{
			Sessions: []*snapshotpb.Session{{Id: 2, Acknowledged: 1}}, Answers: []*snapshotpb.Answer{{Session: 2, Request: 1}},
		}},
		{"an answer to nobody", nil, &snapshotpb.Others{Answers: []*snapshotpb.Answer{{}}}},
		{"an answer twice", nil, &snapshotpb.Others{Answers: []*snapshotpb.Answer{{Key: []byte("a")}, {Key: []byte("a")}}}},
		{"an answer that is none", nil, &snapshotpb.Others{Answers: []*snapshotpb.Answer{{Key: []byte("a"), Result: []byte{0xff}}}}},
	} {
		t.Run(test.name, func(t *testing.T) {
			checkImpossible(t, craft(t, past, &snapshotpb.Keys{Keys: a}, &snapshotpb.Keys{Keys: test.changes}, test.others, &snapshotpb.Trailer{Keys: 1}), test.name)
		})
	}
	leased := key("a", 1, 1, 1)
	leased.Version.Lease = 3
	checkImpossible(t, craft(t, top(), &snapshotpb.Keys{Keys: []*snapshotpb.Key{leased}}, nil, nil, &snapshotpb.Trailer{Keys: 1}), "a key of no lease")
	checkRefused(t, craft(t, top(), &snapshotpb.Keys{Keys: a}, nil, nil, &snapshotpb.Trailer{Keys: 1}), "a wrong checksum")
	newer := snapshotOf(t, New())
	newer[len(snapshotMagic)] = command.Version + 1
	if _, err := Restore(bytes.NewReader(newer)); !errors.Is(err, ErrSnapshotVersion) {
		t.Errorf("a newer version gave %v", err)
	}
}

// A false length does not cause a large allocation.
func TestRestoreAllocatesWhatArrives(t *testing.T) {
	for name, b := range map[string][]byte{
		"payload": {blockSnapshotHeader, 0, 0, 0, 4, 0, 0, 0, 4},
		"raw":     {blockSnapshotHeader, 4, 0, 0, 0, 0, 0, 0, 4},
	} {
		b = append([]byte(snapshotMagic+"\x01"), append(b, make([]byte, 100)...)...)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		if _, err := Restore(bytes.NewReader(b)); !errors.Is(err, ErrSnapshot) {
			t.Errorf("a lying %s length gave %v", name, err)
		}
		runtime.ReadMemStats(&after)
		got := after.TotalAlloc - before.TotalAlloc
		if got > 1<<20 {
			t.Errorf("a lying %s length made Restore allocate %d bytes", name, got)
		}
	}
}

func TestRestorePassesTheReadersError(t *testing.T) {
	broken := errors.New("broken")
	good := snapshotOf(t, smallState(t))
	for _, at := range []int{0, 5, 20, len(good) - 3, len(good)} {
		_, err := Restore(io.MultiReader(bytes.NewReader(good[:at]), readerFunc(func([]byte) (int, error) { return 0, broken })))
		if !errors.Is(err, broken) {
			t.Errorf("a reader that breaks at %d gave %v", at, err)
		}
	}
}

type readerFunc func(p []byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }
