package etcdapi

import (
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"
)

func grant(t *testing.T, n pb.LeaseClient, id, ttl int64) *pb.LeaseGrantResponse {
	t.Helper()
	r, err := n.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: id, TTL: ttl})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func timeToLive(t *testing.T, n pb.LeaseClient, id int64) *pb.LeaseTimeToLiveResponse {
	t.Helper()
	r, err := n.LeaseTimeToLive(t.Context(), &pb.LeaseTimeToLiveRequest{ID: id, Keys: true})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// Every node can grant, renew and describe leases. A lease's keys are deleted when it expires.
func TestLeaseRenewalAndExpiry(t *testing.T) {
	virtual(t, 3, func(t *testing.T, w *virtualCluster) {
		for _, n := range []*virtualNode{w.leader(), w.follower()} {
			const ttl = 10
			asked := time.Now()
			id := grant(t, n, 0, ttl).ID
			granted := time.Now()
			if _, err := n.Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Lease: id}); err != nil {
				t.Fatal(err)
			}
			for time.Since(granted) < (ttl-1)*time.Second {
				most := ttl - int64(time.Since(granted)/time.Second) - 1
				l := timeToLive(t, n, id)
				least := ttl - int64(time.Since(asked)/time.Second) - 1
				if l.TTL < least || l.TTL > most || l.GrantedTTL != ttl || len(l.Keys) != 1 || string(l.Keys[0]) != "k" {
					t.Fatalf("after %v: got %v, want from %d to %d s", time.Since(asked), l, least, most)
				}
				time.Sleep(time.Second / 3)
			}
			stream, err := n.LeaseKeepAlive(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if r := renewOne(t, stream, id); r.TTL != ttl || r.ID != id {
				t.Errorf("renewal: got %v", r)
			}
			if left := timeToLive(t, n, id).TTL; left != ttl-1 {
				t.Errorf("after the renewal: %d s left", left)
			}
			time.Sleep((ttl + 1) * time.Second)
			if l := timeToLive(t, n, id); l.TTL != -1 || l.GrantedTTL != 0 || l.ID != id {
				t.Errorf("after expiry: got %v", l)
			}
			if r, err := n.Range(t.Context(), &pb.RangeRequest{Key: []byte("k")}); err != nil || r.Count != 0 {
				t.Errorf("the key outlived its lease: %v, %v", r, err)
			}
			if r := renewOne(t, stream, id); r.TTL != 0 || r.ID != id {
				t.Errorf("after expiry, renewal: got %v", r)
			}
		}
	})
}

func renewOne(t *testing.T, stream pb.Lease_LeaseKeepAliveClient, id int64) *pb.LeaseKeepAliveResponse {
	t.Helper()
	if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: id}); err != nil {
		t.Fatal(err)
	}
	r, err := stream.Recv()
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// A client can choose a lease's ID and TTL, and the response reports the granted values.
func TestLeaseGrantWithChosenIDAndTTL(t *testing.T) {
	virtual(t, 2, func(t *testing.T, w *virtualCluster) {
		n := w.follower()
		for _, c := range []struct{ id, ttl, want int64 }{{7, 0, 2}, {1 << 62, 5, 5}, {-3, 9_000_000_000, maxTTL}} {
			if r := grant(t, n, c.id, c.ttl); r.ID != c.id || r.TTL != c.want {
				t.Errorf("asked for %d with %d s: got %v", c.id, c.ttl, r)
			}
		}
		for want, r := range map[error]*pb.LeaseGrantRequest{
			rpctypes.ErrGRPCLeaseExist:       {ID: 7, TTL: 5},
			rpctypes.ErrGRPCLeaseTTLTooLarge: {TTL: 9_000_000_001},
		} {
			if _, err := n.LeaseGrant(t.Context(), r); !errors.Is(err, want) {
				t.Errorf("%v: got %v, want %v", r, err, want)
			}
		}
		r, err := n.LeaseLeases(t.Context(), &pb.LeaseLeasesRequest{})
		if err != nil {
			t.Fatal(err)
		}
		var ids []int64
		for _, l := range r.Leases {
			ids = append(ids, l.ID)
		}
		if slices.Sort(ids); !slices.Equal(ids, []int64{-3, 7, 1 << 62}) {
			t.Errorf("the leases are %v", ids)
		}
		if _, err := n.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: 7}); err != nil {
			t.Error(err)
		}
		if _, err := n.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: 7}); !errors.Is(err, rpctypes.ErrGRPCLeaseNotFound) {
			t.Errorf("revoked twice: got %v", err)
		}
	})
}

