package etcdapi

// This file reads requests. A few bytes can decode or decompress into far more memory, so the limits apply
// before that happens.

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/core/access"
)

const (
	// smallRequest is the size up to which the entries of a request are not counted, because there
	// cannot be many.
	smallRequest = 1 << 10
	// largeRequest is the memory above which a request counts toward the limit on requests in flight.
	largeRequest = 256 << 10
	// maxPublicRequest limits the gRPC requests that need no login.
	maxPublicRequest = 64 << 10

	// entryMemory estimates what an entry of a transaction takes, with its command and its result.
	entryMemory = 512
	// maxEntriesMemory caps that estimate for a request, so that it fits into the smallest limit.
	maxEntriesMemory = 32 << 20
	// maxMessageDepth is well above the nesting of any transaction that the state machine accepts.
	maxMessageDepth = 100
)

// incoming is a request that is about to be read.
type incoming struct {
	s       *Server
	method  string
	header  [5]byte            // of a gRPC message: whether it is compressed, and its size
	release context.CancelFunc // frees its share of the limit on requests in flight; may be nil
}

// receiveFunc reads a request from one of the transports into m.
type receiveFunc func(ctx context.Context, in *incoming, m proto.Message) error

// done frees the request's share of the limit.
func (in *incoming) done() {
	if in.release != nil {
		in.release()
		in.release = nil
	}
}

// reserve waits until the request may use size bytes, instead of what it has reserved before. A reservation
// expires, so that a client that stops sending cannot keep it.
func (in *incoming) reserve(ctx context.Context, size int) error {
	if size <= largeRequest {
		return nil
	}
	in.done()
	ctx, release := context.WithTimeout(ctx, 2*in.s.Timeout)
	in.release = release
	for !in.s.service.Budget().Reserve(ctx, size) {
		if ctx.Err() != nil {
			return rpctypes.ErrGRPCRequestTooManyRequests
		}
	}
	return nil
}

// admitEntries refuses a request with too many entries, and reserves memory for the others. Held is how
// much the request has reserved for its bytes.
func (in *incoming) admitEntries(ctx context.Context, m proto.Message, entries, held int) error {
	if err := in.s.checkEntries(m, entries); err != nil {
		return err
	}
	if size := min(entries*entryMemory, maxEntriesMemory); size > held {
		return in.reserve(ctx, size)
	}
	return nil
}

// checkEntries refuses a request whose lists have more entries than any valid transaction. No other
// request needs as many.
func (s *Server) checkEntries(m proto.Message, entries int) error {
	if entries <= s.node.Limits().TxnEntries() {
		return nil
	}
	if _, isTxn := m.(*pb.TxnRequest); isTxn {
		return rpctypes.ErrGRPCTooManyOps
	}
	return rpctypes.ErrGRPCRequestTooLarge
}

// unmarshal decodes a request that a follower has forwarded.
func (s *Server) unmarshal(request []byte, m proto.Message) error {
	if err := s.checkEntries(m, entriesIn(request, m)); err != nil {
		return err
	}
	return proto.Unmarshal(request, m)
}

// entriesIn returns the number of entries in all lists of an encoded request, or 0 if it is small.
func entriesIn(request []byte, m proto.Message) int {
	if len(request) <= smallRequest {
		return 0
	}
	return countEntries(request, m.ProtoReflect().Descriptor(), maxMessageDepth)
}

// countEntries stops at malformed input, as the decoder does. Nesting beyond depth counts as too many.
func countEntries(b []byte, d protoreflect.MessageDescriptor, depth int) (n int) {
	const tooMany = 1 << 29
	if depth == 0 {
		return tooMany
	}
	for len(b) > 0 && n < tooMany {
		number, kind, size := protowire.ConsumeField(b)
		if size < 0 {
			break
		}
		field, f := b[:size], d.Fields().ByNumber(number)
		if b = b[size:]; f == nil {
			continue
		}
		if f.IsList() {
			n++
		}
		if kind != protowire.BytesType || f.Kind() == protoreflect.BytesKind || f.Kind() == protoreflect.StringKind {
			continue
		}
		_, _, tag := protowire.ConsumeTag(field)
		if value, _ := protowire.ConsumeBytes(field[tag:]); f.Message() != nil {
			n += countEntries(value, f.Message(), depth-1)
		} else { // packed numbers
			n += len(value)
		}
	}
	return n
}

// isPublic reports whether a client without a user can make some calls of a method: see also isHealthProbe.
func isPublic(method string) bool {
	return access.RequirementOf(method) == access.NeedsNothing || method == pb.Maintenance_Alarm_FullMethodName
}

// skipDecoding is the decoder for a generated handler, which would read the request before its interceptor
// has seen the caller. [Server.serveUnary] reads it instead.
func skipDecoding(any) error { return nil }

