package etcdapi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// rangeOf is the range that a request names: one key without an end, and all that follow if the end
// is a single zero byte. It is empty if the end is not behind the key.
func rangeOf(key, end []byte) fsm.Range {
	switch {
	case len(end) == 0:
		return fsm.Single(string(key))
	case len(end) == 1 && end[0] == 0:
		return fsm.Range{From: string(key)}
	case bytes.Compare(key, end) >= 0:
		return fsm.Range{From: string(key), To: string(key)}
	}
	return fsm.Range{From: string(key), To: string(end)}
}

func checkRange(r *pb.RangeRequest) error {
	if len(r.Key) == 0 {
		return rpctypes.ErrGRPCEmptyKey
	}
	if pb.RangeRequest_SortOrder_name[int32(r.SortOrder)] == "" || pb.RangeRequest_SortTarget_name[int32(r.SortTarget)] == "" {
		return rpctypes.ErrGRPCInvalidSortOption
	}
	return nil
}

// Range implements pb.KVServer.
func (s *Server) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if err := checkRange(r); err != nil {
		return nil, err
	}
	if err := s.barrier(ctx, r.Serializable); err != nil {
		return nil, err
	}
	keys := rangeOf(r.Key, r.RangeEnd)
	if err := mayRead(ctx, keys); err != nil {
		return nil, err
	}
	return s.readAgain(ctx, r, keys)
}

// readAgain is read, repeated while the newest revision is compacted before all of it was read.
func (s *Server) readAgain(ctx context.Context, r *pb.RangeRequest, keys fsm.Range) (*pb.RangeResponse, error) {
	for {
		answer, err := s.read(r, keys)
		if r.Revision != 0 || !errors.As(err, new(*fsm.CompactedError)) || ctx.Err() != nil {
			return answer, err
		}
	}
}

// barrier returns once this node's state can be read. After a restart the state is that of the last
// snapshot, and may lack keys that the node has served before. So a serializable read is linearizable
// until the node has caught up.
func (s *Server) barrier(ctx context.Context, serializable bool) error {
	if serializable && s.hasCaughtUp() {
		return nil
	}
	return s.HTTP.ReadBarrier(ctx, node.ReadOptions{Consistency: node.ReadLinearizable})
}

// hasCaughtUp reports whether the node has applied all that was committed when it started. That stays
// true, so reads do not pay for the node's status.
func (s *Server) hasCaughtUp() bool {
	if !s.caughtUp.Load() && s.node.Status().CaughtUp {
		s.caughtUp.Store(true)
	}
	return s.caughtUp.Load()
}

// readable says at which revision of the node a request reads; 0 is the newest.
func (s *Server) readable(revision int64) (uint64, error) {
	now := shown(s.node.Revision())
	switch {
	case revision <= 0:
		return 0, nil
	case revision > now:
		return 0, fsm.ErrFutureRevision
	case revision < min(s.compacted(), now): // after a restoration, the newest is the oldest
		return 0, &fsm.CompactedError{Oldest: uint64(s.compacted())}
	}
	return uint64(revision) - 1, nil
}

// read reads what r asks for in this node's state.
func (s *Server) read(r *pb.RangeRequest, keys fsm.Range) (*pb.RangeResponse, error) {
	at, err := s.readable(r.Revision)
	switch {
	case err != nil:
		return nil, err
	case r.Revision == 1: // before the first write, where the node has the newest revision
		return &pb.RangeResponse{Header: s.header(s.node.Revision())}, nil
	case len(r.RangeEnd) == 0 && !filters(r) && !r.CountOnly:
		return s.readOne(r, at)
	case r.CountOnly:
		n, now, err := s.node.Count(keys, at)
		if r.Revision > 0 {
			now = s.node.Revision()
		}
		return &pb.RangeResponse{Header: s.header(now), Count: int64(n)}, err
	}
	items, more, at, err := s.list(r, keys, at)
	if err != nil {
		return nil, err
	}
	count := uint64(len(items))
	if more {
		if count, _, err = s.node.Count(keys, at); err != nil {
			return nil, err
		}
	}
	answer := answerRange(r, items, count)
	if r.Revision > 0 {
		at = s.node.Revision()
	}
	answer.Header = s.header(at)
	return answer, nil
}

func (s *Server) readOne(r *pb.RangeRequest, at uint64) (*pb.RangeResponse, error) {
	got := s.node.Get(r.Key)
	answer := &pb.RangeResponse{Header: s.header(got.Revision)}
	if r.Revision > 0 {
		var err error
		if got, err = s.node.GetAt(r.Key, at); err != nil {
			return nil, err
		}
	}
	if !got.Found {
		return answer, nil
	}
	kv := foundAs(r.Key, got)
	if r.KeysOnly {
		kv.Value = nil
	}
	answer.Kvs, answer.Count = []*mvccpb.KeyValue{kv}, 1
	return answer, nil
}

// foundAs is a key that was found, as etcd's clients get it.
func foundAs(key []byte, r node.Read) *mvccpb.KeyValue {
	return &mvccpb.KeyValue{
		Key: key, Value: r.Value, Lease: int64(r.Lease),
		CreateRevision: shown(r.CreateRevision), ModRevision: shown(r.ModRevision), Version: int64(r.Version),
	}
}

