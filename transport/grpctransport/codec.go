package grpctransport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
)

// codec writes and reads what there is most of, entries and snapshots, without the
// structs of package raftpb between the wire and raft's own: those would take more
// memory than the entries. The bytes are as raftpb/raft.proto defines them. All else
// is left to the generated code.
type codec struct{ encoding.CodecV2 }

func newCodec() codec { return codec{encoding.GetCodecV2(proto.Name)} }

// Marshal implements encoding.CodecV2.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	switch v := v.(type) {
	case *raft.AppendEntriesRequest:
		return buffer(maxRequestSize(v), func(b []byte) []byte { return appendRequest(b, v) }), nil
	case *raft.AppendEntriesResponse:
		return buffer(maxResponseSize(v), func(b []byte) []byte { return appendResponse(b, v) }), nil
	case *part:
		return v.marshal(), nil
	}
	return c.CodecV2.Marshal(v)
}

// Unmarshal implements encoding.CodecV2. What raft gets shares no memory with data.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	switch v := v.(type) {
	case *raft.AppendEntriesRequest:
		return readRequest(data.Materialize(), v)
	case *raft.AppendEntriesResponse:
		return readResponse(data.Materialize(), v)
	case *part:
		return v.unmarshal(data)
	}
	return c.CodecV2.Unmarshal(data, v)
}

// buffer has fill append up to size bytes to a buffer that gRPC gives back.
func buffer(size int, fill func([]byte) []byte) mem.BufferSlice {
	if mem.IsBelowBufferPoolingThreshold(size) {
		return mem.BufferSlice{mem.SliceBuffer(fill(make([]byte, 0, size)))}
	}
	pool := mem.DefaultBufferPool()
	b := pool.Get(size)
	*b = fill((*b)[:0])
	return mem.BufferSlice{mem.NewBuffer(b, pool)}
}

// part is a message of a snapshot after the first: its field data, and nothing else.
type part struct {
	data   *[]byte    // to send; from gRPC's pool, to which it goes back
	reader mem.Reader // of what came
}

const partField = 11 // InstallSnapshotRequest.data

func (p *part) marshal() mem.BufferSlice {
	head := protowire.AppendTag(nil, partField, protowire.BytesType)
	head = protowire.AppendVarint(head, uint64(len(*p.data)))
	return mem.BufferSlice{mem.SliceBuffer(head), mem.NewBuffer(p.data, mem.DefaultBufferPool())}
}

func (p *part) unmarshal(data mem.BufferSlice) error {
	p.reader.Reset(data)
	tag, err := binary.ReadUvarint(&p.reader)
	if err != nil {
		return errMalformed
	}
	size, err := binary.ReadUvarint(&p.reader)
	if err != nil {
		return errMalformed
	}
	if tag != protowire.EncodeTag(partField, protowire.BytesType) || size != uint64(p.reader.Remaining()) {
		return fmt.Errorf("a message of %d bytes in a snapshot is no part of it", data.Len())
	}
	return nil
}

// The messages AppendEntriesRequest and AppendEntriesResponse of raftpb/raft.proto,
// from and to raft's structs. The numbers are those of their fields.

// maxNumbers is more than the numbers, tags and lengths of one message take.
const maxNumbers = 100

func maxRequestSize(r *raft.AppendEntriesRequest) int {
	size := maxNumbers + headerSize(r.RPCHeader) + len(r.Leader) //nolint:staticcheck // deprecated, and still sent
	for _, l := range r.Entries {
		size += maxNumbers + len(l.Data) + len(l.Extensions)
	}
	return size
}

func appendRequest(b []byte, r *raft.AppendEntriesRequest) []byte {
	b = appendHeader(b, r.RPCHeader)
	b = appendNumber(b, 2, r.Term)
	b = appendBytes(b, 3, r.Leader) //nolint:staticcheck // deprecated, and still sent
	b = appendNumber(b, 4, r.PrevLogEntry)
	b = appendNumber(b, 5, r.PrevLogTerm)
	b = appendNumber(b, 6, r.LeaderCommitIndex)
	for _, l := range r.Entries {
		var at uint64
		if !l.AppendedAt.IsZero() {
			at = uint64(l.AppendedAt.UnixNano())
		}
		b = protowire.AppendTag(b, 7, protowire.BytesType)
		b = protowire.AppendVarint(b, uint64(
			numberSize(l.Index)+numberSize(l.Term)+numberSize(uint64(l.Type))+bytesSize(l.Data)+bytesSize(l.Extensions)+numberSize(at)))
		b = appendNumber(b, 1, l.Index)
		b = appendNumber(b, 2, l.Term)
		b = appendNumber(b, 3, uint64(l.Type))
		b = appendBytes(b, 4, l.Data)
		b = appendBytes(b, 5, l.Extensions)
		b = appendNumber(b, 6, at)
	}
	return b
}

