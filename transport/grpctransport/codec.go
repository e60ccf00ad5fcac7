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

// codec encodes the bulk of the traffic, entries and snapshots, directly from and to
// Raft's structs. Going through the structs of package raftpb would allocate more than
// the entries themselves. The wire format is that of raftpb/raft.proto. All other
// messages use the generated code.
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

// Unmarshal implements encoding.CodecV2. The result shares no memory with data.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	switch v := v.(type) {
	case *incoming:
		return v.unmarshal(data.Materialize())
	case *reply:
		return v.unmarshal(data.Materialize())
	case *part:
		return v.unmarshal(data)
	}
	return c.CodecV2.Unmarshal(data, v)
}

// buffer returns a buffer to which fill has appended up to size bytes. gRPC returns large
// buffers to its pool.
func buffer(size int, fill func([]byte) []byte) mem.BufferSlice {
	if mem.IsBelowBufferPoolingThreshold(size) {
		return mem.BufferSlice{mem.SliceBuffer(fill(make([]byte, 0, size)))}
	}
	pool := mem.DefaultBufferPool()
	b := pool.Get(size)
	*b = fill((*b)[:0])
	return mem.BufferSlice{mem.NewBuffer(b, pool)}
}

// incoming is an AppendEntriesRequest message: a request, or the size of one that follows in parts.
type incoming struct {
	request raft.AppendEntriesRequest
	size    uint64
}

func (m *incoming) unmarshal(b []byte) error {
	if num, _, _ := protowire.ConsumeTag(b); num != 8 {
		return readRequest(b, &m.request)
	}
	return fields(b, func(num protowire.Number, n uint64, _ []byte) error {
		if num == 8 {
			m.size = n
		}
		return nil
	})
}

// reply is an AppendEntriesResponse message: a response, or the report of a part.
type reply struct {
	response *raft.AppendEntriesResponse
	reports  bool
	received int64
}

// part is a message that has only the data field, of a snapshot or of a large request.
type part struct {
	data   *[]byte    // outgoing data; taken from and returned to gRPC's pool
	reader mem.Reader // incoming data
}

const partField = 11 // data, in each of the three requests that have it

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
		return fmt.Errorf("a message of %d bytes is not a valid part of a snapshot or request", data.Len())
	}
	return nil
}

// Hand-written encoding of the AppendEntriesRequest and AppendEntriesResponse messages of
// raftpb/raft.proto. The numeric literals are their field numbers.

// maxNumbers is an upper bound on the bytes that one message's integers, tags and lengths
// take.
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

// readRequest decodes b into r. All entries share b and one backing array, so both stay
// in memory while Raft holds any of them; Raft drops them together anyway.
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
	b = appendNumber(b, 5, protowire.EncodeBool(r.NoRetryBackoff))
	return appendNumber(b, 6, protowire.EncodeBool(true))
}

func (m *reply) unmarshal(b []byte) error {
	r := m.response
	*r, *m = raft.AppendEntriesResponse{}, reply{response: r}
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
		case num == 6 && s == nil:
			m.reports = protowire.DecodeBool(n)
		case num == 7 && s == nil:
			m.received = int64(n)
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

var errMalformed = errors.New("the message is not a valid protocol buffer")

// fields calls set for each field of the message b, passing a non-nil s for bytes and
// messages and n for integers. Our messages use no other wire types.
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
		// Cap s so that appending to it cannot overwrite the next field.
		if err := set(num, n, s[:len(s):len(s)]); err != nil {
			return err
		}
	}
	return nil
}

// Zero and empty fields are omitted. All our field numbers have one-byte tags.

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
