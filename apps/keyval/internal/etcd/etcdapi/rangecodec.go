package etcdapi

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// A long range is encoded as a list of buffers in which the values are the state's own memory.
// Copying them into one message would need as much memory again for each such request, and the
// garbage collections that follow would delay writes.
const (
	// sharedKeys is the number of keys from which a response is encoded this way.
	sharedKeys = 64
	// sharedValue is the size from which a value is shared. Copying a smaller one is cheaper.
	sharedValue = 256
	// textBytes is the size of the buffers that hold everything else.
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

// longRange returns the range in a response if it has many keys, and otherwise nil. streamed
// reports whether the response is a part of a stream.
func longRange(response any) (r *pb.RangeResponse, streamed bool) {
	switch m := response.(type) {
	case *pb.RangeResponse:
		r = m
	case *pb.RangeStreamResponse:
		r, streamed = m.GetRangeResponse(), true
	}
	if len(r.GetKvs()) < sharedKeys {
		return nil, false
	}
	return r, streamed
}

// encodeRange returns the bytes that proto.Marshal would. The values must not change afterwards.
func encodeRange(r *pb.RangeResponse, streamed bool) (mem.BufferSlice, error) {
	var e rangeEncoder
	shared := 0
	for _, kv := range r.Kvs {
		if len(kv.Value) >= sharedValue {
			shared++
		}
	}
	e.buffers = make(mem.BufferSlice, 0, 2*shared+len(r.Kvs)/sharedKeys+2)
	if streamed {
		e.text = appendLength(nil, fieldStreamedRange, proto.Size(r))
	}
	var err error
	if e.text, err = (proto.MarshalOptions{}).MarshalAppend(e.text, &pb.RangeResponse{Header: r.Header}); err != nil {
		return nil, err
	}
	for _, kv := range r.Kvs {
		e.key(kv)
	}
	if e.text, err = (proto.MarshalOptions{}).MarshalAppend(e.text, &pb.RangeResponse{More: r.More, Count: r.Count}); err != nil {
		return nil, err
	}
	e.flush()
	return e.buffers, nil
}

// rangeEncoder collects the buffers of a response.
type rangeEncoder struct {
	buffers mem.BufferSlice
	text    []byte // follows the buffers
}

// flush ends a buffer. The next one continues in the same array.
func (e *rangeEncoder) flush() {
	if n := len(e.text); n > 0 {
		e.buffers, e.text = append(e.buffers, mem.SliceBuffer(e.text[:n:n])), e.text[n:]
	}
}

func (e *rangeEncoder) key(kv *mvccpb.KeyValue) {
	if most := keyOverhead + len(kv.Key) + sharedValue; cap(e.text)-len(e.text) < most {
		e.flush()
		e.text = make([]byte, 0, max(most, textBytes))
	}
	b := appendLength(e.text, fieldRangeKeys, proto.Size(kv))
	if len(kv.Key) > 0 {
		b = append(appendLength(b, fieldKey, len(kv.Key)), kv.Key...)
	}
	b = appendNumber(b, fieldCreate, kv.CreateRevision)
	b = appendNumber(b, fieldMod, kv.ModRevision)
	b = appendNumber(b, fieldVersion, kv.Version)
	if len(kv.Value) > 0 {
		b = appendLength(b, fieldValue, len(kv.Value))
	}
	if e.text = b; len(kv.Value) < sharedValue {
		e.text = append(e.text, kv.Value...)
	} else {
		e.flush()
		e.buffers = append(e.buffers, mem.SliceBuffer(kv.Value))
	}
	e.text = appendNumber(e.text, fieldLease, kv.Lease)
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
