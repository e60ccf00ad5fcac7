package etcdapi

import (
	"context"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/fsm"
)

// contender is a client in the queue for a lock or an election. Its place is a key below the name
// of that, called after the client's lease, and the oldest key has what all wait for. So it is in
// etcd's concurrency package, and clients that use it stand in the same queue.
type contender struct {
	s     *Server
	queue []byte // what all keys in it begin with
	key   []byte
	lease int64
	place *mvccpb.KeyValue // as it was written by this call
	first bool             // it had to wait for nobody

	header *pb.ResponseHeader // of when it came
}

// sessionTTL is that of the lease that a client gets who has none, in seconds. It has to be renewed.
const sessionTTL = 60

// contend puts a client into a queue, or finds its place if it has one, and writes its value there.
func (s *Server) contend(ctx context.Context, name []byte, lease int64, value []byte) (*contender, error) {
	if lease == 0 {
		granted, err := within(ctx, s, pb.Lease_LeaseGrant_FullMethodName, &pb.LeaseGrantRequest{TTL: sessionTTL}, s.LeaseGrant)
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
	answer, err := repeat(ctx, func() (*pb.TxnResponse, error) { return within(ctx, s, pb.KV_Txn_FullMethodName, t, s.Txn) })
	if err != nil {
		return nil, err
	}
	c.header, c.place = answer.Header, answer.Responses[1].GetResponseRange().Kvs[0]
	c.first = answer.Responses[2].GetResponseRange().Kvs[0].CreateRevision == c.place.CreateRevision
	return c, nil
}

func queueOf(name []byte) []byte { return fmt.Appendf(nil, "%s/", name) }

// oldestIn asks for the key of whoever is first in a queue.
func oldestIn(queue []byte) *pb.RangeRequest {
	return &pb.RangeRequest{
		Key: queue, RangeEnd: endOf(queue), Limit: 1,
		SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_ASCEND,
	}
}

// endOf is the end of the range of all keys that begin with a prefix.
func endOf(prefix []byte) []byte {
	if end := fsm.Prefix(string(prefix)).To; end != "" {
		return []byte(end)
	}
	return []byte{0}
}

// wait returns once nobody is in front of c. It is false if c has lost its place meanwhile. An error
// takes c out of the queue.
func (c *contender) wait(ctx context.Context) (now *pb.ResponseHeader, first bool, err error) {
	if c.first {
		return c.header, true, nil
	}
	ctx, end := while(ctx, c.mayWait)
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
		next, err := within(ctx, c.s, pb.KV_Range_FullMethodName, before, c.s.Range)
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
	own, err := within(ctx, c.s, pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: c.key}, c.s.Range)
	if err != nil {
		return nil, false, err
	}
	return own.Header, len(own.Kvs) == 1 && own.Kvs[0].CreateRevision == c.place.CreateRevision, nil
}

// mayWait requires the permissions that it took to enter the queue.
func (c *contender) mayWait(u *access.User) error {
	if err := u.CheckWrite(c.key); err != nil {
		return err
	}
	return toRead(fsm.Prefix(string(c.queue)))(u)
}

// leave gives up the place of a client that waits no longer. If it has come back with the same lease
// meanwhile, perhaps to another node, the key was written since and stays.
func (c *contender) leave(ctx context.Context) {
	t := &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Key: c.key, Target: pb.Compare_MOD, Result: pb.Compare_EQUAL, TargetUnion: &pb.Compare_ModRevision{ModRevision: c.place.ModRevision},
		}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: c.key}}}},
	}
	ctx = withCaller(context.WithoutCancel(ctx), callerIn(ctx).Detached()) // its token may be revoked
	_, err := within(ctx, c.s, pb.KV_Txn_FullMethodName, t, c.s.Txn)
	if err != nil {
		c.s.Logger.Info("a client that waits no longer keeps its place until its lease ends", "key", string(c.key), "error", err)
	}
}

// textOnly is an error as etcd's locks and elections have it: without a code, but for those by which
// clients know that they should go on at another node.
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
