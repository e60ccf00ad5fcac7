package etcdsource

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// etcd's write-ahead log is a sequence of files. Each holds records, and may end in zeros. A record
// has a kind, its data, and the checksum of all data in the log up to there.
const (
	recordMetadata = iota + 1
	recordEntry
	recordState
	recordChecksum // the first of a file
	recordSnapshot
)

// The kinds of entry.
const (
	entryRequest = iota
	entryMembers
)

const sectorSize = 512

// A message is a decoded protocol buffer without a schema. The few messages of etcd's log do not
// justify linking its Raft library.
type message struct {
	numbers map[protowire.Number][]uint64
	bytes   map[protowire.Number][]byte
}

func parseMessage(b []byte) (message, error) {
	m := message{map[protowire.Number][]uint64{}, map[protowire.Number][]byte{}}
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return m, protowire.ParseError(n)
		}
		b = b[n:]
		switch kind {
		case protowire.VarintType:
			var v uint64
			v, n = protowire.ConsumeVarint(b)
			m.numbers[field] = append(m.numbers[field], v)
		case protowire.BytesType:
			m.bytes[field], n = protowire.ConsumeBytes(b)
		default:
			n = protowire.ConsumeFieldValue(field, kind, b)
		}
		if n < 0 {
			return m, protowire.ParseError(n)
		}
		b = b[n:]
	}
	return m, nil
}

func (m message) number(field protowire.Number) uint64 { return cmp.Or(m.numbers[field]...) }

// A position identifies an entry of etcd's log.
type position struct{ term, index uint64 }

type entry struct {
	position
	data []byte
}

// wal is what a conversion needs of etcd's log.
type wal struct {
	applied         uint64 // the last entry that the database includes
	member, cluster uint64
	last            position
	commit          uint64
	first           uint64     // the log has all entries from this one on
	snapshots       []position // the database included the entries up to each
	requests        []entry    // all entries after applied, without the data of changes
	changes         []change
	// No entry after these changes a lease, or a user or role.
	lastOfLeases, lastOfAccess uint64

	checksum uint32
}

