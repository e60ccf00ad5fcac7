package guard

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// The tail copy holds the end of the log while the log is rewritten. It is a series of files,
// each with one batch of consecutive entries, so that only one batch is in memory at a
// time. A file has a version (1 byte), its number (8), the entries, 1 if it is the last
// file or else 0 (1), and a CRC-32C of all that (4).
const (
	tailCopyName    = "guard.journal."
	tailCopyVersion = 1
	partHeadSize    = 1 + 8
	partTailSize    = 1 + 4

	// A batch is large enough to amortize a sync and small enough for every store.
	batchEntries = 512
	batchBytes   = 1 << 20
)

type tailCopy struct {
	disk Disk
	dir  string
}

func (c tailCopy) path(part uint64) string {
	return filepath.Join(c.dir, fmt.Sprintf("%s%06d", tailCopyName, part))
}

// tailCopyWriter writes a new tail copy.
type tailCopyWriter struct {
	tailCopy
	part    uint64 // number of the file in buf
	buf     []byte
	entries int    // in buf
	last    uint64 // index of the last entry added
}

// add adds an entry: index (8 bytes), term (8), type (1), and as fields the time, data and
// extensions.
func (w *tailCopyWriter) add(e *raft.Log) error {
	if w.entries > 0 && (w.entries == batchEntries || len(w.buf) >= batchBytes || e.Index != w.last+1) {
		if err := w.flush(false); err != nil {
			return err
		}
	}
	at, err := e.AppendedAt.MarshalBinary()
	if err != nil {
		return fmt.Errorf("log entry %d: %w", e.Index, err)
	}
	b := w.buf
	if w.entries == 0 {
		b = binary.BigEndian.AppendUint64([]byte{tailCopyVersion}, w.part)
	}
	b = binary.BigEndian.AppendUint64(b, e.Index)
	b = binary.BigEndian.AppendUint64(b, e.Term)
	b = append(b, byte(e.Type))
	w.buf = appendField(appendField(appendField(b, at), e.Data), e.Extensions)
	w.entries++
	w.last = e.Index
	return nil
}

// flush durably writes the entries added since the previous flush. There must be some.
func (w *tailCopyWriter) flush(last bool) error {
	var flag byte
	if last {
		flag = 1
	}
	w.buf = append(w.buf, flag)
	b := binary.BigEndian.AppendUint32(w.buf, crc32.Checksum(w.buf, castagnoli))
	if err := w.disk.Create(w.path(w.part), b); err != nil {
		return fmt.Errorf("%w: the conversion needs free space for a copy of the log", err)
	}
	w.part, w.buf, w.entries = w.part+1, nil, 0
	return nil
}

// appendField appends 0 for a nil field, or else its length plus one and its bytes.
func appendField(b, field []byte) []byte {
	if field == nil {
		return append(b, 0)
	}
	return append(binary.AppendUvarint(b, uint64(len(field))+1), field...)
}

func cutField(b []byte) (field, rest []byte, ok bool) {
	n, size := binary.Uvarint(b)
	if size <= 0 || n > uint64(len(b[size:]))+1 {
		return nil, nil, false
	}
	if b = b[size:]; n == 0 {
		return nil, b, true
	}
	return b[: n-1 : n-1], b[n-1:], true
}

// read calls each with every batch, in order. A batch is not empty, and each may keep it.
func (c tailCopy) read(each func([]*raft.Log) error) error {
	for part, last := uint64(0), false; !last; part++ {
		b, err := c.disk.ReadFile(c.path(part))
		if err != nil {
			return err
		}
		var batch []*raft.Log
		if batch, last, err = decodePart(b, part); err != nil {
			return fmt.Errorf("%s is damaged: %w", c.path(part), err)
		}
		if err := each(batch); err != nil {
			return err
		}
	}
	return nil
}

func decodePart(b []byte, part uint64) (batch []*raft.Log, last bool, err error) {
	if len(b) <= partHeadSize+partTailSize {
		return nil, false, errors.New("it is truncated")
	}
	if crc32.Checksum(b[:len(b)-4], castagnoli) != binary.BigEndian.Uint32(b[len(b)-4:]) {
		return nil, false, errors.New("its checksum does not match")
	}
	if b[0] != tailCopyVersion || binary.BigEndian.Uint64(b[1:]) != part {
		return nil, false, errors.New("it has the wrong version or number")
	}
	last = b[len(b)-partTailSize] == 1
	for b = b[partHeadSize : len(b)-partTailSize]; len(b) > 0; {
		e := new(raft.Log)
		var ok bool
		if b, ok = cutEntry(b, e); !ok {
			return nil, false, errors.New("it has a malformed entry")
		}
		batch = append(batch, e)
	}
	return batch, last, nil
}

func cutEntry(b []byte, e *raft.Log) (rest []byte, ok bool) {
	const fixed = 8 + 8 + 1
	if len(b) < fixed {
		return nil, false
	}
	e.Index, e.Term, e.Type = binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), raft.LogType(b[16])
	b = b[fixed:]
	var at []byte
	for _, field := range []*[]byte{&at, &e.Data, &e.Extensions} {
		if *field, b, ok = cutField(b); !ok {
			return nil, false
		}
	}
	return b, e.AppendedAt.UnmarshalBinary(at) == nil
}
