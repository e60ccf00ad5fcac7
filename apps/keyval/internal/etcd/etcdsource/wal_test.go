package etcdsource

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
)

// encode returns a message whose fields, from 1 on, are numbers or bytes.
func encode(fields ...any) (b []byte) {
	for i, f := range fields {
		switch field := protowire.Number(i + 1); f := f.(type) {
		case int:
			b = protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), uint64(f))
		case []byte:
			b = protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), f)
		}
	}
	return b
}

type logWriter struct {
	b   []byte
	sum uint32
}

func (w *logWriter) record(kind int, fields ...any) {
	data := encode(fields...)
	w.sum = crc32.Update(w.sum, crc32.MakeTable(crc32.Castagnoli), data)
	record := encode(kind, int(w.sum), data)
	head, padding := uint64(len(record)), -len(record)&7
	if padding > 0 {
		head |= uint64(0x80|padding) << 56
	}
	w.b = append(append(binary.LittleEndian.AppendUint64(w.b, head), record...), make([]byte, padding)...)
}

func (w *logWriter) entry(term, index int) {
	w.record(recordEntry, entryRequest, term, index, bytes.Repeat([]byte{'x'}, 2*sectorSize))
}

func TestReadWAL(t *testing.T) {
	for _, tt := range []struct {
		name    string
		applied uint64
		change  func(*logWriter) // of a log with the entries 1 to 3, of which 2 are committed
		want    string
	}{
		{"uncommitted entries count", 1, func(*logWriter) {}, "2 requests up to {2 3}"},
		{"a new leader replaces entries", 1, func(w *logWriter) { w.entry(2, 4); w.entry(3, 3) }, "2 requests up to {3 3}"},
		{"torn write", 1, func(w *logWriter) { clear(w.b[len(w.b)-sectorSize:]) }, "1 requests up to {2 2}"},
		{"the database is ahead", 4, func(*logWriter) {}, "0 requests up to {2 3}"},
		{"installed snapshot", 9, func(w *logWriter) { w.record(recordSnapshot, 9, 4); w.record(recordState, 4, 0, 9) }, "0 requests up to {4 9}"},
		{"snapshot that is not installed", 1, func(w *logWriter) { w.record(recordSnapshot, 9, 4); w.record(recordState, 4, 0, 9) }, "should include entry 9"},
		{"flipped bit in the last entry", 1, func(w *logWriter) { w.b[len(w.b)-100] ^= 1 }, "damaged"},
		{"zeroed sectors before the end", 1, func(w *logWriter) { clear(w.b[sectorSize : 3*sectorSize]) }, "others follow"},
		{"missing entries", 1, func(w *logWriter) { w.entry(2, 5) }, "lacks some"},
		{"missing committed entries", 1, func(w *logWriter) { w.record(recordState, 2, 0, 4) }, "entry 4 was committed"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := new(logWriter)
			w.record(recordChecksum)
			w.record(recordMetadata, 7, 8)
			w.entry(2, 1)
			w.entry(2, 2)
			w.record(recordState, 2, 0, 2)
			w.entry(2, 3)
			tt.change(w)
			name := filepath.Join(t.TempDir(), "log")
			if err := os.WriteFile(name, append(w.b, make([]byte, 4096)...), 0o600); err != nil {
				t.Fatal(err)
			}
			log, err := readWAL([]string{name}, tt.applied)
			got := fmt.Sprint(err)
			if err == nil {
				got = fmt.Sprint(len(log.requests), " requests up to ", log.last)
			}
			if !strings.Contains(got, tt.want) {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}
