package main

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// errNoValue has the text that Raft expects for a missing key.
var errNoValue = errors.New("not found")

// entryHead is the size of an entry's header: term, type, append time and data length.
const entryHead = 8 + 1 + 8 + 4

func encodeEntry(l *raft.Log) []byte {
	b := make([]byte, 0, entryHead+len(l.Data)+len(l.Extensions))
	b = binary.BigEndian.AppendUint64(b, l.Term)
	b = append(b, byte(l.Type))
	var appended int64
	if !l.AppendedAt.IsZero() {
		appended = l.AppendedAt.UnixNano()
	}
	b = binary.BigEndian.AppendUint64(b, uint64(appended))
	b = binary.BigEndian.AppendUint32(b, uint32(len(l.Data)))
	return append(append(b, l.Data...), l.Extensions...)
}

func decodeEntry(index uint64, b []byte, l *raft.Log) error {
	if len(b) < entryHead || len(b)-entryHead < int(binary.BigEndian.Uint32(b[entryHead-4:])) {
		return errors.New("truncated entry")
	}
	*l = raft.Log{Index: index, Term: binary.BigEndian.Uint64(b), Type: raft.LogType(b[8])}
	if appended := binary.BigEndian.Uint64(b[9:]); appended != 0 {
		l.AppendedAt = time.Unix(0, int64(appended))
	}
	data, rest := b[entryHead:], int(binary.BigEndian.Uint32(b[entryHead-4:]))
	l.Data, l.Extensions = data[:rest:rest], data[rest:]
	return nil
}
