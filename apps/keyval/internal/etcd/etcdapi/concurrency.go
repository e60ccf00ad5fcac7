package etcdapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/service"
	"github.com/forkbikash/keyval/core/watch"
)

// errSessionExpired uses the text of etcd's concurrency package.
var errSessionExpired = errors.New("mutex: session is expired")

// lockServer serves locks to clients that do not implement them themselves.
type lockServer struct {
	s *Server
	v3lockpb.UnimplementedLockServer
}

// Lock implements v3lockpb.LockServer. It waits as long as the client does.
func (l lockServer) Lock(ctx context.Context, r *v3lockpb.LockRequest) (*v3lockpb.LockResponse, error) {
	c, err := l.s.contend(ctx, r.Name, r.Lease, nil)
	if err != nil {
		return nil, textOnly(err)
	}
	now, first, err := c.wait(ctx)
	if err == nil && !first {
		err = errSessionExpired
	}
	if err != nil {
		return nil, textOnly(err)
	}
	return &v3lockpb.LockResponse{Header: now, Key: c.key}, nil
}

// Unlock implements v3lockpb.LockServer.
func (l lockServer) Unlock(ctx context.Context, r *v3lockpb.UnlockRequest) (*v3lockpb.UnlockResponse, error) {
	deleted, err := subcall[*pb.DeleteRangeResponse](ctx, l.s, pb.KV_DeleteRange_FullMethodName, &pb.DeleteRangeRequest{Key: r.Key})
	if err != nil {
		return nil, textOnly(err)
	}
	return &v3lockpb.UnlockResponse{Header: deleted.Header}, nil
}

// These errors use etcd's texts.
var (
	errNoElected  = errors.New("election: no leader")
	errNotElected = errors.New("election: not leader")
	errNoKey      = errors.New(`"leader" field must be provided`)
)

// electionServer serves elections to clients that do not implement them themselves.
type electionServer struct {
	s *Server
	v3electionpb.UnimplementedElectionServer
}

// Campaign implements v3electionpb.ElectionServer. It waits as long as the client does.
func (e electionServer) Campaign(ctx context.Context, r *v3electionpb.CampaignRequest) (*v3electionpb.CampaignResponse, error) {
	c, err := e.s.contend(ctx, r.Name, r.Lease, r.Value)
	if err != nil {
		return nil, textOnly(err)
	}
	_, first, err := c.wait(ctx)
	if err == nil && !first {
		err = errNotElected
	}
	if err != nil {
		return nil, textOnly(err)
	}
	return &v3electionpb.CampaignResponse{Header: c.header, Leader: &v3electionpb.LeaderKey{
		Name: r.Name, Key: c.key, Rev: c.place.CreateRevision, Lease: c.lease,
	}}, nil
}

// Proclaim implements v3electionpb.ElectionServer.
func (e electionServer) Proclaim(ctx context.Context, r *v3electionpb.ProclaimRequest) (*v3electionpb.ProclaimResponse, error) {
	answer, err := e.whileElected(ctx, r.Leader, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
		RequestPut: &pb.PutRequest{Key: r.Leader.GetKey(), Value: r.Value, Lease: r.Leader.GetLease()},
	}})
	if err == nil && !answer.Succeeded {
		err = errNotElected
	}
	if err != nil {
		return nil, textOnly(err)
	}
	return &v3electionpb.ProclaimResponse{Header: answer.Header}, nil
}

// Resign implements v3electionpb.ElectionServer. It does nothing if the caller is no longer
// the leader.
func (e electionServer) Resign(ctx context.Context, r *v3electionpb.ResignRequest) (*v3electionpb.ResignResponse, error) {
	answer, err := e.whileElected(ctx, r.Leader, &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{
		RequestDeleteRange: &pb.DeleteRangeRequest{Key: r.Leader.GetKey()},
	}})
	if err != nil {
		return nil, textOnly(err)
	}
	return &v3electionpb.ResignResponse{Header: answer.Header}, nil
}

// whileElected runs an operation if the key that won the election still exists.
func (e electionServer) whileElected(ctx context.Context, elected *v3electionpb.LeaderKey, o *pb.RequestOp) (*pb.TxnResponse, error) {
	if elected == nil {
		return nil, errNoKey
	}
	return subcall[*pb.TxnResponse](ctx, e.s, pb.KV_Txn_FullMethodName, &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Key: elected.Key, Target: pb.Compare_CREATE, Result: pb.Compare_EQUAL, TargetUnion: &pb.Compare_CreateRevision{CreateRevision: elected.Rev},
		}},
		Success: []*pb.RequestOp{o},
	})
}

// Leader implements v3electionpb.ElectionServer.
func (e electionServer) Leader(ctx context.Context, r *v3electionpb.LeaderRequest) (*v3electionpb.LeaderResponse, error) {
	answer, err := subcall[*pb.RangeResponse](ctx, e.s, pb.KV_Range_FullMethodName, oldestIn(queueOf(r.Name)))
	if err == nil && len(answer.Kvs) == 0 {
		err = errNoElected
	}
	if err != nil {
		return nil, textOnly(err)
	}
	return &v3electionpb.LeaderResponse{Header: answer.Header, Kv: answer.Kvs[0]}, nil
}

