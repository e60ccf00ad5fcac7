package etcdapi

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/core/fsm"
)

// A lazyAnswer is a response whose keys are kept apart from its messages. Their values remain the state's
// own memory, and a packed one is unpacked only when the connection takes it. So a slow reader holds
// little memory, however much it has asked for.
type lazyAnswer struct {
	message  proto.Message
	keys     map[proto.Message][]fsm.KeyValue // by the message that lacks them
	readOnly bool                             // its call has changed nothing, so it may still be refused
}

// handle calls handler, or for the calls that may return keys, the method that returns a *[lazyAnswer].
func (s *Server) handle(ctx context.Context, request any, handler grpc.UnaryHandler) (any, error) {
	switch r := request.(type) {
	case *pb.RangeRequest:
		return s.serveRange(ctx, r)
	case *pb.PutRequest:
		return s.servePut(ctx, r)
	case *pb.DeleteRangeRequest:
		return s.serveDeletion(ctx, r)
	case *pb.TxnRequest:
		return s.serveTxn(ctx, r)
	case *pb.LeaseGrantRequest: // these two are here for subcall
		return s.LeaseGrant(ctx, r)
	case *pb.LeaseKeepAliveRequest:
		return s.renew(ctx, r)
	}
	return handler(ctx, request)
}

// lazily returns the answer that consists of m and its keys.
func lazily(m proto.Message, keys []fsm.KeyValue) *lazyAnswer {
	a := &lazyAnswer{message: m}
	a.add(m, keys)
	return a
}

// add records the keys of the response to a range, a put or a deletion.
func (a *lazyAnswer) add(m proto.Message, keys []fsm.KeyValue) {
	if len(keys) == 0 {
		return
	}
	if a.keys == nil {
		a.keys = map[proto.Message][]fsm.KeyValue{}
	}
	a.keys[m] = keys
}

// keysSize returns the length of the encoded keys.
func (a *lazyAnswer) keysSize() (size int) {
	for _, keys := range a.keys {
		size += keysSize(keys)
	}
	return size
}

// unpack moves the keys into their messages, and returns the whole response.
func (a *lazyAnswer) unpack() proto.Message {
	for m, keys := range a.keys {
		switch m := m.(type) {
		case *pb.RangeResponse:
			m.Kvs = keyValues(keys)
		case *pb.PutResponse:
			m.PrevKv = keyValue(&keys[0])
		case *pb.DeleteRangeResponse:
			m.PrevKvs = keyValues(keys)
		}
	}
	a.keys = nil
	return a.message
}

// Field numbers of the messages that contain other responses.
const (
	fieldStreamedRange = 1 // of RangeStreamResponse
	fieldResponses     = 3 // of TxnResponse
)

// bytes returns the whole encoded response.
func (a *lazyAnswer) bytes() []byte { return a.encode(a.message).Materialize() }

// encode returns the bytes that proto.Marshal would for m, which is a.message or a message in it.
func (a *lazyAnswer) encode(m proto.Message) mem.BufferSlice {
	if len(a.keys) == 0 {
		return encodeWithKeys(m, nil, nil)
	}
	switch m := m.(type) {
	case *pb.RangeResponse:
		return encodeWithKeys(&pb.RangeResponse{Header: m.Header}, a.keys[m], &pb.RangeResponse{More: m.More, Count: m.Count})
	case *pb.RangeStreamResponse:
		return a.appendField(nil, fieldStreamedRange, m.RangeResponse)
	case *pb.TxnResponse:
		all := encodeWithKeys(&pb.TxnResponse{Header: m.Header, Succeeded: m.Succeeded}, nil, nil)
		for _, op := range m.Responses {
			all = a.appendField(all, fieldResponses, op)
		}
		return all
	case *pb.ResponseOp:
		op := m.ProtoReflect()
		f := op.WhichOneof(op.Descriptor().Oneofs().Get(0))
		return a.appendField(nil, f.Number(), op.Get(f).Message().Interface())
	}
	return encodeWithKeys(m, a.keys[m], nil)
}

func (a *lazyAnswer) appendField(b mem.BufferSlice, field protowire.Number, m proto.Message) mem.BufferSlice {
	body := a.encode(m)
	return append(append(b, mem.SliceBuffer(appendLength(nil, field, body.Len()))), body...)
}

// keysField returns the field of m that holds keys, or nil.
func keysField(m protoreflect.Message) protoreflect.FieldDescriptor {
	fields, key := m.Descriptor().Fields(), (*mvccpb.KeyValue)(nil).ProtoReflect().Descriptor()
	for i := range fields.Len() {
		if f := fields.Get(i); f.Message() == key {
			return f
		}
	}
	return nil
}
