package guard

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
)

// FileName is the name of the guard's file in the store's directory.
const FileName = "guard.mark"

// The file has a header and two record slots, each in its own block. A new record
// overwrites the older slot, so a torn write leaves the newer record intact.
const (
	markMagic   = "keyvalgd"
	markVersion = 2
	blockSize   = 4096 // the unit that file systems and disks write
	markSize    = 3 * blockSize
	headSize    = len(markMagic) + 4 + 4

	// maxSpans bounds the number of spans; the oldest are dropped first. A log without
	// gaps that was always guarded has one.
	maxSpans = 64

	recordSize = 8 + 1 + 6*8 + 2 // without spans and checksum
)

// record is the guard's metadata about a log.
type record struct {
	clean bool   // the store was closed cleanly and not used since
	low   uint64 // first acknowledged index that has not been truncated
	high  uint64 // last acknowledged index; 0 if unknown
	sums  spans  // the indexes that must be present, each with a checksum

	// highTerm is the term of the entry at high, or 0 if unknown. In Raft, an index and a
	// term identify an entry and all entries before it.
	highTerm uint64

	// Lower bounds for the current term and the vote term that Raft has saved.
	current, vote uint64

	// damaged is the index of an entry that was once found damaged and is rechecked on
	// every open; 0 if none.
	damaged uint64

	// owned indicates that terms and votes are stored only under the guard's keys.
	owned bool

	// rewriting indicates that the tail copy is complete, and replaces the end of the log.
	rewriting bool

	// detached indicates that the checksums are in the sum file instead of the entries.
	detached bool
}

// extend extends the record to the appended entries from first to last. term is the term
// of the last one.
func (r *record) extend(first, last, term uint64) {
	if r.low == 0 {
		r.low = first
	}
	r.high, r.highTerm = last, term
}

const (
	flagClean     = 1 << 0
	flagOwned     = 1 << 1
	flagRewriting = 1 << 2
	flagDetached  = 1 << 3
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
	if r.rewriting {
		flags |= flagRewriting
	}
	if r.detached {
		flags |= flagDetached
	}
	b = append(b, flags)
	for _, n := range []uint64{r.low, r.high, r.highTerm, r.current, r.vote, r.damaged} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	b = binary.BigEndian.AppendUint16(b, uint16(len(r.sums)))
	for _, s := range r.sums {
		b = binary.BigEndian.AppendUint64(b, s.from)
		b = binary.BigEndian.AppendUint64(b, s.to)
	}
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodeRecord decodes a record that has the given count of numbers after its flags.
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
	r = record{
		clean: b[8]&flagClean != 0, owned: b[8]&flagOwned != 0,
		rewriting: b[8]&flagRewriting != 0, detached: b[8]&flagDetached != 0,
	}
	for i, to := range []*uint64{&r.low, &r.high, &r.highTerm, &r.current, &r.vote, &r.damaged}[:numbers] {
		*to = binary.BigEndian.Uint64(b[9+8*i:])
	}
	for i := range n {
		at := b[count+2+16*i:]
		r.sums = append(r.sums, span{binary.BigEndian.Uint64(at), binary.BigEndian.Uint64(at[8:])})
	}
	return r, binary.BigEndian.Uint64(b), true
}

// markRemedy returns the remedy for a mark that cannot be used. first is a step before the guard is
// turned off.
func markRemedy(first string) string {
	return "restore it, or run keyval rejoin DIR to join again as a new member; if no other member is left, " +
		first + "open the store once with the guard off to continue without checking for lost entries"
}

// damagedMark returns the error for an unreadable mark, including the remedy.
func damagedMark(what string) error {
	return lossError{fmt.Errorf("is damaged: %s: %s", what, markRemedy("remove it and "))}
}

// foundMark is the decoded content of a mark file.
type foundMark struct {
	version uint32 // 0 if there is no file
	rec     record // the newest valid record
	number  uint64 // sequence number of rec
}

// recordNumbers maps each format version to the count of numbers after a record's flags.
var recordNumbers = map[uint32]int{1: 2, 2: 6}

func decodeMark(b []byte) (foundMark, error) {
	if len(b) < headSize || string(b[:len(markMagic)]) != markMagic ||
		crc32.Checksum(b[:headSize-4], castagnoli) != binary.BigEndian.Uint32(b[headSize-4:]) {
		return foundMark{}, damagedMark("its header is invalid")
	}
	found := foundMark{version: binary.BigEndian.Uint32(b[len(markMagic):])}
	numbers, known := recordNumbers[found.version]
	if !known {
		return foundMark{}, fmt.Errorf("has version %d, this program reads up to version %d: use the program that wrote it, or a newer one", found.version, markVersion)
	}
	if len(b) != markSize {
		return foundMark{}, damagedMark(fmt.Sprintf("it has %d bytes, not %d", len(b), markSize))
	}
	valid := false
	for slot := range uint64(2) {
		r, n, ok := decodeRecord(b[slotAt(slot):], numbers)
		if ok && n%2 == slot && (!valid || n > found.number) {
			found.rec, found.number, valid = r, n, true
		}
	}
	if !valid {
		return foundMark{}, damagedMark("neither of its two records is valid")
	}
	return found, nil
}

func slotAt(number uint64) int { return blockSize * int(1+number%2) }

// mark is an open file. It is not safe for concurrent use.
type mark struct {
	file   File
	number uint64 // of the newest record
	broken error
	sums   *sumFile // synced before each record; nil unless the checksums are detached
}

// write makes r durable. It never retries after an error, because a failed sync leaves
// the file in an unknown state.
func (m *mark) write(r record) error {
	if m.broken != nil {
		return m.broken
	}
	if m.sums != nil {
		if m.broken = m.sums.sync(); m.broken != nil {
			return m.broken
		}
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

func (m *mark) close() error {
	if m.sums == nil {
		return m.file.Close()
	}
	return errors.Join(m.sums.file.Close(), m.file.Close())
}

// A span is an inclusive range of indexes. Each of its indexes within the log's bounds
// must have an entry with a checksum.
type span struct{ from, to uint64 }

// openEnded is the end of a span that entries are still appended to.
const openEnded = math.MaxUint64

// spans are in ascending order and do not touch. They are shared with readers and never
// modified in place.
type spans []span

func (s spans) has(index uint64) bool {
	for _, r := range s {
		if r.from <= index && index <= r.to {
			return true
		}
	}
	return false
}

// below returns the part of s below index.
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

// since returns s without the spans that lie entirely below first.
func (s spans) since(first uint64) spans {
	return slices.DeleteFunc(slices.Clone(s), func(r span) bool { return r.to < first })
}

// above returns the part of s above index.
func (s spans) above(index uint64) spans {
	var kept spans
	for _, r := range s {
		if r.to > index {
			kept = append(kept, span{max(r.from, index+1), r.to})
		}
	}
	return kept
}

// opened returns s extended with all indexes from index on. No span in s may start above
// index.
func (s spans) opened(index uint64) spans {
	if n := len(s); n > 0 && s[n-1].to >= index-1 {
		last := span{s[n-1].from, openEnded}
		return append(slices.Clone(s[:n-1]), last)
	}
	kept := s[max(0, len(s)+1-maxSpans):]
	return append(slices.Clone(kept), span{index, openEnded})
}

func (s spans) same(other spans) bool { return slices.Equal(s, other) }
