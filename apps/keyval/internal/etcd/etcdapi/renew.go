package etcdapi

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/ratelimit"
	"github.com/forkbikash/keyval/core/service"
)

// renewCall is the method under which a follower forwards one renewal. To clients it is a
// stream.
const renewCall = "/etcdserverpb.Lease/LeaseKeepAlive"

// renewAtOnce limits the renewals in flight per stream.
const renewAtOnce = 64

// renewal is a requested renewal. Its answer and error are valid once done is closed.
type renewal struct {
	request *pb.LeaseKeepAliveRequest
	done    chan struct{}
	answer  *pb.LeaseKeepAliveResponse
	err     error // ends the stream
}

// renewalQueue collects the renewals that arrive until a goroutine has started to serve them. A batch
// never waits for an earlier one, because a lease is safe only once its renewal has reached the node.
type renewalQueue struct {
	mu      sync.Mutex
	waiting []*renewal
}

// add reports whether r begins a new batch.
func (q *renewalQueue) add(r *renewal) (first bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = append(q.waiting, r)
	return len(q.waiting) == 1
}

func (q *renewalQueue) take() (batch []*renewal) {
	q.mu.Lock()
	defer q.mu.Unlock()
	batch, q.waiting = q.waiting, nil
	return batch
}

// LeaseKeepAlive implements pb.LeaseServer. A client renews all its leases on one stream. The
// renewals run concurrently, so that they share round trips, and are answered in order. A follower
// that cannot forward one in time ends the stream, so that the client tries another node.
func (s *Server) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	late, giveUp := context.WithCancel(context.Background())
	defer giveUp()
	renewals := make(chan *renewal, renewAtOnce)
	go s.receiveRenewals(ctx, stream, renewals, giveUp) // Recv returns when the stream has ended
	for {
		select {
		case r, more := <-renewals:
			if !more {
				return nil
			}
			select {
			case <-r.done:
			case <-late.Done():
				return rpctypes.ErrGRPCTimeout
			case <-ctx.Done():
				return ctx.Err()
			}
			if r.err != nil {
				return r.err
			}
			if err := stream.Send(r.answer); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// receiveRenewals starts each renewal that the client sends, until the client stops sending. It
// calls giveUp if this node cannot forward one in time.
func (s *Server) receiveRenewals(ctx context.Context, stream pb.Lease_LeaseKeepAliveServer, renewals chan<- *renewal, giveUp func()) {
	defer close(renewals)
	var queue renewalQueue
	for {
		request, err := stream.Recv()
		if err == nil {
			err = throttle(ctx, callerIn(ctx))
		}
		if errors.Is(err, io.EOF) {
			return
		}
		r := &renewal{request: request, done: make(chan struct{}), err: err}
		select {
		case renewals <- r:
		case <-ctx.Done():
			return
		}
		if err != nil {
			close(r.done)
			return
		}
		if queue.add(r) {
			s.renewing.run(func() { s.keepAll(ctx, queue.take(), giveUp) })
		}
	}
}

// keepAll answers a batch of renewals. It calls giveUp if one is late.
func (s *Server) keepAll(ctx context.Context, batch []*renewal, giveUp func()) {
	began := time.Now()
	defer time.AfterFunc(lateCheckInterval, func() {
		for _, r := range batch {
			go func() {
				if s.awaitLate(uint64(r.request.ID), began, r.done) {
					giveUp()
				}
			}()
		}
	}).Stop()
	if len(batch) > 1 && s.renewTogether(ctx, batch) {
		return
	}
	for _, r := range batch[1:] {
		s.renewing.run(func() { s.keep(ctx, r) })
	}
	s.keep(ctx, batch[0])
	for _, r := range batch {
		<-r.done
	}
}

// renewTogether answers a batch at the leader, like [Server.renew] but with one proposal. After any
// error, it answers none and returns false. Renewals can safely be repeated.
func (s *Server) renewTogether(ctx context.Context, batch []*renewal) bool {
	if s.holdsWrites() || s.requireLeadership() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	from, commands := callerIn(ctx), make(commandList, 0, len(batch))
	if from.Admit(ctx, renewCall) != nil {
		return false
	}
	for _, r := range batch {
		if _, err := from.Propose(ctx, &commands, service.Proposal{Command: command.KeepLease(uint64(r.request.ID))}); err != nil {
			return false
		}
	}
	header := s.header(s.node.Revision())
	results, err := s.service.ProposeAll(ctx, commands)
	if err != nil {
		return false
	}
	for i, r := range batch {
		if r.answer, err = s.answerRenewal(header, r.request.ID, results[i].Err); err != nil {
			return false
		}
	}
	for _, r := range batch {
		close(r.done)
	}
	return true
}

// commandList collects commands to which a [Caller] has added its user and credential.
type commandList []*commandpb.Command

// Propose implements [service.Proposer].
func (l *commandList) Propose(_ context.Context, c *commandpb.Command) (fsm.Result, error) {
	*l = append(*l, c)
	return fsm.Result{}, nil
}

// lateCheckInterval is how often a renewal that has no answer yet is checked.
const lateCheckInterval = 100 * time.Millisecond

// awaitLate returns false once a renewal is done, or true once it has waited on a follower for a
// third of the lease's TTL. Clients renew after a third, so the last third is left for another node.
// A renewal at the leader is never late: its lease does not expire meanwhile.
func (s *Server) awaitLate(id uint64, began time.Time, done <-chan struct{}) bool {
	ttl := minTTL * time.Second // if this node has not heard of the lease
	if l, found := s.node.FindLease(id); found {
		ttl = l.TTL
	}
	for wait := max(ttl/3-time.Since(began), time.Millisecond); ; wait = lateCheckInterval {
		select {
		case <-done:
			return false
		case <-time.After(wait):
		}
		if s.requireLeadership() != nil {
			return true
		}
	}
}

// throttle blocks until the rate limit allows another request. Refusing would end the stream,
// and its leases with it. The concurrency limit does not apply: the stream has its own slot.
func throttle(ctx context.Context, c *Caller) error {
	for {
		place, err := c.Begin(ratelimit.Request)
		var exceeded *ratelimit.ExceededError
		if !errors.As(err, &exceeded) || exceeded.AtOnce {
			place.End()
			return ctx.Err()
		}
		select {
		case <-time.After(exceeded.After):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// keep answers one renewal, here or through the leader.
func (s *Server) keep(ctx context.Context, r *renewal) {
	defer close(r.done)
	r.answer, r.err = repeat(ctx, func() (*pb.LeaseKeepAliveResponse, error) {
		return subcall[*pb.LeaseKeepAliveResponse](ctx, s, renewCall, r.request)
	})
}

// renew renews a lease at the leader. The response has the revision from before the renewal:
// the lease may be revoked right after, and no client must see the renewal ordered after that.
func (s *Server) renew(ctx context.Context, r *pb.LeaseKeepAliveRequest) (*pb.LeaseKeepAliveResponse, error) {
	if err := s.requireLeadership(); err != nil { // first, so that a follower does not wait for its state
		return nil, err
	}
	header := s.header(s.node.Revision())
	_, err := s.propose(ctx, command.KeepLease(uint64(r.ID)))
	return s.answerRenewal(header, r.ID, err)
}

// answerRenewal converts the outcome of a renewal. A lease that has ended gets a TTL of 0.
func (s *Server) answerRenewal(header *pb.ResponseHeader, id int64, err error) (*pb.LeaseKeepAliveResponse, error) {
	answer := &pb.LeaseKeepAliveResponse{Header: header, ID: id}
	switch {
	case errors.Is(err, fsm.ErrNoLease):
		return answer, nil
	case err != nil:
		return nil, err
	}
	if l, found := s.node.FindLease(uint64(id)); found {
		answer.TTL = int64(l.TTL / time.Second)
	}
	return answer, nil
}

// renewHandler serves a forwarded renewal, in the style of a generated handler.
func renewHandler(srv any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) { //nolint:revive // the order is gRPC's
	r := &pb.LeaseKeepAliveRequest{}
	if err := decode(r); err != nil {
		return nil, err
	}
	return intercept(ctx, r, nil, func(ctx context.Context, _ any) (any, error) { return srv.(*Server).renew(ctx, r) })
}
