package workload

import (
	"context"
	"errors"
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
	"github.com/forkbikash/keyval/core/tick"
)

// etcdSession is a client of etcd's API that uses the same keys as the other clients. It
// sends each request to a random node and never retries.
type etcdSession struct {
	*session
	conns []*grpc.ClientConn
}

func (w *Workload) etcdSession(name string) (_ *etcdSession, err error) {
	s := &etcdSession{}
	if s.session, err = w.session(name, w.opts.Endpoints); err != nil {
		return nil, err
	}
	for _, endpoint := range w.opts.Endpoints {
		addr := endpoint[strings.LastIndexByte(endpoint, '/')+1:]
		conn, err := grpc.NewClient("passthrough:///"+addr, w.opts.GRPC(name)...)
		if err != nil {
			s.close()
			return nil, err
		}
		s.conns = append(s.conns, conn)
	}
	return s, nil
}

func (s *etcdSession) close() {
	s.client.Close()
	for _, conn := range s.conns {
		_ = conn.Close()
	}
}

// revisionOf converts the revision in an etcd response header to keyval's numbering.
func revisionOf(h *pb.ResponseHeader) uint64 { return uint64(max(1, h.GetRevision())) - 1 }

// etcdOutcome classifies an error. Only a rejection by the node itself proves that nothing
// was done.
func etcdOutcome(err error) check.Outcome {
	switch status.Code(err) {
	case codes.OK:
		return check.Done
	case codes.InvalidArgument, codes.FailedPrecondition, codes.OutOfRange, codes.ResourceExhausted:
		return check.Refused
	}
	return check.Unknown
}

// finish records the outcome of o.
func (s *etcdSession) finish(o check.Op, h *pb.ResponseHeader, err error) {
	o.Return, o.Outcome = s.w.now(), etcdOutcome(err)
	if o.Outcome == check.Done {
		o.Revision = revisionOf(h)
	}
	if o.Outcome == check.Done || len(o.Writes) > 0 {
		s.w.History.AddOp(o)
	}
}

// useEtcd reads or writes keys of the current epoch through a random node.
func (s *etcdSession) useEtcd(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, s.w.opts.Timeout)
	defer cancel()
	kv := pb.NewKVClient(s.conns[s.rand.IntN(len(s.conns))])
	prefix := epochPrefix(s.epoch())
	key := prefix + string(rune('a'+s.rand.IntN(registers)))
	switch p := s.rand.IntN(100); {
	case p < 40:
		s.readRange(ctx, kv, key, "", false)
	case p < 50:
		s.readRange(ctx, kv, key, "", true)
	case p < 55:
		s.readRange(ctx, kv, prefix, prefix[:len(prefix)-1]+"0", false) // all keys with the prefix
	case p < 75:
		s.putEtcd(ctx, kv, key)
	case p < 95:
		s.swap(ctx, kv, key)
	default:
		s.deleteEtcd(ctx, kv, key)
	}
}

func (s *etcdSession) readRange(ctx context.Context, kv pb.KVClient, key, end string, serializable bool) {
	o := s.begin()
	if o.Current = !serializable; serializable {
		o.Client = ""
	}
	if end != "" {
		o.Prefix = key
	}
	r, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte(key), RangeEnd: []byte(end), Serializable: serializable})
	for _, found := range r.GetKvs() {
		o.Reads = append(o.Reads, etcdItem(found))
	}
	if end == "" && len(o.Reads) == 0 {
		o.Reads = []check.Item{{Key: key, Deleted: true}}
	}
	s.finish(o, r.GetHeader(), err)
	if err == nil && end == "" {
		last := found{item: o.Reads[0]}
		if len(r.Kvs) > 0 {
			last.modRevision = uint64(r.Kvs[0].ModRevision)
		}
		s.known[key] = last
	}
}

func etcdItem(kv *mvccpb.KeyValue) check.Item {
	return check.Item{Key: string(kv.Key), Value: string(kv.Value), Leased: kv.Lease != 0}
}

