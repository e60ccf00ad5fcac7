package etcdapi

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// Status implements pb.MaintenanceServer. The size is what counts toward the quota.
func (s *Server) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	now, err := s.replayedStatus(ctx)
	if err != nil {
		return nil, err
	}
	size := int64(max(1, now.StateBytes)) // etcdctl divides by it
	answer := &pb.StatusResponse{
		Header: s.header(now.Revision), Version: Version, StorageVersion: storageVersion,
		DbSize: size, DbSizeInUse: size, DbSizeQuota: int64(now.QuotaBytes),
		RaftIndex: max(now.CommitIndex, now.AppliedIndex), RaftTerm: now.Term, RaftAppliedIndex: now.AppliedIndex,
		DowngradeInfo: &pb.DowngradeInfo{},
	}
	if now.Leader != nil {
		answer.Leader = s.MemberID(now.Leader.ID)
	} else {
		answer.Errors = append(answer.Errors, status.Convert(rpctypes.ErrGRPCNoLeader).Message())
	}
	for _, a := range s.alarms(now) {
		answer.Errors = append(answer.Errors, a.String())
	}
	for _, m := range s.node.Cluster().Members {
		answer.IsLearner = answer.IsLearner || m.ID == now.Self.ID && m.Role == node.RoleNonvoter
	}
	return answer, nil
}

// replayedStatus returns the node's status, but not that of an older state than it had before it
// restarted. Scripts compact to its revision, and operators look for the member with the newest data.
func (s *Server) replayedStatus(ctx context.Context) (node.Status, error) {
	if s.node.Replayed() {
		return s.node.Status(), nil
	}
	return s.node.StoredStatus(ctx)
}

// requireReplayed makes a call wait until a restarted node has applied its log.
func (s *Server) requireReplayed() error {
	if !s.node.Replayed() {
		return node.ErrNotCaughtUp
	}
	return nil
}

// replayedHeader returns the header of a call that neither reads nor proposes anything.
func (s *Server) replayedHeader() (*pb.ResponseHeader, error) {
	if err := s.requireReplayed(); err != nil {
		return nil, err
	}
	return s.header(s.node.Revision()), nil
}

// Defragment implements pb.MaintenanceServer. It does nothing: the state is in memory, and log
// stores reclaim space automatically.
func (s *Server) Defragment(context.Context, *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	header, err := s.replayedHeader()
	return &pb.DefragmentResponse{Header: header}, err
}

// MoveLeader implements pb.MaintenanceServer.
func (s *Server) MoveLeader(ctx context.Context, r *pb.MoveLeaderRequest) (*pb.MoveLeaderResponse, error) {
	if err := s.requireLeadership(); errors.As(err, new(*node.NotLeaderError)) {
		return nil, rpctypes.ErrGRPCNotLeader // clients look for the leader themselves
	} else if err != nil {
		return nil, err
	}
	to, err := s.memberOf(r.TargetID)
	if err != nil || to.Role == node.RoleNonvoter {
		return nil, rpctypes.ErrGRPCBadLeaderTransferee
	}
	if _, err := s.node.MoveLeadership(ctx, to.ID); err != nil {
		return nil, err
	}
	return &pb.MoveLeaderResponse{Header: s.header(s.node.Revision())}, nil
}

// Downgrade implements pb.MaintenanceServer.
func (s *Server) Downgrade(_ context.Context, r *pb.DowngradeRequest) (*pb.DowngradeResponse, error) {
	if r.Action == pb.DowngradeRequest_CANCEL {
		return nil, rpctypes.ErrGRPCNoInflightDowngrade
	}
	return nil, status.Error(codes.Unimplemented, "a format is never lowered: while -max-format holds it, restart each node with the older release; otherwise restore a backup from that release with keyval restore FILE")
}

// usedUp is the fraction of the quota at which the space alarm is always raised.
const usedUp = 0.999

// refusedWrite holds the size of the state when it last refused a write for lack of space, or
// 0 if it has refused none since the alarm was cleared.
type refusedWrite struct{ atomic.Uint64 }

// note records the outcome of a command at the leader.
func (w *refusedWrite) note(n Node, err error) {
	if errors.Is(err, fsm.ErrFull) {
		w.Store(max(1, n.Status().StateBytes))
	}
}

