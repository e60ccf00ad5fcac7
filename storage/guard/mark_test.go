package guard

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"reflect"
	"strings"
	"testing"
)

func someRecord() record {
	return record{low: 4, high: 1 << 40, highTerm: 7, current: 9, vote: 8, damaged: 5, owned: true, sums: spans{{3, 9}, {20, openEnded}}}
}

// memFile is an in-memory file.
type memFile struct {
	content []byte
	err     error
	syncs   int
}

func (f *memFile) WriteAt(b []byte, at int64) (int, error) { return copy(f.content[at:], b), nil }
func (f *memFile) Sync() error                             { f.syncs++; return f.err }
func (f *memFile) Close() error                            { return nil }

// written returns a file that contains first and second.
func written(t *testing.T, first, second record) []byte {
	t.Helper()
	f := &memFile{content: encodeMark(first)}
	if err := (&mark{file: f}).write(second); err != nil {
		t.Fatal(err)
	}
	return f.content
}

func TestMarkKeepsTheNewestRecord(t *testing.T) {
	f := &memFile{content: encodeMark(record{})}
	m := &mark{file: f}
	for i := range uint64(5) {
		want := someRecord()
		want.high += i
		want.clean = i%2 == 1
		if err := m.write(want); err != nil {
			t.Fatal(err)
		}
		got, err := decodeMark(f.content)
		if err != nil || got.number != i+1 || !reflect.DeepEqual(got.rec, want) {
			t.Errorf("got %+v, error %v; want %+v, number %d", got, err, want, i+1)
		}
	}
	if f.syncs != 5 {
		t.Errorf("got %d syncs of 5 records", f.syncs)
	}
}

func TestTornRecordKeepsPreviousRecord(t *testing.T) {
	old, replaced, next := someRecord(), record{high: 5}, record{high: 1<<40 + 1, sums: spans{{1, 2}, {4, openEnded}}, clean: true}
	before := written(t, replaced, old) // next overwrites replaced
	valid := encodeRecord(next, 2)
	for n := range valid {
		torn := bytes.Clone(before)
		copy(torn[slotAt(2):], valid[:n])
		got, err := decodeMark(torn)
		if err != nil || !reflect.DeepEqual(got.rec, old) {
			t.Errorf("%d bytes of the next record written: got %+v, error %v; want %+v", n, got, err, old)
		}
	}
}

func TestDamagedMarkIsAnErrorOrTheOtherRecord(t *testing.T) {
	first, second := record{high: 5, sums: spans{{0, openEnded}}}, someRecord()
	valid := written(t, first, second)
	for i := range valid {
		damaged := bytes.Clone(valid)
		damaged[i] ^= 0x04
		got, err := decodeMark(damaged)
		if err == nil && !reflect.DeepEqual(got.rec, first) && !reflect.DeepEqual(got.rec, second) {
			t.Fatalf("byte %d damaged: got %+v, which was never written", i, got)
		}
		if i < headSize && err == nil {
			t.Errorf("byte %d of the head damaged: got no error", i)
		}
	}
	both := bytes.Clone(valid)
	both[slotAt(0)+3] ^= 1
	both[slotAt(1)+3] ^= 1
	for name, b := range map[string][]byte{"both records": both, "cut short": valid[:markSize-1], "empty": nil} {
		if _, err := decodeMark(b); err == nil || !strings.Contains(err.Error(), "is damaged") {
			t.Errorf("%s: got %v, want an error that says damaged", name, err)
		}
	}
}

// version1 returns a file with r in the format of version 1.
func version1(r record) []byte {
	b := encodeMark(record{})
	copy(b, headOf(1))
	body := encodeRecord(r, 0)
	body = append(body[:9+2*8], body[9+6*8:len(body)-4]...)
	copy(b[slotAt(0):], binary.BigEndian.AppendUint32(body, crc32.Checksum(body, castagnoli)))
	return b
}

func TestVersion1IsRead(t *testing.T) {
	want := record{clean: true, low: 4, high: 9, sums: spans{{3, 9}}}
	if got, err := decodeMark(version1(want)); err != nil || got.version != 1 || !reflect.DeepEqual(got.rec, want) {
		t.Errorf("got %+v, error %v; want %+v", got, err, want)
	}
}

func TestUnknownMarkVersionIsReported(t *testing.T) {
	newer := headOf(9)
	if _, err := decodeMark(newer); err == nil || !strings.Contains(err.Error(), "version 9") || strings.Contains(err.Error(), "damaged") {
		t.Errorf("got %v, want an error that names version 9", err)
	}
}

func TestMarkIsNotWrittenAgainAfterAnError(t *testing.T) {
	broken := errors.New("disk on fire")
	f := &memFile{content: encodeMark(record{}), err: broken}
	m := &mark{file: f}
	if err := m.write(someRecord()); !errors.Is(err, broken) {
		t.Fatalf("got %v, want the error of the disk", err)
	}
	f.err = nil
	if err := m.write(someRecord()); !errors.Is(err, broken) || f.syncs != 1 {
		t.Errorf("afterwards: got %v after %d syncs, want the first error and no other sync", err, f.syncs)
	}
}

func FuzzDecodeMark(f *testing.F) {
	f.Add(encodeMark(someRecord()))
	f.Add(headOf(9))
	f.Add([]byte(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		found, err := decodeMark(b)
		if err != nil {
			return
		}
		again, number, ok := decodeRecord(append(encodeRecord(found.rec, found.number), make([]byte, blockSize)...), recordNumbers[markVersion])
		if !ok || number != found.number || !reflect.DeepEqual(again, found.rec) {
			t.Errorf("got %+v, written again %+v, number %d", found, again, number)
		}
	})
}

func TestSpans(t *testing.T) {
	s := spans{{3, 9}, {20, openEnded}}
	for _, tc := range []struct {
		name      string
		got, want spans
	}{
		{"below a span that goes on", s.below(25), spans{{3, 9}, {20, 24}}},
		{"below the beginning of a span", s.below(20), spans{{3, 9}}},
		{"below the end of a span", s.below(9), spans{{3, 8}}},
		{"below everything", s.below(0), nil},
		{"since within a span", s.since(9), s},
		{"since past a span", s.since(10), spans{{20, openEnded}}},
		{"above within a span", s.above(5), spans{{6, 9}, {20, openEnded}}},
		{"above a span", s.above(9), spans{{20, openEnded}}},
		{"opened where it is open", s.opened(30), s},
		{"opened next to the end", spans{{3, 9}}.opened(10), spans{{3, openEnded}}},
		{"opened apart", spans{{3, 9}}.opened(12), spans{{3, 9}, {12, openEnded}}},
		{"opened at the very beginning", spans(nil).opened(0), spans{{0, openEnded}}},
	} {
		if !tc.got.same(tc.want) {
			t.Errorf("%s: got %v, want %v", tc.name, tc.got, tc.want)
		}
	}
	for index, want := range map[uint64]bool{2: false, 3: true, 9: true, 10: false, 19: false, 20: true, 1 << 60: true} {
		if got := s.has(index); got != want {
			t.Errorf("has(%d): got %v, want %v", index, got, want)
		}
	}
	if !s.same(spans{{3, 9}, {20, openEnded}}) {
		t.Errorf("got %v, changed in place", s)
	}
}
