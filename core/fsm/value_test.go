package fsm

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

func TestMain(m *testing.M) {
	flag.BoolVar(&packAll, "pack-all", false, "pack every value")
	m.Run()
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(n)}).Read(b) // never fails
	return b
}

// text returns n bytes that compress well.
func text(seed, n int) string {
	return strings.Repeat(fmt.Sprintf("line of value %d\n", seed), n/10+1)[:n]
}

// allocatedBy returns the bytes that f allocates.
func allocatedBy(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestOnlyLargeCompressibleValuesArePacked(t *testing.T) {
	for name, c := range map[string]struct {
		value  string
		packed bool
	}{
		"empty":                {"", false},
		"short":                {text(0, minPacked-1), false},
		"shortest packed":      {text(0, minPacked), true},
		"long":                 {text(0, 1<<20), true},
		"random":               {string(randomBytes(2000)), false},
		"long and random":      {string(randomBytes(1 << 20)), false},
		"saves only a fifth":   {string(randomBytes(8000)) + text(0, 2000), false},
		"only its middle pays": {string(randomBytes(1<<18)) + text(0, 4*packSample) + string(randomBytes(1<<18+1)), false},
	} {
		s := follow(t, New(), put("k", c.value))
		rec, _ := s.newest([]byte("k"))
		if v := rec.keyValue().Value; v.Packed() != c.packed || v.String() != c.value {
			t.Errorf("%s: packed is %t, want %t, or the value differs", name, v.Packed(), c.packed)
		}
		if c.packed && int(rec.length) > len(c.value)/4 {
			t.Errorf("%s: the record takes %d bytes for a value of %d", name, rec.length, len(c.value))
		}
	}
}

func TestPackedRecordBehavesLikePlainOne(t *testing.T) {
	values := rapid.Custom(func(t *rapid.T) []byte {
		return []byte(text(0, rapid.SampledFrom([]int{0, headBytes - 1, headBytes, 600, 5000, 100_000}).Draw(t, "length")) + rapid.StringOfN(rapid.RuneFrom([]rune("ab")), 0, 2, -1).Draw(t, "end"))
	})
	rapid.Check(t, func(t *rapid.T) {
		key := []byte(rapid.StringN(1, 200, -1).Draw(t, "key"))
		a, b := values.Draw(t, "a"), values.Draw(t, "b")
		f := fields{create: 1, mod: rapid.Uint64().Draw(t, "mod"), version: 3, lease: rapid.Uint64().Draw(t, "lease"), value: ValueOf(a)}
		plain, packed := plainRecord(key, f), newRecord(key, f)
		if packed.size() != plain.size() || packed.sum() != plain.sum() || !packed.equal(plain) || !bytes.Equal(appendKey(nil, packed), appendKey(nil, plain)) {
			t.Fatal("the records differ")
		}
		v := packed.fields().value
		if v.Len() != len(a) || v.hash() != f.value.hash() || !bytes.Equal(v.Bytes(), a) || string(v.AppendTo([]byte("x"))) != "x"+string(a) {
			t.Fatal("the values differ")
		}
		f.value = ValueOf(b)
		for _, w := range []Value{f.value, newRecord(key, f).fields().value} {
			if want := bytes.Compare(a, b); v.Compare(w) != want || v.Equal(w) != (want == 0) || w.Equal(v) != (want == 0) {
				t.Fatalf("Compare is %d and Equal is %t, want the order %d", v.Compare(w), v.Equal(w), want)
			}
		}
	})
}

// packedState has keys whose values take 32 MiB when they are unpacked, and had other such values at revision 32.
func packedState(t *testing.T) *State {
	s := New()
	for i := range 64 {
		if r := applyNewest(s, put(fmt.Sprint("k", i%32), text(i, 1<<20))); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	return s
}

func TestReadsUnderTheLockDoNotUnpack(t *testing.T) {
	s := packedState(t)
	txn := command.Txn(
		[]*pb.Compare{
			command.CompareValue([]byte("k1"), command.NotEqual, []byte(text(0, 1<<20))),
			command.CompareValue([]byte("k1"), command.Greater, []byte("line")),
			command.CompareValue([]byte("k1"), command.Less, []byte(text(9, 100))),
		},
		[]*pb.Operation{command.Get([]byte("k1")), command.Scan(&pb.Scan{From: []byte("k2"), To: []byte("k3")})}, nil)
	for name, read := range map[string]func() error{
		"get":         func() error { _, _, err := s.GetAt([]byte("k1"), 32); return err },
		"list":        func() error { _, err := s.List(Query{}); return err },
		"watch":       func() error { _, _, err := s.Events(Range{}, Position{Revision: 32}, 0); return err },
		"transaction": func() error { return applyNewest(s, command.WithKey(txn, []byte("once"), 1)).Err },
		"dry run":     func() error { return s.DryRun(command.Revert(&pb.Revert{Revision: 32})).Err },
	} {
		runtime.GC() // twice, to empty the pool of buffers
		runtime.GC()
		var err error
		if n := allocatedBy(func() { err = read() }); err != nil || n >= 1<<20 {
			t.Errorf("%s allocated %d bytes with error %v, want less than one value", name, n, err)
		}
	}
}

func TestRestoredValuesArePacked(t *testing.T) {
	s := packedState(t)
	applyNewest(s, command.Compact(48)) // versions are then in the keys, the changes and the journal
	restored, err := Restore(bytes.NewReader(snapshotOf(t, s)))
	if err != nil {
		t.Fatal(err)
	}
	versions := 0
	for c := range classes {
		for i := range restored.journal.classes[c].len {
			e := restored.journal.classes[c].at(i)
			for _, rec := range [...]record{e.before, e.after} {
				if !rec.empty() {
					if versions++; !rec.fields().value.Packed() {
						t.Errorf("revision %d of %s is not packed", rec.mod(), rec.key())
					}
				}
			}
		}
	}
	if page, _ := restored.List(Query{}); versions == 0 || !page.Items[0].Value.Packed() {
		t.Errorf("the journal has %d versions, or a key is not packed", versions)
	}
}

func TestReadersShareOneUnpackedCopy(t *testing.T) {
	s := packedState(t)
	runtime.GC() // so that none is due
	events, _, _ := s.Events(Single("k1"), Position{Revision: 32}, 0)
	kv, _, _ := s.Get([]byte("k1"))
	if n := allocatedBy(func() {
		for range 100 {
			events[0].Value.Bytes()
			kv.Value.Bytes()
		}
	}); n > 10<<20 {
		t.Errorf("200 reads of 1 MiB allocated %d bytes", n)
	}
	// Values that share a slot displace each other.
	for i := range 4 * len(recentlyUnpacked.slots) {
		want := text(i, minShared)
		if got := newRecord([]byte("k"), fields{value: ValueOf([]byte(want))}).fields().value.String(); got != want {
			t.Fatalf("got %.30q, want %.30q", got, want)
		}
	}
}
