package etcdapi

import (
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/fsm"
)

// Keys are encoded as a list of buffers in which the values are the state's own memory. Copying them into
// one message would need as much memory again for each such request, and the garbage collections that
// follow would delay writes.
const (
	// sharedValue is the size from which a value is shared. Copying a smaller one is cheaper.
	sharedValue = 256
	// textBytes is the largest size of the buffers that hold everything else.
	textBytes = 16 << 10
	// keyOverhead bounds the tags and numbers of one key.
	keyOverhead = 80
)

// Field numbers of KeyValue.
const (
	fieldKey     = 1
	fieldCreate  = 2
	fieldMod     = 3
	fieldVersion = 4
	fieldValue   = 5
	fieldLease   = 6
)

// keysSize returns the length of the encoded keys.
func keysSize(keys []fsm.KeyValue) (size int) {
	for i := range keys {
		size += lengthSize(keySize(&keys[i]))
	}
	return size
}

// encodeWithKeys encodes a response from the fields before its keys, the keys, and the fields after them,
// which may be nil.
func encodeWithKeys(before proto.Message, keys []fsm.KeyValue, after proto.Message) mem.BufferSlice {
	size := proto.Size(before) + keysSize(keys) + proto.Size(after)
	e := keyEncoder{text: appendMessage(make([]byte, 0, min(size, sharedValue+keyOverhead)), before), left: size}
	if len(keys) > 0 {
		e.field = keysField(before.ProtoReflect()).Number()
	}
	for i := range keys {
		e.key(&keys[i])
	}
	e.text = appendMessage(e.text, after)
	e.flush()
	return e.buffers
}

// appendMessage appends a message that was built in this package, and so can be encoded.
func appendMessage(b []byte, m proto.Message) []byte {
	b, _ = proto.MarshalOptions{}.MarshalAppend(b, m)
	return b
}

// keyEncoder collects the buffers of a response.
type keyEncoder struct {
	field   protowire.Number // of the keys
	buffers mem.BufferSlice
	text    []byte // follows the buffers
	left    int    // bounds the text that is still to come
}

// flush ends a buffer. The next one continues in the same array.
func (e *keyEncoder) flush() {
	if n := len(e.text); n > 0 {
		e.buffers, e.text = append(e.buffers, mem.SliceBuffer(e.text[:n:n])), e.text[n:]
	}
}

func (e *keyEncoder) key(kv *fsm.KeyValue) {
	size, shared := keySize(kv), 0
	if kv.Value.Len() >= sharedValue {
		shared = kv.Value.Len()
	}
	e.left -= shared
	if need := lengthSize(size) - shared; cap(e.text)-len(e.text) < need {
		e.flush()
		e.text = make([]byte, 0, max(need, min(e.left, textBytes)))
	}
	if shared == 0 {
		e.text = appendKeyValue(e.text, e.field, kv)
		return
	}
	e.text = appendUpToValue(e.text, e.field, kv)
	e.flush()
	e.buffers = append(e.buffers, valueBuffer{value: kv.Value})
	e.text = appendNumber(e.text, fieldLease, int64(kv.Lease))
}

// appendKeyValue appends a field with a KeyValue.
func appendKeyValue(b []byte, field protowire.Number, kv *fsm.KeyValue) []byte {
	return appendNumber(kv.Value.AppendTo(appendUpToValue(b, field, kv)), fieldLease, int64(kv.Lease))
}

func appendUpToValue(b []byte, field protowire.Number, kv *fsm.KeyValue) []byte {
	b = appendLength(b, field, keySize(kv))
	b = append(appendLength(b, fieldKey, len(kv.Key)), kv.Key...)
	b = appendNumber(b, fieldCreate, createRevision(kv))
	b = appendNumber(b, fieldMod, etcdRevision(kv.ModRevision))
	b = appendNumber(b, fieldVersion, int64(kv.Version))
	if kv.Value.Len() > 0 {
		b = appendLength(b, fieldValue, kv.Value.Len())
	}
	return b
}

// createRevision returns etcd's create revision, which is 0 for a deletion.
func createRevision(kv *fsm.KeyValue) int64 {
	if kv.CreateRevision == 0 {
		return 0
	}
	return etcdRevision(kv.CreateRevision)
}

// valueBuffer is a [mem.Buffer] that unpacks its value when it is read. gRPC calls the unexported methods of
// that interface only on buffers that it has received.
type valueBuffer struct {
	mem.Buffer
	value fsm.Value
}

func (b valueBuffer) ReadOnlyData() []byte { return b.value.Bytes() }
func (b valueBuffer) Len() int             { return b.value.Len() }
func (valueBuffer) Ref()                   {}
func (valueBuffer) Free()                  {}

func (b valueBuffer) Slice(start, end int) mem.Buffer {
	return mem.SliceBuffer(b.value.Bytes()[start:end])
}

// keySize returns the length of an encoded KeyValue.
func keySize(kv *fsm.KeyValue) int {
	size := lengthSize(len(kv.Key)) + numberSize(createRevision(kv)) + numberSize(etcdRevision(kv.ModRevision)) +
		numberSize(int64(kv.Version)) + numberSize(int64(kv.Lease))
	if kv.Value.Len() > 0 {
		size += lengthSize(kv.Value.Len())
	}
	return size
}

// lengthSize returns the size of a field of n bytes, with its tag and its length.
func lengthSize(n int) int { return 1 + protowire.SizeBytes(n) }

// numberSize returns the size of what [appendNumber] appends.
func numberSize(n int64) int {
	if n == 0 {
		return 0
	}
	return 1 + protowire.SizeVarint(uint64(n))
}

// appendLength appends the tag and the length of a field of n bytes.
func appendLength(b []byte, field protowire.Number, n int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.BytesType), uint64(n))
}

// appendNumber appends a field, unless it is zero.
func appendNumber(b []byte, field protowire.Number, n int64) []byte {
	if n == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), uint64(n))
}
