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
	"github.com/forkbikash/keyval/core/service"
)

// rangeOf returns the range that a request selects: one key if end is empty, and all keys from
// key on if end is a single zero byte. The range is empty if end is not after key.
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

// A rangeAnswer is a response and the keys that it lacks.
type rangeAnswer struct {
	*pb.RangeResponse
	items []fsm.KeyValue
}

// part returns the answer as a message of a stream.
func (a *rangeAnswer) part() *lazyAnswer {
	part := &lazyAnswer{message: &pb.RangeStreamResponse{RangeResponse: a.RangeResponse}}
	part.add(a.RangeResponse, a.items)
	return part
}

func (s *Server) serveRange(ctx context.Context, r *pb.RangeRequest) (*lazyAnswer, error) {
	if err := checkRange(r); err != nil {
		return nil, err
	}
	if err := s.barrierOrLeader(ctx, r.Serializable); err != nil {
		return nil, err
	}
	keys := rangeOf(r.Key, r.RangeEnd)
	if err := mayRead(ctx, keys); err != nil {
		return nil, err
	}
	answer, err := s.readWithRetry(ctx, r, keys, 0)
	if err != nil {
		return nil, err
	}
	a := lazily(answer.RangeResponse, answer.items)
	a.readOnly = true
	return a, nil
}

