package guard

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/hashicorp/raft"
)

// The trailer at the end of an entry's Extensions: flags (1 byte), CRC-32C (4 bytes, big
// endian), version (1 byte), magic (4 bytes). It is parsed from the end, so that other
// versions can differ in length.
//
// Version 1 needs a store that keeps AppendedAt to the nanosecond, which Raft does not.
// Version 2 therefore begins with a copy of that time: seconds (8 bytes), nanoseconds (4).
const (
	trailerMagic = "kvgd"
	trailerSize  = 1 + 4 + 1 + len(trailerMagic)

	plainTrailer = 1
	timedTrailer = 2
	timeSize     = 8 + 4

	// flagNil marks an entry whose Extensions were nil rather than empty.
	flagNil = 1
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errNoTrailer indicates that an entry has no checksum.
var errNoTrailer = errors.New("it has no checksum")

// seal returns copies of logs whose Extensions end in a trailer. The originals are shared
// with Raft and are not modified; the copies share their Data.
func seal(logs []*raft.Log, version byte) []*raft.Log {
	size := 0
	for _, l := range logs {
		size += len(l.Extensions) + timeSize + trailerSize
	}
	buf := make([]byte, 0, size)
	copies := make([]raft.Log, len(logs))
	sealed := make([]*raft.Log, len(logs))
	for i, l := range logs {
		start := len(buf)
		var flags byte
		if l.Extensions == nil {
			flags = flagNil
		}
		buf = append(buf, l.Extensions...)
		if version == timedTrailer {
			buf = appendTime(buf, l.AppendedAt)
		}
		buf = binary.BigEndian.AppendUint32(append(buf, flags), entrySum(l, version, flags))
		buf = append(append(buf, version), trailerMagic...)
		copies[i] = *l
		copies[i].Extensions = buf[start:len(buf):len(buf)]
		sealed[i] = &copies[i]
	}
	return sealed
}

func appendTime(b []byte, t time.Time) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(t.Unix()))
	return binary.BigEndian.AppendUint32(b, uint32(t.Nanosecond()))
}

// trailerVersion returns the version of the trailer of l, if it has one.
func trailerVersion(l *raft.Log) (version byte, ok bool) {
	at := len(l.Extensions) - len(trailerMagic) - 1
	if at < 0 || string(l.Extensions[at+1:]) != trailerMagic {
		return 0, false
	}
	return l.Extensions[at], true
}

// unseal verifies and strips the trailer of l. On error, l is unchanged.
func unseal(l *raft.Log) error {
	version, ok := trailerVersion(l)
	if !ok {
		return errNoTrailer
	}
	fixed := len(l.Extensions) - trailerSize
	body := fixed
	if version == timedTrailer {
		body -= timeSize
	} else if version != plainTrailer {
		return fmt.Errorf("its checksum has version %d, and this program reads up to version %d", version, timedTrailer)
	}
	if body < 0 {
		return errors.New("its checksum is truncated")
	}
	e := *l
	e.Extensions = l.Extensions[:body:body]
	if version == timedTrailer {
		seconds, nanos := binary.BigEndian.Uint64(l.Extensions[body:]), binary.BigEndian.Uint32(l.Extensions[body+8:])
		if at := time.Unix(int64(seconds), int64(nanos)); !at.Equal(e.AppendedAt) {
			e.AppendedAt = at
		}
	}
	flags, want := l.Extensions[fixed], binary.BigEndian.Uint32(l.Extensions[fixed+1:])
	if got := entrySum(&e, version, flags); got != want {
		return fmt.Errorf("its checksum is %08x, but %08x was stored", got, want)
	}
	if flags&flagNil != 0 {
		e.Extensions = nil
	}
	*l = e
	return nil
}

// entrySum returns the CRC-32C of all fields of an entry. It covers lengths too, to
// detect bytes that moved from one field to the next.
func entrySum(l *raft.Log, version, flags byte) uint32 {
	var head [8 + 8 + 1 + timeSize + 8 + 2]byte
	binary.BigEndian.PutUint64(head[0:], l.Index)
	binary.BigEndian.PutUint64(head[8:], l.Term)
	head[16] = byte(l.Type)
	appendTime(head[:17], l.AppendedAt)
	binary.BigEndian.PutUint64(head[29:], uint64(len(l.Data)))
	head[37], head[38] = version, flags
	sum := crc32.Update(0, castagnoli, head[:])
	sum = crc32.Update(sum, castagnoli, l.Data)
	return crc32.Update(sum, castagnoli, l.Extensions)
}

// chooseTrailer returns the version for the new entries of s, whose last index is last.
// Earlier releases read only version 1, so that stays wherever it is known to work: in
// keyval's own stores, and in a log that already has it.
func chooseTrailer(s raft.LogStore, last uint64) byte {
	if isBuiltin(s) {
		return plainTrailer
	}
	var e raft.Log
	if last != 0 && s.GetLog(last, &e) == nil {
		if version, _ := trailerVersion(&e); version == plainTrailer {
			return plainTrailer
		}
	}
	return timedTrailer
}