// decodingLater returns a service whose unary methods use [skipDecoding].
func decodingLater(d *grpc.ServiceDesc) *grpc.ServiceDesc {
	later := *d
	later.Methods = slices.Clone(d.Methods)
	for i, m := range d.Methods {
		later.Methods[i].Handler = func(impl any, ctx context.Context, _ func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
			return m.Handler(impl, ctx, skipDecoding, intercept)
		}
	}
	return &later
}

// messageSource is what gRPC's transport offers beyond [grpc.ServerTransportStream]. RecvMsg would buffer
// and decompress a message up to a limit that is fixed when the server starts, but max_value_bytes is not.
type messageSource interface {
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
	RecvCompress() string
}

// receiveGRPC reads the next message of a gRPC call. It returns [io.EOF] if there is none.
func receiveGRPC(ctx context.Context, in *incoming, m proto.Message) error {
	source, ok := grpc.ServerTransportStreamFromContext(ctx).(messageSource)
	if !ok {
		return status.Error(codes.Internal, "this program was built with an unsupported version of gRPC")
	}
	data, held, err := in.read(ctx, source)
	if err != nil {
		return err
	}
	if in.s.Meter != nil {
		in.s.Meter.Received(data.Len())
	}
	whole := data.MaterializeToBuffer(requestBuffers)
	data.Free()
	defer whole.Free()
	if err := in.admitEntries(ctx, m, entriesIn(whole.ReadOnlyData(), m), held); err != nil {
		return err
	}
	if err := proto.Unmarshal(whole.ReadOnlyData(), m); err != nil {
		return status.Errorf(codes.Internal, "grpc: failed to unmarshal the received message: %v", err)
	}
	return nil
}

const maxPooledRequest = 512 << 10

// requestBuffers holds requests that arrive in several frames. gRPC's own pool has no size between
// 32 KiB and 1 MiB, so it would clear a whole mebibyte for a large pod.
var requestBuffers = mem.NewTieredBufferPool(4<<10, 16<<10, 32<<10, 64<<10, 128<<10, 256<<10, maxPooledRequest)

// read returns the uncompressed bytes of a message, and how much memory it has reserved for them.
func (in *incoming) read(ctx context.Context, source messageSource) (data mem.BufferSlice, held int, err error) {
	header := in.header[:]
	if err := source.ReadMessageHeader(header); err != nil {
		return nil, 0, readError(err)
	}
	compressed, size := header[0] != 0, int(min(binary.BigEndian.Uint32(header[1:]), 1<<30))
	if size > maxPublicRequest && isPublic(in.method) {
		return nil, 0, rpctypes.ErrGRPCRequestTooLarge
	}
	if err := in.s.checkSize(ctx, size); err != nil {
		return nil, 0, err
	}
	if held = size; compressed && !isPublic(in.method) {
		held = in.s.maxMessage()
	}
	if err := in.reserve(ctx, held); err != nil {
		return nil, 0, err
	}
	if data, err = source.Read(size); errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	if err != nil || !compressed {
		return data, held, readError(err)
	}
	defer data.Free()
	plain, err := decompress(data, source.RecvCompress(), max(held, maxPublicRequest))
	if len(plain) <= largeRequest {
		in.done()
		held = 0
	}
	return mem.BufferSlice{mem.SliceBuffer(plain)}, held, err
}

// decompress returns at most limit bytes.
func decompress(data mem.BufferSlice, name string, limit int) ([]byte, error) {
	compressor := encoding.GetCompressor(name)
	if compressor == nil {
		return nil, status.Errorf(codes.Internal, "the request is compressed, but its encoding %q is unknown", name)
	}
	from := data.Reader()
	defer from.Close() //nolint:errcheck // never fails
	var plain bytes.Buffer
	r, err := compressor.Decompress(from)
	if err == nil {
		_, err = plain.ReadFrom(io.LimitReader(r, int64(limit)+1))
	}
	switch {
	case err != nil:
		return nil, status.Errorf(codes.Internal, "cannot decompress the request: %v", err)
	case plain.Len() > limit:
		return nil, rpctypes.ErrGRPCRequestTooLarge
	}
	return plain.Bytes(), nil
}

// readError gives an error of the transport a status.
func readError(err error) error {
	if _, has := status.FromError(err); has || errors.Is(err, io.EOF) {
		return err
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return status.FromContextError(err).Err()
	}
	return status.Error(codes.Unavailable, "cannot read the request: "+err.Error())
}

// grpcStream is a gRPC stream that reads its messages with [receiveGRPC].
type grpcStream struct {
	grpc.ServerStream
	s      *Server
	method string
}

// RecvMsg implements grpc.ServerStream.
func (g grpcStream) RecvMsg(m any) error {
	in := incoming{s: g.s, method: g.method}
	defer in.done()
	return receiveGRPC(g.Context(), &in, m.(proto.Message))
}