// A stream renews leases in batches, responds in order, and ends when the client closes its side.
func TestRenewalsAreAnsweredInOrder(t *testing.T) {
	virtual(t, 2, func(t *testing.T, w *virtualCluster) {
		stream, err := w.follower().LeaseKeepAlive(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		const many = 5 * renewAtOnce
		go func() {
			for id := range int64(many) {
				if id%3 == 0 {
					grant(t, w.follower(), id+1, 5)
				}
				_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: id + 1})
			}
			_ = stream.CloseSend()
		}()
		for id := range int64(many) {
			want := int64(0)
			if id%3 == 0 {
				want = 5
			}
			if r, err := stream.Recv(); err != nil || r.ID != id+1 || r.TTL != want {
				t.Fatalf("renewal %d: got %v, %v", id+1, r, err)
			}
		}
		if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
			t.Errorf("at the end: got %v", err)
		}
	})
}

// A lease can be renewed on the same stream while the leader changes.
func TestRenewalsAcrossElection(t *testing.T) {
	virtual(t, 3, func(t *testing.T, w *virtualCluster) {
		old, n := w.leader(), w.follower()
		id := grant(t, n, 0, 20).ID
		stream, err := n.LeaseKeepAlive(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		renewOne(t, stream, id)
		w.await("the follower knows the TTL", func() bool { // otherwise it times out after a third of the minimum TTL
			_, found := n.FindLease(uint64(id))
			return found
		})
		go old.stop()
		for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(time.Second / 2) {
			if r := renewOne(t, stream, id); r.TTL != 20 {
				t.Fatalf("renewal: got %v", r)
			}
		}
		if now := w.leader(); now == old {
			t.Error("the leader did not change")
		}
	})
}

// A partitioned follower ends the stream early enough for the client to renew at another node.
func TestPartitionedFollowerEndsKeepAliveStream(t *testing.T) {
	virtual(t, 3, func(t *testing.T, w *virtualCluster) {
		const ttl = 3
		leader, n := w.leader(), w.follower()
		long, id := grant(t, n, 0, 600).ID, grant(t, n, 0, ttl).ID
		stream := must[pb.Lease_LeaseKeepAliveClient](t)(n.LeaseKeepAlive(t.Context()))
		renewOne(t, stream, id)
		w.isolate(n)
		for known := true; known; _, known = n.Leader() {
			renewOne(t, stream, id)
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(ttl * time.Second / 3)
		for _, id := range []int64{long, id} {
			if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: id}); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := stream.Recv(); !errors.Is(err, rpctypes.ErrGRPCTimeout) {
			t.Errorf("got %v, want %v", err, rpctypes.ErrGRPCTimeout)
		}
		stream = must[pb.Lease_LeaseKeepAliveClient](t)(leader.LeaseKeepAlive(t.Context()))
		if r := renewOne(t, stream, id); r.TTL != ttl {
			t.Errorf("at the leader: got %v, want a TTL of %d", r, ttl)
		}
	})
}

// A node that loses its leader ends the streams that require one. Other streams wait.
func TestRequireLeaderEndsKeepAliveStream(t *testing.T) {
	virtual(t, 3, func(t *testing.T, w *virtualCluster) {
		n := w.follower()
		wants := metadata.AppendToOutgoingContext(t.Context(), rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader)
		strict, err := n.LeaseKeepAlive(wants)
		if err != nil {
			t.Fatal(err)
		}
		patient, err := n.LeaseKeepAlive(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		id := grant(t, n, 0, 60).ID
		renewOne(t, strict, id)
		renewOne(t, patient, id)
		w.isolate(n)
		if _, err := strict.Recv(); !errors.Is(err, rpctypes.ErrGRPCNoLeader) {
			t.Errorf("got %v", err)
		}
		if late, err := n.LeaseKeepAlive(wants); err == nil {
			if _, err = late.Recv(); !errors.Is(err, rpctypes.ErrGRPCNoLeader) {
				t.Errorf("afterwards: got %v", err)
			}
		}
		for _, other := range w.nodes {
			n.trans.Connect(other.trans.LocalAddr(), other.trans)
			other.trans.Connect(n.trans.LocalAddr(), n.trans)
		}
		w.await("it knows a leader", func() bool { _, known := n.Leader(); return known })
		if r := renewOne(t, patient, id); r.TTL != 60 {
			t.Errorf("renewal: got %v", r)
		}
	})
}

func TestLeaseListingWaitsForMemory(t *testing.T) {
	t.Parallel()
	n := startNodes(t, 1)[0]
	const leases = 30
	for range leases {
		grant(t, n, 0, 3600)
	}
	ctx, release := context.WithCancel(t.Context())
	defer release()
	if !n.server.service.Budget().Reserve(ctx, math.MaxInt) {
		t.Fatal("the memory is reserved already")
	}
	_, err := n.LeaseLeases(t.Context(), &pb.LeaseLeasesRequest{})
	wantError(t, "a listing without memory", err, errNoMemory)
	release()
	await(t, "the leases are listed", func() bool {
		r, _ := n.LeaseLeases(t.Context(), &pb.LeaseLeasesRequest{})
		return len(r.GetLeases()) == leases
	})
	await(t, "the listing has released its memory", func() bool { return n.server.service.Budget().Reserve(t.Context(), math.MaxInt) })
}

// renewBatch serves renewals as if they had arrived together on a stream with ctx.
func renewBatch(ctx context.Context, n *virtualNode, ids ...int64) (ttls []int64, late bool, err error) {
	var batch []*renewal
	for _, id := range ids {
		batch = append(batch, &renewal{request: &pb.LeaseKeepAliveRequest{ID: id}, done: make(chan struct{})})
	}
	ctx = withCarrier(httptest.NewRequestWithContext(ctx, http.MethodPost, renewCall, nil))
	ctx, giveUp := context.WithCancel(withCaller(ctx, n.server.newCaller(ctx)))
	defer giveUp()
	n.server.keepAll(ctx, batch, giveUp)
	for _, r := range batch {
		if r.err != nil {
			return ttls, ctx.Err() != nil, r.err
		}
		ttls = append(ttls, r.answer.TTL)
	}
	return ttls, false, nil
}

func TestBatchOfRenewals(t *testing.T) {
	virtual(t, 3, func(t *testing.T, w *virtualCluster) {
		leader := w.leader()
		grant(t, leader, 1, 600)
		grant(t, leader, 2, 3)
		for _, n := range []*virtualNode{leader, w.follower(), leader} {
			time.Sleep(2 * time.Second)
			before, _ := leader.FindLease(2)
			if got, _, err := renewBatch(t.Context(), n, 1, 2); !slices.Equal(got, []int64{600, 3}) {
				t.Fatalf("at %s: got %v, %v, want 600 and 3", n.ID(), got, err)
			}
			if after, _ := leader.FindLease(2); after.Generation != before.Generation {
				t.Errorf("at %s: the renewal went through the log", n.ID())
			}
		}
		if got, _, err := renewBatch(t.Context(), leader, 1, 9, 2); !slices.Equal(got, []int64{600, 0, 3}) {
			t.Errorf("with an unknown lease: got %v, %v, want 600, 0 and 3", got, err)
		}
		w.isolate(leader)
		if got, late, err := renewBatch(t.Context(), leader, 1, 2); len(got) > 0 || !late {
			t.Errorf("without a quorum: got %v, %v, want the stream to end in time for the shorter lease", got, err)
		}
	})
}

func TestBatchOfRenewalsChecksEachOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCostTrial(t, 1)
		root := must[*pb.AuthenticateResponse](t)(pb.NewAuthClient(c.at.conn).Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "root", Password: "secret"}))
		asAnna := metadata.NewIncomingContext(t.Context(), metadata.Pairs(rpctypes.TokenFieldNameGRPC, c.token))
		c.token = root.Token
		c.do(`POST /v3/lease/grant {"ID":2,"TTL":60}`)
		time.Sleep(10 * time.Second)
		if got, _, err := renewBatch(asAnna, c.at, 1, 2); !slices.Equal(got, []int64{600}) || !errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
			t.Errorf("got %v, %v, want 600 and then a refusal", got, err)
		}
		if got, _, err := renewBatch(t.Context(), c.at, 2, 1); len(got) > 0 {
			t.Errorf("without a token: got %v, %v, want a refusal", got, err)
		}
		if l, _ := c.at.FindLease(2); l.Remaining > 50*time.Second {
			t.Errorf("root's lease has %v left, want at most 50s", l.Remaining)
		}
	})
}

// A batch is one proposal, and waits like any other while writes are held.
func TestBatchOfRenewalsIsProposedTogether(t *testing.T) {
	virtual(t, 1, func(t *testing.T, w *virtualCluster) {
		n := w.leader()
		grant(t, n, 1, 600)
		var proposals atomic.Int64
		n.server.HoldWrites = func() bool { return proposals.Add(1) > 1 }
		if got, _, err := renewBatch(t.Context(), n, 1, 1, 1); len(got) != 3 {
			t.Errorf("with one proposal: got %v, %v, want three answers", got, err)
		}
		if got, _, err := renewBatch(t.Context(), n, 1, 1); !errors.Is(err, rpctypes.ErrGRPCTimeout) {
			t.Errorf("while writes are held: got %v, %v, want a timeout", got, err)
		}
	})
}
