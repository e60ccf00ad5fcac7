package etcdapi

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/fsm"
)

// A range is encoded as a list of buffers in which the values are the state's own memory, and a packed
// one is unpacked only when the connection takes it. Copying them into one message would need as much
// memory again for each such request, and the garbage collections that follow would delay writes.
const (
	// sharedValue is the size from which a value is shared. Copying a smaller one is cheaper.
	sharedValue = 256
	// textBytes is the largest size of the buffers that hold everything else.
	textBytes = 16 << 10
	// keyOverhead bounds the tags and numbers of one key.
	keyOverhead = 80
)

// Field numbers of etcd's messages.
const (
	fieldStreamedRange = 1 // of RangeStreamResponse
	fieldRangeKeys     = 2 // of RangeResponse

	fieldKey     = 1 // of KeyValue
	fieldCreate  = 2
	fieldMod     = 3
	fieldVersion = 4
	fieldValue   = 5
	fieldLease   = 6
)

// rangeAnswer is a pb.RangeResponse whose values are still those of the state.
type rangeAnswer struct {
	header   *pb.ResponseHeader
	items    []fsm.KeyValue
	keysOnly bool
	more     bool
	count    int64
}

// rangePart is a pb.RangeStreamResponse.
type rangePart struct{ *rangeAnswer }

// into converts the part, for transports other than gRPC.
func (p rangePart) into(m proto.Message) error { //nolint:unparam // see jsonCall.message
	m.(*pb.RangeStreamResponse).RangeResponse = p.unpacked()
	return nil
}

// item returns an item as the client gets it.
func (a *rangeAnswer) item(i int) fsm.KeyValue {
	kv := a.items[i]
	if a.keysOnly {
		kv.Value = fsm.Value{}
	}
	return kv
}

// unpacked returns the whole message.
func (a *rangeAnswer) unpacked() *pb.RangeResponse {
	r := &pb.RangeResponse{Header: a.header, Kvs: make([]*mvccpb.KeyValue, len(a.items)), More: a.more, Count: a.count}
	for i := range a.items {
		r.Kvs[i] = keyValue(new(a.item(i)))
	}
	return r
}

// itemsSize returns the length of the encoded items.
func (a *rangeAnswer) itemsSize() (size int) {
	for i := range a.items {
		size += lengthSize(keySize(new(a.item(i))))
	}
	return size
}

// encode returns the bytes that proto.Marshal would, for a RangeResponse or, if streamed, a RangeStreamResponse.
func (a *rangeAnswer) encode(streamed bool) (mem.BufferSlice, error) {
	header, end := &pb.RangeResponse{Header: a.header}, &pb.RangeResponse{More: a.more, Count: a.count}
	size := proto.Size(header) + a.itemsSize() + proto.Size(end)
	e := rangeEncoder{text: make([]byte, 0, min(size, sharedValue)+keyOverhead), left: size}
	if streamed {
		e.text = appendLength(e.text, fieldStreamedRange, size)
	}
	var err error
	if e.text, err = (proto.MarshalOptions{}).MarshalAppend(e.text, header); err != nil {
		return nil, err
	}
	for i := range a.items {
		e.key(new(a.item(i)))
	}
	if e.text, err = (proto.MarshalOptions{}).MarshalAppend(e.text, end); err != nil {
		return nil, err
	}
	e.flush()
	return e.buffers, nil
}

// rangeEncoder collects the buffers of a response.
type rangeEncoder struct {
	buffers mem.BufferSlice
	text    []byte // follows the buffers
	left    int    // bounds the text that is still to come
}

// flush ends a buffer. The next one continues in the same array.
func (e *rangeEncoder) flush() {
	if n := len(e.text); n > 0 {
		e.buffers, e.text = append(e.buffers, mem.SliceBuffer(e.text[:n:n])), e.text[n:]
	}
}

func (e *rangeEncoder) key(kv *fsm.KeyValue) {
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
		e.text = appendKeyValue(e.text, fieldRangeKeys, kv)
		return
	}
	e.text = appendUpToValue(e.text, fieldRangeKeys, kv)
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
