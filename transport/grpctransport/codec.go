package grpctransport

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/transport/checksum"
	"github.com/forkbikash/keyval/transport/internal/throttle"
)

// codec is Protocol Buffers with a checksum as the first field of each message; see raftpb/raft.proto.
// Checksums of the connection would not pass a proxy.
//
// The field comes first so that a message whose length was damaged still has it.
type codec struct {
	warnings *throttle.Warnings
	peer     string // empty in the server, whose codec serves all peers
}

const (
	checksumTag = "\xfd\x7f" // field 2047, fixed32
	checksumLen = len(checksumTag) + 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sumOf includes the message's type, because damage to HTTP/2's frames can deliver it to another call.
func sumOf(m proto.Message, encoded []byte) uint32 {
	name := m.ProtoReflect().Descriptor().Name()
	return crc32.Update(crc32.Checksum([]byte(name), castagnoli), castagnoli, encoded)
}

// Name implements encoding.CodecV2. An empty name keeps gRPC's default content type.
func (*codec) Name() string { return "" }

// Marshal implements encoding.CodecV2.
func (*codec) Marshal(v any) (mem.BufferSlice, error) {
	m := v.(proto.Message)
	size := checksumLen + proto.Size(m)
	var buf mem.Buffer
	if pool := mem.DefaultBufferPool(); mem.IsBelowBufferPoolingThreshold(size) {
		buf = make(mem.SliceBuffer, size)
	} else {
		buf = mem.NewBuffer(pool.Get(size), pool)
	}
	b := buf.ReadOnlyData() // it is not shared yet
	if _, err := (proto.MarshalOptions{UseCachedSize: true}).MarshalAppend(b[:checksumLen], m); err != nil {
		buf.Free()
		return nil, err
	}
	binary.LittleEndian.PutUint32(b[copy(b, checksumTag):], sumOf(m, b[checksumLen:]))
	return mem.BufferSlice{buf}, nil
}

// Unmarshal implements encoding.CodecV2.
func (c *codec) Unmarshal(data mem.BufferSlice, v any) error {
	buf := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buf.Free()
	if !decode(buf.ReadOnlyData(), v.(proto.Message)) {
		c.warnings.Damaged(c.peer)
		return checksum.ErrDamaged
	}
	return nil
}

// decode reports whether b has a checksum, and is intact.
func decode(b []byte, m proto.Message) bool {
	if len(b) < checksumLen || !bytes.HasPrefix(b, []byte(checksumTag)) {
		return false
	}
	sum, rest := binary.LittleEndian.Uint32(b[len(checksumTag):]), b[checksumLen:]
	return sum == sumOf(m, rest) && proto.Unmarshal(rest, m) == nil
}
