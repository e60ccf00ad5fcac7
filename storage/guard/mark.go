package guard

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
)

// FileName is the guard's own file, in the directory of the store.
const FileName = "guard.mark"

// The file: a head, and two slots for a record, each in a block of its own. A
// record goes to the slot that holds the older one, so that a write that is cut
// short leaves the newer whole.
const (
	markMagic   = "keyvalgd"
	markVersion = 2
	blockSize   = 4096 // what file systems and disks write at once
	markSize    = 3 * blockSize
	headSize    = len(markMagic) + 4 + 4

	// maxSpans is how many are kept, of which a log that is always guarded and has
	// no gap has one. The oldest go first.
	maxSpans = 64

	recordSize = 8 + 1 + 6*8 + 2 // without spans and checksum
)

// record is what the guard knows of a log beside the log.
type record struct {
	clean bool   // the store was closed, and nothing came after
	low   uint64 // entries were acknowledged, and not cut since, from here on,
	high  uint64 // up to here; 0 if that is not known
	sums  spans  // which of them the log must have, each with a checksum

	// highTerm is the term of the entry at high, 0 if that is not known. In Raft an
	// index and a term stand for one entry and all before it.
	highTerm uint64

	// What Raft saved last is of these terms, or of later ones.
	current, vote uint64

	// damaged is an entry that once was not as it was stored, and is looked at
	// whenever the store is opened; 0 if there was none.
	damaged uint64

	// owned says that terms and votes are where the guard keeps them, and nowhere
	// else.
	owned bool
}

// reach takes in the entries from first to last, which were appended, the last of
// them in that term.
func (r *record) reach(first, last, term uint64) {
	if r.low == 0 {
		r.low = first
	}
	r.high, r.highTerm = last, term
}

const (
	flagClean = 1 << 0
	flagOwned = 1 << 1
)

// encodeMark returns a new file with r in it.
func encodeMark(r record) []byte {
	b := append(headOf(markVersion), make([]byte, markSize-headSize)...)
	copy(b[slotAt(0):], encodeRecord(r, 0))
	return b
}

func headOf(version uint32) []byte {
	b := append(make([]byte, 0, headSize), markMagic...)
	b = binary.BigEndian.AppendUint32(b, version)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// encodeRecord: number (8 bytes), flags (1), low, high, highTerm, current, vote,
// damaged (8 each), count of spans (2), from and to of each (16), CRC-32C of all that (4).
func encodeRecord(r record, number uint64) []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, recordSize+16*len(r.sums)+4), number)
	var flags byte
	if r.clean {
		flags |= flagClean
	}
	if r.owned {
		flags |= flagOwned
	}
	b = append(b, flags)
	for _, n := range []uint64{r.low, r.high, r.highTerm, r.current, r.vote, r.damaged} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	b = binary.BigEndian.AppendUint16(b, uint16(len(r.sums))) //nolint:gosec // at most maxSpans
	for _, s := range r.sums {
		b = binary.BigEndian.AppendUint64(b, s.from)
		b = binary.BigEndian.AppendUint64(b, s.to)
	}
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodeRecord reads a record that has so many numbers after its flags.
func decodeRecord(b []byte, numbers int) (r record, number uint64, ok bool) {
	count := 9 + 8*numbers
	n := int(binary.BigEndian.Uint16(b[count:]))
	if n > maxSpans {
		return record{}, 0, false
	}
	end := count + 2 + 16*n
	if crc32.Checksum(b[:end], castagnoli) != binary.BigEndian.Uint32(b[end:]) {
		return record{}, 0, false
	}
	r = record{clean: b[8]&flagClean != 0, owned: b[8]&flagOwned != 0}
	for i, to := range []*uint64{&r.low, &r.high, &r.highTerm, &r.current, &r.vote, &r.damaged}[:numbers] {
		*to = binary.BigEndian.Uint64(b[9+8*i:])
	}
	for i := range n {
		at := b[count+2+16*i:]
		r.sums = append(r.sums, span{binary.BigEndian.Uint64(at), binary.BigEndian.Uint64(at[8:])})
	}
	return r, binary.BigEndian.Uint64(b), true
}