// pageKeys is how many keys are read under one hold of the state's lock.
const pageKeys = 10_000

// list reads the keys that r needs at one revision, and says whether the range has more.
func (s *Server) list(r *pb.RangeRequest, keys fsm.Range, at uint64) (items []fsm.KeyValue, more bool, revision uint64, err error) {
	most := int64(0) // any
	if inOrder(r) && !filters(r) {
		most = r.Limit
	}
	for q := (fsm.Query{Range: keys, Revision: at, KeysOnly: r.KeysOnly && r.SortTarget != pb.RangeRequest_VALUE}); ; {
		if q.Limit = pageKeys; most > 0 {
			q.Limit = int(min(pageKeys, most-int64(len(items))))
		}
		page, err := s.node.List(q)
		if err != nil {
			return nil, false, 0, err
		}
		items = append(items, page.Items...)
		if page.Next == "" || most > 0 && int64(len(items)) == most {
			return items, page.Next != "", page.Revision, nil
		}
		q.From, q.Revision = page.Next, page.Revision
	}
}

// inOrder says whether the keys come in their own order.
func inOrder(r *pb.RangeRequest) bool {
	return r.SortOrder == pb.RangeRequest_NONE && r.SortTarget == pb.RangeRequest_KEY ||
		r.SortOrder == pb.RangeRequest_ASCEND && r.SortTarget == pb.RangeRequest_KEY
}

// filters says whether revisions leave out some of the keys.
func filters(r *pb.RangeRequest) bool {
	return r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0
}

// answerRange filters, sorts and cuts what was read, of which the range has so many.
func answerRange(r *pb.RangeRequest, items []fsm.KeyValue, count uint64) *pb.RangeResponse {
	if r.CountOnly {
		return &pb.RangeResponse{Count: int64(count)}
	}
	more := r.Limit > 0 && uint64(len(items)) < count && !filters(r)
	if filters(r) {
		items = slices.DeleteFunc(slices.Clone(items), func(kv fsm.KeyValue) bool {
			return outside(shown(kv.ModRevision), r.MinModRevision, r.MaxModRevision) ||
				outside(shown(kv.CreateRevision), r.MinCreateRevision, r.MaxCreateRevision)
		})
	}
	if !inOrder(r) {
		items = slices.Clone(items)
		slices.SortFunc(items, orderOf(r))
	}
	if r.Limit > 0 && int64(len(items)) > r.Limit {
		items, more = items[:r.Limit], true
	}
	answer := &pb.RangeResponse{Kvs: keyValues(items), Count: int64(count), More: more}
	if r.KeysOnly {
		for _, kv := range answer.Kvs {
			kv.Value = nil
		}
	}
	return answer
}

func outside(revision, least, most int64) bool {
	return least != 0 && revision < least || most != 0 && revision > most
}

func orderOf(r *pb.RangeRequest) func(a, b fsm.KeyValue) int {
	by := map[pb.RangeRequest_SortTarget]func(a, b fsm.KeyValue) int{
		pb.RangeRequest_KEY:     func(a, b fsm.KeyValue) int { return cmp.Compare(a.Key, b.Key) },
		pb.RangeRequest_VERSION: func(a, b fsm.KeyValue) int { return cmp.Compare(a.Version, b.Version) },
		pb.RangeRequest_CREATE:  func(a, b fsm.KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) },
		pb.RangeRequest_MOD:     func(a, b fsm.KeyValue) int { return cmp.Compare(a.ModRevision, b.ModRevision) },
		pb.RangeRequest_VALUE:   func(a, b fsm.KeyValue) int { return bytes.Compare(a.Value, b.Value) },
	}[r.SortTarget]
	if r.SortOrder == pb.RangeRequest_DESCEND {
		return func(a, b fsm.KeyValue) int { return by(b, a) }
	}
	return by
}

// keyValue is a key as etcd's clients get it. It shares the state's memory.
func keyValue(kv *fsm.KeyValue) *mvccpb.KeyValue {
	return &mvccpb.KeyValue{
		Key: []byte(kv.Key), Value: kv.Value, Lease: int64(kv.Lease),
		CreateRevision: shown(kv.CreateRevision), ModRevision: shown(kv.ModRevision), Version: int64(kv.Version),
	}
}

func keyValues(items []fsm.KeyValue) []*mvccpb.KeyValue {
	all := make([]*mvccpb.KeyValue, len(items))
	for i := range items {
		all[i] = keyValue(&items[i])
	}
	return all
}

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

// shown is a revision of the node as etcd's clients see it.
func shown(revision uint64) int64 { return int64(revision) + 1 }

// compacted is the revision to which the history was compacted, as etcd counts, and -1 if it never
// was. What changed at that revision can still be watched, so the node keeps the one before, too. Up
// to the first write's revision, which is 2, there is nothing to forget.
func (s *Server) compacted() int64 {
	oldest, lossless := s.node.Compacted()
	if oldest > 0 {
		return int64(oldest) + 2
	}
	return int64(lossless) - 1
}

// compacting is the command that compacts to a revision as etcd counts.
func compacting(revision int64) *commandpb.Command {
	if revision <= 2 {
		return command.CompactLossless(uint32(revision + 1))
	}
	return command.Compact(uint64(revision) - 2)
}