// alarms returns the alarms that etcd would raise. Here they are only informational: writes
// that fit still succeed. The space alarm clears once the state is smaller than at the refused
// write.
func (s *Server) alarms(now node.Status) (all []*pb.AlarmMember) {
	refused := s.refused.Load()
	if refused > now.StateBytes {
		s.refused.CompareAndSwap(refused, 0)
		refused = 0
	}
	if refused > 0 || now.QuotaBytes > 0 && float64(now.StateBytes) >= usedUp*float64(now.QuotaBytes) {
		all = append(all, &pb.AlarmMember{MemberID: s.member(), Alarm: pb.AlarmType_NOSPACE})
	}
	for _, id := range now.DivergedFrom {
		all = append(all, &pb.AlarmMember{MemberID: s.MemberID(id), Alarm: pb.AlarmType_CORRUPT})
	}
	return all
}

// Alarm implements pb.MaintenanceServer. The leader serves it, because it sees the writes of
// all nodes.
func (s *Server) Alarm(ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if r.Action != pb.AlarmRequest_GET {
		if err := callerIn(ctx).Allow(ctx, access.NeedsSettings.Check); err != nil {
			return nil, err
		}
	}
	if r.Action == pb.AlarmRequest_ACTIVATE {
		return nil, status.Error(codes.Unimplemented, "alarms cannot be raised by hand: to refuse writes that add data, lower quota_bytes with keyval settings")
	}
	if err := s.requireLeadership(); err != nil {
		return nil, err
	}
	now := s.node.Status()
	answer := &pb.AlarmResponse{Header: s.header(now.Revision)}
	answer.Alarms = slices.DeleteFunc(s.alarms(now), func(a *pb.AlarmMember) bool {
		return r.Alarm != pb.AlarmType_NONE && a.Alarm != r.Alarm || r.MemberID != 0 && a.MemberID != r.MemberID
	})
	if r.Action == pb.AlarmRequest_DEACTIVATE && len(answer.Alarms) > 0 && r.Alarm != pb.AlarmType_CORRUPT {
		s.refused.Store(0)
	}
	return answer, nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// HashKV implements pb.MaintenanceServer. The hash covers the keys that exist at a revision
// but not their older versions, which members may have compacted at different times.
func (s *Server) HashKV(ctx context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	if err := s.requireReplayed(); err != nil {
		return nil, err
	}
	for {
		at, err := s.nodeRevision(r.Revision)
		if err != nil {
			return nil, err
		}
		hash, at, err := s.hashAt(ctx, at, r.Revision == 1)
		if r.Revision <= 0 && errors.As(err, new(*fsm.CompactedError)) {
			continue // the newest revision was compacted while it was read
		}
		if err != nil {
			return nil, err
		}
		answer := &pb.HashKVResponse{Header: s.header(s.node.Revision()), Hash: hash, CompactRevision: s.compacted(), HashRevision: r.Revision}
		if r.Revision == 0 {
			answer.HashRevision = etcdRevision(at)
		}
		return answer, nil
	}
}

// hashAt hashes the state in pages, which share its memory. The state before the first write
// is empty.
func (s *Server) hashAt(ctx context.Context, revision uint64, empty bool) (hash uint32, at uint64, err error) {
	if empty {
		return 0, 0, nil
	}
	for q := (fsm.Query{Revision: revision, Limit: pageKeys}); ; {
		page, err := s.node.State().List(q)
		if err != nil {
			return 0, 0, err
		}
		for i := range page.Items {
			hash = hashOn(hash, &page.Items[i])
		}
		if page.Next == "" {
			return hash, page.Revision, nil
		}
		if ctx.Err() != nil {
			return 0, 0, ctx.Err()
		}
		q.From, q.Revision = page.Next, page.Revision
	}
}

// hashOn adds a key to a running hash.
func hashOn(hash uint32, kv *fsm.KeyValue) uint32 {
	var space [64]byte
	b := space[:0]
	for _, n := range []uint64{kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease, uint64(len(kv.Key)), uint64(kv.Value.Len())} {
		b = binary.AppendUvarint(b, n)
	}
	hash = crc32.Update(hash, castagnoli, b)
	hash = crc32.Update(hash, castagnoli, []byte(kv.Key))
	kv.Value.Use(func(value []byte) { hash = crc32.Update(hash, castagnoli, value) })
	return hash
}

// Hash implements pb.MaintenanceServer.
func (s *Server) Hash(context.Context, *pb.HashRequest) (*pb.HashResponse, error) {
	return nil, status.Error(codes.Unimplemented, "Hash covers etcd's database file, which keyval does not have: compare members with HashKV, as etcdctl endpoint hashkv does")
}