// damagedMark says what can be done about a mark that cannot be read.
func damagedMark(what string) error {
	return fmt.Errorf("is damaged: %s: restore it, or remove it and open the store once with the guard off, to go on without knowing what the log must have", what)
}

// foundMark is what a file had.
type foundMark struct {
	version uint32 // 0 where there is no file
	rec     record // the newest that is whole
	number  uint64 // of rec
}

// recordNumbers is how many numbers the records of each version have after their
// flags.
var recordNumbers = map[uint32]int{1: 2, 2: 6}

func decodeMark(b []byte) (foundMark, error) {
	if len(b) < headSize || string(b[:len(markMagic)]) != markMagic ||
		crc32.Checksum(b[:headSize-4], castagnoli) != binary.BigEndian.Uint32(b[headSize-4:]) {
		return foundMark{}, damagedMark("its head is not whole")
	}
	found := foundMark{version: binary.BigEndian.Uint32(b[len(markMagic):])}
	numbers, known := recordNumbers[found.version]
	if !known {
		return foundMark{}, fmt.Errorf("has version %d, this program reads up to version %d: use the program that wrote it, or a newer one", found.version, markVersion)
	}
	if len(b) != markSize {
		return foundMark{}, damagedMark(fmt.Sprintf("it has %d bytes, not %d", len(b), markSize))
	}
	whole := false
	for slot := range uint64(2) {
		r, n, ok := decodeRecord(b[slotAt(slot):], numbers)
		if ok && n%2 == slot && (!whole || n > found.number) {
			found.rec, found.number, whole = r, n, true
		}
	}
	if !whole {
		return foundMark{}, damagedMark("neither of its two records is whole")
	}
	return found, nil
}

func slotAt(number uint64) int { return blockSize * int(1+number%2) } //nolint:gosec // 1 or 2

// mark is an open file. It is not safe for concurrent use.
type mark struct {
	file   File
	number uint64 // of the newest record
	broken error
}

// write makes r durable. After an error nothing is tried again: what a failed
// sync left on disk is not known.
func (m *mark) write(r record) error {
	if m.broken != nil {
		return m.broken
	}
	m.number++
	_, err := m.file.WriteAt(encodeRecord(r, m.number), int64(slotAt(m.number)))
	if err == nil {
		err = m.file.Sync()
	}
	if err != nil {
		m.broken = fmt.Errorf("write %s: %w", FileName, err)
	}
	return m.broken
}

// A span is a range of indexes, both ends in it. As far as the log reaches, it
// has an entry with a checksum at each of them.
type span struct{ from, to uint64 }

// unending is the end of a span that entries are still appended to.
const unending = math.MaxUint64

// spans are in ascending order and do not touch. They are never changed in
// place: readers have them.
type spans []span

func (s spans) has(index uint64) bool {
	for _, r := range s {
		if r.from <= index && index <= r.to {
			return true
		}
	}
	return false
}

// below returns what s says of indexes lower than index.
func (s spans) below(index uint64) spans {
	var kept spans
	for _, r := range s {
		if r.from >= index {
			break
		}
		kept = append(kept, span{r.from, min(r.to, index-1)})
	}
	return kept
}

// since returns s without what is wholly below first, where nothing is.
func (s spans) since(first uint64) spans {
	return slices.DeleteFunc(slices.Clone(s), func(r span) bool { return r.to < first })
}

// above returns what s says of indexes higher than index.
func (s spans) above(index uint64) spans {
	var kept spans
	for _, r := range s {
		if r.to > index {
			kept = append(kept, span{max(r.from, index+1), r.to})
		}
	}
	return kept
}

// opened returns s with all indexes from index on. Nothing in s may begin above.
func (s spans) opened(index uint64) spans {
	if n := len(s); n > 0 && s[n-1].to >= index-1 {
		last := span{s[n-1].from, unending}
		return append(slices.Clone(s[:n-1]), last)
	}
	kept := s[max(0, len(s)+1-maxSpans):]
	return append(slices.Clone(kept), span{index, unending})
}

func (s spans) same(other spans) bool { return slices.Equal(s, other) }