// readRequest sets r to what b says. All entries share b and one array, and keep
// both in memory as long as raft has any of them: it drops them together too.
func readRequest(b []byte, r *raft.AppendEntriesRequest) error {
	*r = raft.AppendEntriesRequest{}
	entries := 0
	err := fields(b, func(num protowire.Number, _ uint64, s []byte) error {
		if num == 7 && s != nil {
			entries++
		}
		return nil
	})
	if err != nil {
		return err
	}
	logs := make([]raft.Log, 0, entries)
	r.Entries = make([]*raft.Log, 0, entries)
	return fields(b, func(num protowire.Number, n uint64, s []byte) error {
		switch {
		case num == 1 && s != nil:
			return readHeader(s, &r.RPCHeader)
		case num == 2 && s == nil:
			r.Term = n
		case num == 3 && s != nil:
			r.Leader = s //nolint:staticcheck // deprecated, and still sent
		case num == 4 && s == nil:
			r.PrevLogEntry = n
		case num == 5 && s == nil:
			r.PrevLogTerm = n
		case num == 6 && s == nil:
			r.LeaderCommitIndex = n
		case num == 7 && s != nil:
			logs = append(logs, raft.Log{})
			r.Entries = append(r.Entries, &logs[len(logs)-1])
			return readLog(s, &logs[len(logs)-1])
		}
		return nil
	})
}

func readLog(b []byte, l *raft.Log) error {
	return fields(b, func(num protowire.Number, n uint64, s []byte) error {
		switch {
		case num == 1 && s == nil:
			l.Index = n
		case num == 2 && s == nil:
			l.Term = n
		case num == 3 && s == nil:
			l.Type = raft.LogType(n)
		case num == 4 && s != nil:
			l.Data = s
		case num == 5 && s != nil:
			l.Extensions = s
		case num == 6 && s == nil:
			l.AppendedAt = time.Time{}
			if n != 0 {
				l.AppendedAt = time.Unix(0, int64(n))
			}
		}
		return nil
	})
}

func maxResponseSize(r *raft.AppendEntriesResponse) int { return maxNumbers + headerSize(r.RPCHeader) }

func appendResponse(b []byte, r *raft.AppendEntriesResponse) []byte {
	b = appendHeader(b, r.RPCHeader)
	b = appendNumber(b, 2, r.Term)
	b = appendNumber(b, 3, r.LastLog)
	b = appendNumber(b, 4, protowire.EncodeBool(r.Success))
	return appendNumber(b, 5, protowire.EncodeBool(r.NoRetryBackoff))
}

func readResponse(b []byte, r *raft.AppendEntriesResponse) error {
	*r = raft.AppendEntriesResponse{}
	return fields(b, func(num protowire.Number, n uint64, s []byte) error {
		switch {
		case num == 1 && s != nil:
			return readHeader(s, &r.RPCHeader)
		case num == 2 && s == nil:
			r.Term = n
		case num == 3 && s == nil:
			r.LastLog = n
		case num == 4 && s == nil:
			r.Success = protowire.DecodeBool(n)
		case num == 5 && s == nil:
			r.NoRetryBackoff = protowire.DecodeBool(n)
		}
		return nil
	})
}

func headerSize(h raft.RPCHeader) int {
	return numberSize(uint64(h.ProtocolVersion)) + bytesSize(h.ID) + bytesSize(h.Addr)
}

func appendHeader(b []byte, h raft.RPCHeader) []byte {
	b = protowire.AppendTag(b, 1, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(headerSize(h)))
	b = appendNumber(b, 1, uint64(h.ProtocolVersion))
	b = appendBytes(b, 2, h.ID)
	return appendBytes(b, 3, h.Addr)
}

func readHeader(b []byte, h *raft.RPCHeader) error {
	return fields(b, func(num protowire.Number, n uint64, s []byte) error {
		switch {
		case num == 1 && s == nil:
			h.ProtocolVersion = raft.ProtocolVersion(n)
		case num == 2 && s != nil:
			h.ID = s
		case num == 3 && s != nil:
			h.Addr = s
		}
		return nil
	})
}

var errMalformed = errors.New("the message is no protocol buffer")

// fields calls set with each field of the message b: with s, which is never nil, for
// bytes and messages, and with n for numbers. Fields of other types are none of ours.
func fields(b []byte, set func(num protowire.Number, n uint64, s []byte) error) error {
	for len(b) > 0 {
		num, kind, size := protowire.ConsumeTag(b)
		if size < 0 || num > protowire.MaxValidNumber {
			return errMalformed
		}
		b = b[size:]
		var n uint64
		var s []byte
		switch kind {
		case protowire.VarintType:
			n, size = protowire.ConsumeVarint(b)
		case protowire.BytesType:
			s, size = protowire.ConsumeBytes(b)
		default:
			num, size = 0, protowire.ConsumeFieldValue(num, kind, b)
		}
		if size < 0 {
			return errMalformed
		}
		b = b[size:]
		// What is appended to s must not run into what follows.
		if err := set(num, n, s[:len(s):len(s)]); err != nil {
			return err
		}
	}
	return nil
}

// A field that is zero or empty is left out. All our numbers have tags of one byte.

func appendNumber(b []byte, num protowire.Number, n uint64) []byte {
	if n == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, num, protowire.VarintType), n)
}

func appendBytes(b []byte, num protowire.Number, s []byte) []byte {
	if len(s) == 0 {
		return b
	}
	return protowire.AppendBytes(protowire.AppendTag(b, num, protowire.BytesType), s)
}

func numberSize(n uint64) int {
	if n == 0 {
		return 0
	}
	return 1 + protowire.SizeVarint(n)
}

func bytesSize(s []byte) int {
	if len(s) == 0 {
		return 0
	}
	return 1 + protowire.SizeBytes(len(s))
}