// readWAL reads the files of a log, oldest first, given the last entry that the database includes.
func readWAL(files []string, applied uint64) (*wal, error) {
	w := &wal{applied: applied, first: 1}
	for i, name := range files {
		if err := w.readFile(name, i == len(files)-1); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	snapshot := w.snapshot()
	if snapshot.index > applied {
		return nil, fmt.Errorf("the database ends at entry %d, but should include entry %d", applied, snapshot.index)
	}
	if w.last.index < snapshot.index || w.last.term < snapshot.term { // the leader's snapshot replaced the log
		w.truncate(snapshot.index + 1)
		w.last, w.first = snapshot, snapshot.index+1
	}
	switch end := max(w.last.index, applied); {
	case w.member == 0:
		return nil, errors.New("the log names no member")
	case w.commit > end:
		return nil, fmt.Errorf("the log ends at entry %d, but entry %d was committed", end, w.commit)
	case uint64(len(w.requests)) != end-applied:
		return nil, fmt.Errorf("the database ends at entry %d, and the log lacks some of the entries from there to %d", applied, end)
	}
	return w, nil
}

// snapshot returns the newest snapshot that is known to be committed.
func (w *wal) snapshot() position {
	for _, s := range slices.Backward(w.snapshots) {
		if s.index <= w.commit {
			return s
		}
	}
	return position{}
}

func (w *wal) readFile(name string, isLast bool) error {
	f, err := os.Open(name)
	if err != nil {
		return errors.Unwrap(err)
	}
	defer f.Close() //nolint:errcheck // it is only read
	info, err := f.Stat()
	if err != nil {
		return err
	}
	r := bufio.NewReaderSize(f, 1<<20)
	var frame []byte
	for offset := int64(0); offset < info.Size(); offset += 8 + int64(len(frame)) {
		var head uint64 // the record's size, with that of its padding in the top byte
		if err := binary.Read(r, binary.LittleEndian, &head); err != nil {
			return err
		}
		if head == 0 {
			return checkZeros(r, offset)
		}
		size, padding := int64(head&(1<<56-1)), int64(head>>56&7)
		if size+padding > info.Size()-offset-8 {
			return fmt.Errorf("the record at byte %d is incomplete", offset)
		}
		frame = slices.Grow(frame[:0], int(size+padding))[:size+padding]
		if _, err := io.ReadFull(r, frame); err != nil {
			return err
		}
		if err := w.add(frame[:size]); err != nil {
			if isLast && isTorn(frame, offset+8) {
				return checkZeros(r, offset)
			}
			return fmt.Errorf("the record at byte %d is damaged: %w", offset, err)
		}
	}
	return nil
}

// isTorn reports whether the last sector of a record was never written. Such a record was not synced,
// and so not acknowledged.
func isTorn(frame []byte, offset int64) bool {
	inLastSector := (offset+int64(len(frame))-1)%sectorSize + 1
	return isZero(frame[max(0, int64(len(frame))-inLastSector):])
}

func isZero(b []byte) bool { return bytes.Count(b, []byte{0}) == len(b) }

// checkZeros verifies that nothing follows what looks like the end of a file's records.
func checkZeros(r io.Reader, end int64) error {
	for b := make([]byte, 1<<16); ; {
		n, err := r.Read(b)
		switch {
		case !isZero(b[:n]):
			return fmt.Errorf("the record at byte %d is damaged, and others follow it", end)
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
	}
}

var errChecksum = errors.New("its checksum does not match")

// add takes a record. It keeps no reference to it.
func (w *wal) add(raw []byte) error {
	record, err := parseMessage(raw)
	if err != nil {
		return err
	}
	kind, checksum, data := record.number(1), uint32(record.number(2)), record.bytes[3]
	if kind == recordChecksum && w.checksum == 0 {
		w.checksum = checksum // of the files that etcd has deleted
	}
	if w.checksum = crc32.Update(w.checksum, crc32.MakeTable(crc32.Castagnoli), data); w.checksum != checksum {
		return errChecksum
	}
	m, err := parseMessage(data)
	if err != nil {
		return err
	}
	switch kind {
	case recordChecksum:
	case recordMetadata:
		w.member, w.cluster = m.number(1), m.number(2)
	case recordState:
		w.commit = m.number(3)
	case recordEntry:
		return w.append(m.number(1), entry{position{term: m.number(2), index: m.number(3)}, m.bytes[4]})
	case recordSnapshot:
		w.snapshots = append(w.snapshots, position{term: m.number(2), index: m.number(1)})
	default:
		return fmt.Errorf("its kind %d is unknown", kind)
	}
	return nil
}

// The fields of etcd's InternalRaftRequest that change leases, and those that change users or roles.
var (
	leaseFields  = []protowire.Number{8, 9}
	accessFields = []protowire.Number{1000, 1011, 1100, 1101, 1103, 1104, 1105, 1200, 1201, 1203, 1204}
)

// append adds an entry, which replaces any with the same or a higher index.
func (w *wal) append(kind uint64, e entry) error {
	if kind != entryRequest && kind != entryMembers {
		return fmt.Errorf("its entry is of the unknown kind %d", kind)
	}
	m, invalid := parseMessage(e.data)
	c, isChange, err := parseChange(kind, e, m)
	if isChange { // a request is decoded only if the database lacks it
		err = cmp.Or(invalid, err)
	}
	if err != nil {
		return err
	}
	if has := func(field protowire.Number) bool { _, found := m.bytes[field]; return found }; slices.ContainsFunc(leaseFields, has) {
		w.lastOfLeases = max(w.lastOfLeases, e.index)
	} else if slices.ContainsFunc(accessFields, has) {
		w.lastOfAccess = max(w.lastOfAccess, e.index)
	}
	if e.index > w.last.index+1 || e.index < w.first {
		w.first = e.index
	}
	w.truncate(e.index)
	w.last = e.position
	if isChange {
		w.changes, e.data = append(w.changes, c), nil
	}
	if e.index > w.applied {
		w.requests = append(w.requests, entry{e.position, bytes.Clone(e.data)})
	}
	return nil
}

// truncate drops the entries from an index on.
func (w *wal) truncate(index uint64) {
	for n := len(w.requests); n > 0 && w.requests[n-1].index >= index; n-- {
		w.requests = w.requests[:n-1]
	}
	for n := len(w.changes); n > 0 && w.changes[n-1].index >= index; n-- {
		w.changes = w.changes[:n-1]
	}
}