func (s *etcdSession) putEtcd(ctx context.Context, kv pb.KVClient, key string) {
	o := s.begin()
	o.Writes = []check.Item{{Key: key, Value: s.value()}}
	r, err := kv.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(o.Writes[0].Value)})
	s.finish(o, r.GetHeader(), err)
	delete(s.known, key)
}

// swap writes key if it has not changed since the session last saw it.
func (s *etcdSession) swap(ctx context.Context, kv pb.KVClient, key string) {
	last, ok := s.known[key]
	if !ok {
		last.item = check.Item{Key: key, Deleted: true}
	}
	o := s.begin()
	o.Expect, o.Writes = []check.Item{last.item}, []check.Item{{Key: key, Value: s.value()}}
	r, err := kv.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Key: []byte(key), Target: pb.Compare_MOD, Result: pb.Compare_EQUAL,
			TargetUnion: &pb.Compare_ModRevision{ModRevision: int64(last.modRevision)},
		}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte(o.Writes[0].Value)}}}},
	})
	o.Failed = err == nil && !r.Succeeded
	s.finish(o, r.GetHeader(), err)
	delete(s.known, key)
	if err == nil && r.Succeeded {
		s.known[key] = found{o.Writes[0], uint64(r.Header.Revision)}
	}
}

func (s *etcdSession) deleteEtcd(ctx context.Context, kv pb.KVClient, key string) {
	o := s.begin()
	gone := []check.Item{{Key: key, Deleted: true}}
	r, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(key)})
	if err == nil && r.Deleted == 0 {
		o.Reads, o.Current = gone, true // it found nothing and changed nothing
	} else {
		o.Writes = gone
	}
	s.finish(o, r.GetHeader(), err)
	delete(s.known, key)
}

// watchEtcd watches all changes from the beginning. When a stream ends, it resumes at a
// random node.
func (s *etcdSession) watchEtcd(ctx context.Context) *watcher {
	w := &watcher{recorded: check.Watch{Name: s.name}}
	w.ended.Go(func() {
		defer s.close()
		for next := int64(2); ctx.Err() == nil; { // an empty etcd is at revision 1
			next, w.err = s.followFrom(ctx, w, next)
			if errors.Is(w.err, errCanceled) || !tick.Sleep(ctx, s.w.opts.Pause) {
				return
			}
		}
	})
	return w
}

var errCanceled = errors.New("the node canceled the watch")

func (s *etcdSession) followFrom(ctx context.Context, w *watcher, next int64) (int64, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := pb.NewWatchClient(s.conns[s.rand.IntN(len(s.conns))]).Watch(ctx)
	if err == nil {
		err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
			Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: next,
		}}})
	}
	for err == nil {
		var r *pb.WatchResponse
		if r, err = stream.Recv(); err != nil {
			break
		}
		if r.Canceled {
			return next, fmt.Errorf("%w after %d events: %s, compacted at %d", errCanceled, len(w.recorded.Changes), r.CancelReason, r.CompactRevision)
		}
		for i, e := range r.Events {
			at := uint64(e.Kv.ModRevision) - 1
			last := i == len(r.Events)-1 || r.Events[i+1].Kv.ModRevision != e.Kv.ModRevision
			w.recorded.Changes = append(w.recorded.Changes, s.changeOf(e, at, w.countAt(at), last))
			w.seen.Store(at)
			next = e.Kv.ModRevision + 1
		}
	}
	return next, err
}

// countAt returns the number of changes of a revision that were already received.
func (w *watcher) countAt(revision uint64) (n int) {
	for i := len(w.recorded.Changes) - 1; i >= 0 && w.recorded.Changes[i].Revision == revision; i-- {
		n++
	}
	return n
}

// changeOf converts an etcd event, giving it the ID that keyval's own clients see.
func (s *etcdSession) changeOf(e *mvccpb.Event, revision uint64, before int, last bool) check.Change {
	id := fmt.Sprint(revision)
	if !last {
		id = fmt.Sprintf("%d.%d", revision, before+1)
	}
	item := etcdItem(e.Kv)
	item.Deleted = e.Type == mvccpb.Event_DELETE
	return check.Change{Item: item, ID: id, Revision: revision, At: s.w.now()}
}
