package etcdapi

import (
	"cmp"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	// A range is sent in parts of about partBytes. The first has few keys, for nobody knows how large
	// they are.
	partBytes = 1 << 20
	firstPart = 10
)

// RangeStream implements pb.KVServer: a range that need not fit into one answer.
func (s *Server) RangeStream(r *pb.RangeRequest, stream pb.KV_RangeStreamServer) error {
	if err := checkRange(r); err != nil {
		return err
	}
	if !inOrder(r) && r.SortOrder != pb.RangeRequest_NONE || filters(r) {
		return status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders and revision filters")
	}
	ctx := stream.Context()
	if err := s.barrier(ctx, r.Serializable); err != nil {
		return err
	}
	keys := rangeOf(r.Key, r.RangeEnd)
	if err := mayRead(ctx, keys); err != nil {
		return err
	}
	if !inOrder(r) { // there is nothing to send before all was read
		answer, err := s.readAgain(ctx, r, keys)
		if err != nil {
			return err
		}
		return stream.Send(&pb.RangeStreamResponse{RangeResponse: answer})
	}
	part := proto.CloneOf(r)
	var header *pb.ResponseHeader
	for sent, most := int64(0), int64(firstPart); ; {
		if err := cmp.Or(ctx.Err(), callerIn(ctx).Check(toRead(keys))); err != nil { // access may have ended
			return err
		}
		if part.Limit = most; r.Limit > 0 {
			part.Limit = min(most, r.Limit-sent)
		}
		answer, err := s.readAgain(ctx, part, rangeOf(part.Key, part.RangeEnd))
		if err != nil {
			return err
		}
		if header == nil {
			header = answer.Header
		}
		if part.Revision == 0 {
			part.Revision = header.Revision
		}
		sent += int64(len(answer.Kvs))
		last := r.CountOnly || !answer.More || sent == r.Limit
		if size := proto.Size(answer); last {
			// Clients watch from the revision after this one, so it is that of the first part:
			// a newer one would hide what was written since.
			answer.Header = header
			answer.Count += sent - int64(len(answer.Kvs))
		} else {
			part.Key = slices.Concat(answer.Kvs[len(answer.Kvs)-1].Key, []byte{0})
			answer.Header, answer.Count, answer.More = nil, 0, false
			most = min(2*most, max(1, most*partBytes/int64(size)))
		}
		if err := stream.Send(&pb.RangeStreamResponse{RangeResponse: answer}); err != nil || last {
			return err
		}
	}
}