// readWithRetry calls read, and retries if the newest revision is compacted during the read.
func (s *Server) readWithRetry(ctx context.Context, r *pb.RangeRequest, keys fsm.Range, count uint64) (*rangeAnswer, error) {
	for {
		answer, err := s.read(r, keys, count)
		if r.Revision > 0 || !errors.As(err, new(*fsm.CompactedError)) || ctx.Err() != nil {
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
	_, err := s.service.ReadBarrier(ctx, node.ReadOptions{Consistency: node.ReadLinearizable})
	return err
}

// barrierOrLeader is barrier for a read that can be forwarded. A follower with a very slow disk is ready, so it must not
// refuse the read. Its error makes the leader serve that.
func (s *Server) barrierOrLeader(ctx context.Context, serializable bool) error {
	if !serializable && s.node.HeldByDisk() {
		if leader, known := s.node.Leader(); known && leader.ID != s.node.ID() {
			return &node.NotLeaderError{Leader: leader}
		}
	}
	return s.barrier(ctx, serializable)
}

// hasCaughtUp reports whether the node has applied all that was committed when it started. That stays
// true, so reads do not pay for the node's status.
func (s *Server) hasCaughtUp() bool {
	if !s.caughtUp.Load() && s.node.Status().CaughtUp {
		s.caughtUp.Store(true)
	}
	return s.caughtUp.Load()
}

// nodeRevision converts the revision of a read request to the node's; 0 means the newest.
func (s *Server) nodeRevision(revision int64) (uint64, error) {
	now := etcdRevision(s.node.Revision())
	switch {
	case revision <= 0:
		return 0, nil
	case revision > now:
		return 0, fsm.ErrFutureRevision
	case revision < min(s.compacted(), now): // after a restore, the newest revision is also the oldest
		return 0, &fsm.CompactedError{Oldest: uint64(s.compacted())}
	}
	return uint64(revision) - 1, nil
}

// read serves r from this node's state. count is the number of keys in the range, which is known
// only for the later parts of a stream, or else 0.
func (s *Server) read(r *pb.RangeRequest, keys fsm.Range, count uint64) (*rangeAnswer, error) {
	at, err := s.nodeRevision(r.Revision)
	if count > 0 { // the stream continues for as long as the node has its revision
		at, err = uint64(r.Revision)-1, nil
	}
	switch {
	case err != nil:
		return nil, err
	case r.Revision == 1: // before the first write; to the node, revision 0 would mean the newest
		return &rangeAnswer{RangeResponse: &pb.RangeResponse{Header: s.header(s.node.Revision())}}, nil
	case len(r.RangeEnd) == 0 && !filters(r) && !r.CountOnly:
		return s.readOne(r, at)
	case r.CountOnly:
		n, now, err := s.node.State().Count(keys, at)
		if r.Revision > 0 {
			now = s.node.Revision()
		}
		return &rangeAnswer{RangeResponse: &pb.RangeResponse{Header: s.header(now), Count: int64(n)}}, err
	}
	items, more, at, err := s.list(r, keys, at)
	if err != nil {
		return nil, err
	}
	if !more {
		count = uint64(len(items))
	} else if count == 0 {
		if count, _, err = s.node.State().Count(keys, at); err != nil {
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

func (s *Server) readOne(r *pb.RangeRequest, at uint64) (*rangeAnswer, error) {
	got := s.node.Get(r.Key)
	answer := &rangeAnswer{RangeResponse: &pb.RangeResponse{Header: s.header(got.Revision)}}
	if r.Revision > 0 {
		var err error
		if got, err = s.node.GetAt(r.Key, at); err != nil {
			return nil, err
		}
	}
	if r.KeysOnly {
		got.Value = fsm.Value{}
	}
	if got.Found {
		answer.items, answer.Count = []fsm.KeyValue{got.KeyValue}, 1
	}
	return answer, nil
}

// pageKeys is how many keys are read from the state at a time.
const pageKeys = 10_000

// list reads the keys that r needs at one revision, and reports whether the range has more.
func (s *Server) list(r *pb.RangeRequest, keys fsm.Range, at uint64) (items []fsm.KeyValue, more bool, revision uint64, err error) {
	limit := int64(0) // no limit
	if inOrder(r) && !filters(r) {
		limit = r.Limit
	}
	var pages [][]fsm.KeyValue
	listed := int64(0)
	for q := (fsm.Query{Range: keys, Revision: at, KeysOnly: r.KeysOnly && r.SortTarget != pb.RangeRequest_VALUE}); ; {
		if q.Limit = pageKeys; limit > 0 {
			q.Limit = int(min(pageKeys, limit-listed))
		}
		page, err := s.node.State().List(q)
		if err != nil {
			return nil, false, 0, err
		}
		if listed += int64(len(page.Items)); page.Next == "" || limit > 0 && listed == limit {
			if items = page.Items; len(pages) > 0 {
				items = slices.Concat(append(pages, items)...)
			}
			return items, page.Next != "", page.Revision, nil
		}
		pages, q.From, q.Revision = append(pages, page.Items), page.Next, page.Revision
	}
}

// inOrder reports whether r asks for ascending key order.
func inOrder(r *pb.RangeRequest) bool {
	return r.SortOrder == pb.RangeRequest_NONE && r.SortTarget == pb.RangeRequest_KEY ||
		r.SortOrder == pb.RangeRequest_ASCEND && r.SortTarget == pb.RangeRequest_KEY
}

// filters reports whether r filters keys by revision.
func filters(r *pb.RangeRequest) bool {
	return r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0
}

// answerRange filters, sorts and truncates items. Count is the number of keys in the range.
func answerRange(r *pb.RangeRequest, items []fsm.KeyValue, count uint64) *rangeAnswer {
	if r.CountOnly {
		return &rangeAnswer{RangeResponse: &pb.RangeResponse{Count: int64(count)}}
	}
	more := r.Limit > 0 && uint64(len(items)) < count && !filters(r)
	if filters(r) {
		items = slices.DeleteFunc(slices.Clone(items), func(kv fsm.KeyValue) bool {
			return outside(etcdRevision(kv.ModRevision), r.MinModRevision, r.MaxModRevision) ||
				outside(etcdRevision(kv.CreateRevision), r.MinCreateRevision, r.MaxCreateRevision)
		})
	}
	if !inOrder(r) {
		items = slices.Clone(items)
		slices.SortFunc(items, orderOf(r))
	}
	if r.Limit > 0 && int64(len(items)) > r.Limit {
		items, more = items[:r.Limit], true
	}
	if r.KeysOnly && r.SortTarget == pb.RangeRequest_VALUE { // the values were read only for sorting
		for i := range items {
			items[i].Value = fsm.Value{}
		}
	}
	return &rangeAnswer{&pb.RangeResponse{Count: int64(count), More: more}, items}
}

func outside(revision, least, limit int64) bool {
	return least != 0 && revision < least || limit != 0 && revision > limit
}

func orderOf(r *pb.RangeRequest) func(a, b fsm.KeyValue) int {
	by := map[pb.RangeRequest_SortTarget]func(a, b fsm.KeyValue) int{
		pb.RangeRequest_KEY:     func(a, b fsm.KeyValue) int { return cmp.Compare(a.Key, b.Key) },
		pb.RangeRequest_VERSION: func(a, b fsm.KeyValue) int { return cmp.Compare(a.Version, b.Version) },
		pb.RangeRequest_CREATE:  func(a, b fsm.KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) },
		pb.RangeRequest_MOD:     func(a, b fsm.KeyValue) int { return cmp.Compare(a.ModRevision, b.ModRevision) },
		pb.RangeRequest_VALUE:   func(a, b fsm.KeyValue) int { return a.Value.Compare(b.Value) },
	}[r.SortTarget]
	if r.SortOrder == pb.RangeRequest_DESCEND {
		return func(a, b fsm.KeyValue) int { return by(b, a) }
	}
	return by
}

// keyValue converts a key to etcd's form. Its value must not be modified.
func keyValue(kv *fsm.KeyValue) *mvccpb.KeyValue {
	return &mvccpb.KeyValue{
		Key: []byte(kv.Key), Value: kv.Value.Bytes(), Lease: int64(kv.Lease),
		CreateRevision: etcdRevision(kv.CreateRevision), ModRevision: etcdRevision(kv.ModRevision), Version: int64(kv.Version),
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
	// A range is sent in parts of about partBytes. The first part has few keys, because their
	// size is not yet known.
	partBytes = 1 << 20
	firstPart = 10
)

// RangeStream implements pb.KVServer. It streams a range that may not fit in one response.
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
	if !inOrder(r) { // sorting needs the whole range
		answer, err := s.readWithRetry(ctx, r, keys, 0)
		if err != nil {
			return err
		}
		return stream.SendMsg(answer.part())
	}
	part := proto.CloneOf(r)
	var header *pb.ResponseHeader
	left := uint64(0) // keys not sent yet, once the first part has counted them
	for sent, limit := int64(0), int64(firstPart); ; {
		if err := cmp.Or(ctx.Err(), callerIn(ctx).Check(service.ToRead(keys))); err != nil { // access may have ended
			return err
		}
		if part.Limit = limit; r.Limit > 0 {
			part.Limit = min(limit, r.Limit-sent)
		}
		answer, err := s.readWithRetry(ctx, part, rangeOf(part.Key, part.RangeEnd), left)
		if err != nil {
			return err
		}
		if header == nil {
			header = answer.Header
		}
		if part.Revision <= 0 {
			part.Revision = header.Revision
		}
		sent += int64(len(answer.items))
		last := r.CountOnly || !answer.More || sent == r.Limit
		if last {
			// Clients watch from the revision after this one, so it must be that of the first
			// part. A newer one would hide the writes since then.
			answer.Header = header
			answer.Count += sent - int64(len(answer.items))
		} else {
			part.Key = append([]byte(answer.items[len(answer.items)-1].Key), 0)
			left = uint64(answer.Count) - uint64(len(answer.items))
			answer.Header, answer.Count, answer.More = nil, 0, false
			limit = min(2*limit, max(1, limit*partBytes/int64(keysSize(answer.items))))
		}
		if err := stream.SendMsg(answer.part()); err != nil || last {
			return err
		}
	}
}

// etcdRevision converts a revision of the node to the one that etcd's clients see.
func etcdRevision(revision uint64) int64 { return int64(revision) + 1 }

// compacted returns the etcd revision to which the history was compacted, or -1 if it never
// was. The changes at that revision can still be watched, so the node also keeps the one
// before. Up to revision 2, the first write, there is nothing to discard.
func (s *Server) compacted() int64 {
	oldest, lossless := s.node.Compacted()
	if oldest > 0 {
		return int64(oldest) + 2
	}
	return int64(lossless) - 1
}

// compactCommand returns the command that compacts to an etcd revision.
func compactCommand(revision int64) *commandpb.Command {
	if revision <= 2 {
		return command.CompactLossless(uint32(revision + 1))
	}
	return command.CompactAsEtcd(uint64(revision) - 2)
}