// Observe implements v3electionpb.ElectionServer. It streams each leader and its
// proclamations.
func (e electionServer) Observe(r *v3electionpb.LeaderRequest, stream v3electionpb.Election_ObserveServer) error {
	queue := queueOf(r.Name)
	ctx, end := whileAllowed(stream.Context(), service.ToRead(fsm.Prefix(string(queue))))
	defer end()
	for {
		answer, err := subcall[*pb.RangeResponse](ctx, e.s, pb.KV_Range_FullMethodName, oldestIn(queue))
		if err != nil {
			return textOnly(cmp.Or(context.Cause(ctx), err))
		}
		keys := fsm.Prefix(string(queue)) // until there is a candidate
		if len(answer.Kvs) > 0 {
			elected := answer.Kvs[0]
			if err := stream.Send(&v3electionpb.LeaderResponse{Header: answer.Header, Kv: elected}); err != nil {
				return err
			}
			keys = fsm.Single(string(elected.Key))
		}
		if err := e.follow(ctx, stream, keys, answer.Header.Revision); err != nil {
			return textOnly(err)
		}
	}
}

// follow streams the proclamations of the leader at a revision until its key is deleted. If
// the queue is empty, it waits for the first key.
func (e electionServer) follow(ctx context.Context, stream v3electionpb.Election_ObserveServer, keys fsm.Range, revision int64) error {
	return e.s.follow(ctx, keys, revision, func(changes []fsm.Event) (more bool, err error) {
		if err := callerIn(ctx).Check(service.ToRead(keys)); err != nil {
			return false, err
		}
		for _, c := range changes {
			if c.Deleted || keys != fsm.Single(c.Key) {
				return false, nil
			}
			if err := stream.Send(&v3electionpb.LeaderResponse{Header: e.s.header(c.ModRevision), Kv: keyValue(&c.KeyValue)}); err != nil {
				return false, err
			}
		}
		return true, nil
	})
}

// contender is a client in the queue for a lock or an election. Its place is a key under the
// queue's name, named after its lease, and the oldest key wins. etcd's concurrency package
// uses the same layout, so its clients share the queue.
type contender struct {
	s     *Server
	queue []byte // the prefix of all keys in the queue
	key   []byte
	lease int64
	place *mvccpb.KeyValue // as written by this call
	first bool             // it did not have to wait

	header *pb.ResponseHeader // from when it joined
}

// sessionTTL is the TTL, in seconds, of the lease granted to a client that brings none. The
// client must renew it.
const sessionTTL = 60

// contend adds a client to a queue, or finds its existing place, and writes its value there.
func (s *Server) contend(ctx context.Context, name []byte, lease int64, value []byte) (*contender, error) {
	if lease == 0 {
		granted, err := subcall[*pb.LeaseGrantResponse](ctx, s, pb.Lease_LeaseGrant_FullMethodName, &pb.LeaseGrantRequest{TTL: sessionTTL})
		if err != nil {
			return nil, err
		}
		lease = granted.ID
	}
	c := &contender{s: s, queue: queueOf(name), lease: lease}
	c.key = fmt.Appendf(nil, "%s%x", c.queue, lease)
	t := &pb.TxnRequest{Success: []*pb.RequestOp{
		{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: c.key, Value: value, Lease: lease}}},
		{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: c.key}}},
		{Request: &pb.RequestOp_RequestRange{RequestRange: oldestIn(c.queue)}},
	}}
	// If the client gives up meanwhile, the result is still needed to remove its key.
	answer, err := repeat(ctx, func() (*pb.TxnResponse, error) {
		return subcall[*pb.TxnResponse](context.WithoutCancel(ctx), s, pb.KV_Txn_FullMethodName, t)
	})
	if err != nil {
		return nil, err
	}
	c.header, c.place = answer.Header, answer.Responses[1].GetResponseRange().Kvs[0]
	c.first = answer.Responses[2].GetResponseRange().Kvs[0].CreateRevision == c.place.CreateRevision
	return c, nil
}

func queueOf(name []byte) []byte { return fmt.Appendf(nil, "%s/", name) }

// oldestIn returns a request for the first key in a queue.
func oldestIn(queue []byte) *pb.RangeRequest {
	return &pb.RangeRequest{
		Key: queue, RangeEnd: endOf(queue), Limit: 1,
		SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_ASCEND,
	}
}

// endOf returns the range end for all keys with a prefix.
func endOf(prefix []byte) []byte {
	if end := fsm.Prefix(string(prefix)).To; end != "" {
		return []byte(end)
	}
	return []byte{0}
}

// wait blocks until no key is ahead of c. It returns first as false if c has lost its place in
// the meantime. After an error, c leaves the queue.
func (c *contender) wait(ctx context.Context) (now *pb.ResponseHeader, first bool, err error) {
	if ctx.Err() != nil {
		if c.place.Version == 1 { // otherwise the client's retry may have overtaken this call
			c.leave(ctx)
		}
		return nil, false, context.Cause(ctx)
	}
	if c.first {
		return c.header, true, nil
	}
	ctx, end := whileAllowed(ctx, c.mayWait)
	defer end()
	defer func() {
		if err != nil {
			c.leave(ctx)
		}
	}()
	before := &pb.RangeRequest{
		Key: c.queue, RangeEnd: endOf(c.queue), Limit: 1, KeysOnly: true, MaxCreateRevision: c.place.CreateRevision - 1,
		SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_DESCEND,
	}
	for {
		next, err := subcall[*pb.RangeResponse](ctx, c.s, pb.KV_Range_FullMethodName, before)
		if err != nil {
			return nil, false, err
		}
		if len(next.Kvs) == 0 {
			break
		}
		err = c.s.follow(ctx, fsm.Single(string(next.Kvs[0].Key)), next.Header.Revision, func(changes []fsm.Event) (more bool, err error) {
			return !slices.ContainsFunc(changes, func(e fsm.Event) bool { return e.Deleted }), nil
		})
		if err != nil {
			return nil, false, err
		}
	}
	own, err := subcall[*pb.RangeResponse](ctx, c.s, pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: c.key})
	if err != nil {
		return nil, false, err
	}
	return own.Header, len(own.Kvs) == 1 && own.Kvs[0].CreateRevision == c.place.CreateRevision, nil
}

// mayWait requires the permissions that were needed to join the queue.
func (c *contender) mayWait(u *access.User) error {
	if err := u.CheckWrite(c.key); err != nil {
		return err
	}
	return service.ToRead(fsm.Prefix(string(c.queue)))(u)
}

// leave removes a client that has stopped waiting. If the client has rejoined with the same
// lease, perhaps through another node, the key has been rewritten and stays. A key that
// an earlier call wrote too also stays once it is first, because that call may have won with it.
func (c *contender) leave(ctx context.Context) {
	remove := []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: c.key}}}}
	if c.place.Version > 1 {
		isFirst := &pb.Compare{
			Key: c.queue, RangeEnd: endOf(c.queue), Target: pb.Compare_CREATE, Result: pb.Compare_GREATER,
			TargetUnion: &pb.Compare_CreateRevision{CreateRevision: c.place.CreateRevision - 1},
		}
		remove = []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Compare: []*pb.Compare{isFirst}, Failure: remove}}}}
	}
	t := &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Key: c.key, Target: pb.Compare_MOD, Result: pb.Compare_EQUAL, TargetUnion: &pb.Compare_ModRevision{ModRevision: c.place.ModRevision},
		}},
		Success: remove,
	}
	ctx = withCaller(context.WithoutCancel(ctx), callerIn(ctx).Detached()) // its token may be revoked
	_, err := subcall[*pb.TxnResponse](withClient(ctx, nil), c.s, pb.KV_Txn_FullMethodName, t)
	if err != nil {
		c.s.Logger.Info("could not remove a client from the queue: its key stays until its lease ends", "key", string(c.key), "error", err)
	}
}

// textOnly formats an error as etcd's lock and election services do: with the code Unknown,
// except for Unavailable, which tells clients to try another node.
func textOnly(err error) error {
	if err == nil {
		return nil
	}
	why := status.Convert(asStatus(err))
	if why.Code() == codes.Unavailable {
		return why.Err()
	}
	return status.Error(codes.Unknown, why.Message())
}

// following delivers the changes in a range to a callback.
type following struct {
	watch *watch.Watch
	take  func([]fsm.Event) (more bool, err error)
}

// follow calls take with the changes in a range after a revision, until take returns false. It
// also returns nil if the history was lost, so the caller must check again for what it awaits.
func (s *Server) follow(ctx context.Context, keys fsm.Range, revision int64, take func([]fsm.Event) (more bool, err error)) error {
	w, err := callerIn(ctx).WatchGroup().Join(keys, &fsm.Position{Revision: uint64(revision) - 1})
	if err != nil {
		return err
	}
	defer w.Leave()
	err = w.Follow(ctx, following{w, take}, time.Hour)
	if errors.As(err, new(*fsm.CompactedError)) || errors.Is(err, fsm.ErrFutureRevision) {
		return nil
	}
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// Changes implements [watch.Delivery].
func (f following) Changes(after fsm.Position) (at fsm.Position, more bool, err error) {
	var changes []fsm.Event
	at, err = f.watch.Read(after, func(e fsm.Event) (enough bool) {
		changes = append(changes, e)
		return false
	})
	if err != nil || len(changes) == 0 {
		return at, true, err
	}
	more, err = f.take(changes)
	return at, more, err
}

// Quiet implements [watch.Delivery].
func (following) Quiet(uint64) (more bool, err error) { return true, nil }
