package etcdapi

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdsnap"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

const (
	// snapshotPiece is the size of a message of a snapshot, as in etcd.
	snapshotPiece = 32 << 10
	// snapshotStall is how long a client may leave a message unread before its snapshot is given up.
	snapshotStall = 30 * time.Second
	// maxSnapshots is how many snapshots a node sends at once, because each needs memory for every key.
	maxSnapshots = 2
	// snapshotWait is how long a further one waits for its turn. That outlasts a client that has stalled.
	snapshotWait = snapshotStall + 5*time.Second
	// quorumWait is how long a snapshot waits for an election before it does without a leader.
	quorumWait = 3 * time.Second
)

var (
	errSnapshotStalled = status.Errorf(codes.DeadlineExceeded, "the snapshot was given up, because the client read nothing for %v", snapshotStall)
	errSnapshotsBusy   = status.Errorf(codes.FailedPrecondition, "this node is sending %d other snapshots, and none has finished within %v: try another member, or try again later", maxSnapshots, snapshotWait)
	errRulesOutdated   = status.Error(codes.FailedPrecondition, "authentication is enabled, and this node has restarted or has had no leader for 30 seconds, so permissions may be outdated: start the other members, or stop this one and run keyval log backup")
)

// admitSnapshot is admitStream, except that it admits a client to a restarted node without a leader
// if the node knows of no authentication. Its log may still enable that, so viewToSave checks again.
func (s *Server) admitSnapshot(ctx context.Context, method string) error {
	if !s.node.Access().Enforced() {
		return nil
	}
	err := s.admitStream(ctx, method)
	if _, led := s.node.Leader(); !led && errors.Is(err, rpctypes.ErrGRPCTimeout) {
		return errRulesOutdated
	}
	return err
}

// Snapshot implements pb.MaintenanceServer.
func (s *Server) Snapshot(_ *pb.SnapshotRequest, stream pb.Maintenance_SnapshotServer) error {
	ctx, cancel := context.WithCancelCause(stream.Context())
	var writing sync.WaitGroup
	defer writing.Wait()
	defer cancel(nil)

	// Nothing interrupts Send. So another goroutine holds the state, and can give it up meanwhile.
	read, write := io.Pipe()
	context.AfterFunc(ctx, func() { _ = write.CloseWithError(context.Cause(ctx)) }) // always returns nil
	size := make(chan uint64, 1)
	writing.Go(func() {
		defer close(size)
		_ = write.CloseWithError(s.writeSnapshot(ctx, write, size))
	})
	send := func(length, remaining uint64) error {
		piece := make([]byte, length) // gRPC may keep it
		if _, err := io.ReadFull(read, piece); err != nil {
			return err
		}
		defer time.AfterFunc(snapshotStall, func() { cancel(errSnapshotStalled) }).Stop()
		return stream.Send(&pb.SnapshotResponse{RemainingBytes: remaining, Blob: piece, Version: storageVersion})
	}
	for remaining := <-size; remaining > 0; {
		length := min(remaining, snapshotPiece)
		remaining -= length
		if err := send(length, remaining); err != nil {
			return err
		}
	}
	return send(sha256.Size, 0) // returns the error if there was no size
}

// writeSnapshot waits for its turn, reports the size of the database, and writes the snapshot.
func (s *Server) writeSnapshot(ctx context.Context, to io.Writer, size chan<- uint64) error {
	select {
	case s.saving <- struct{}{}:
		defer func() { <-s.saving }()
	case <-time.After(snapshotWait):
		s.Logger.Warn("refusing a snapshot, because others are still being sent", "user", callerIn(ctx).Name(""), "snapshots", maxSnapshots)
		return errSnapshotsBusy
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	view, current, err := s.viewToSave(ctx)
	if err != nil {
		return err
	}
	defer view.Release()
	// etcd revokes expired leases as the user root. A user without a password admits no one, unless a
	// certificate can name it.
	root, hasRoot := view.Access.User(etcdsnap.RootUser)
	addRoot := view.Access.Enforced() && !hasRoot && !s.CertificateLogins
	snapshot, err := etcdsnap.New(ctx, view, addRoot)
	if err != nil {
		return err
	}
	if view.Access.Enforced() && !addRoot && (!hasRoot || !root.IsRoot()) {
		s.Logger.Warn("an etcd that is restored from this snapshot expires no lease with keys until it has a user named root with the role root: add it with etcdctl user add and user grant-role")
	}
	if locksOutRoot(view.Access) {
		s.Logger.Warn("an etcd that is restored from this snapshot accepts no password of a user with the role root: set one with etcdctl user passwd, or use a client certificate")
	}
	size <- snapshot.Size()
	if current {
		return callerIn(ctx).WriteBackup(to, snapshot, view.Revision)
	}
	// It does not count as a backup: a node that is cut off must not silence the alert for missing ones.
	s.Logger.Warn("sending a snapshot without a leader: other members may have newer data",
		"user", callerIn(ctx).Name(""), "etcd_revision", etcdRevision(view.Revision))
	_, err = snapshot.WriteTo(to)
	return err
}

// viewToSave returns the state for a snapshot. It is current, as after a linearizable read, unless
// the node has no leader: restoring a cluster that has lost its quorum begins with a snapshot.
func (s *Server) viewToSave(ctx context.Context) (view *fsm.View, current bool, err error) {
	waiting, cancel := context.WithTimeout(ctx, s.Timeout+quorumWait)
	defer cancel()
	for began := time.Now(); ; {
		_, led := s.node.Leader()
		switch {
		case led:
			if view, err = s.currentView(waiting); err == nil {
				return view, true, nil
			}
		case time.Since(began) < quorumWait:
			err = node.ErrNoLeader
		case s.node.CaughtUp():
			view, err = s.authorizedView(ctx)
		default:
			view, err = s.storedView(ctx)
		}
		if !service.FoundNoLeader(err) {
			return view, false, err
		}
		select {
		case <-time.After(electionPause):
		case <-waiting.Done():
			return nil, false, outOfTime(waiting)
		}
	}
}

// currentView returns the state after a read barrier. The barrier is short, because the leader may
// be gone.
func (s *Server) currentView(ctx context.Context) (*fsm.View, error) {
	short, cancel := context.WithTimeout(ctx, quorumWait)
	defer cancel()
	if err := s.barrier(short, false); err != nil {
		return nil, cmp.Or(ctx.Err(), errors.Join(node.ErrNoLeader, err))
	}
	return s.authorizedView(ctx)
}

// authorizedView returns the node's state if the caller may save it, by rules that are at least as new.
func (s *Server) authorizedView(ctx context.Context) (*fsm.View, error) {
	view := s.node.State().View()
	err := callerIn(ctx).Check(access.NeedsBackup.Check)
	if errors.Is(s.node.CheckAccessCurrent(), node.ErrTooStale) {
		err = errRulesOutdated
	}
	if err != nil {
		view.Release()
		return nil, err
	}
	return view, nil
}

// storedView returns the state after the log of a restarted node. The node does not know when it last
// had a leader, so no permissions are recent enough.
func (s *Server) storedView(ctx context.Context) (*fsm.View, error) {
	view, err := s.node.StoredView(ctx)
	if err == nil && (view.Access.Enforced() || s.node.Access().Enforced()) {
		view.Release()
		return nil, errRulesOutdated
	}
	return view, err
}

// locksOutRoot reports whether rules require authentication, and no user with the role root has a
// password that etcd can check.
func locksOutRoot(rules *access.Rules) bool {
	for _, record := range rules.Records().Users {
		u, _ := rules.User(record.GetName())
		if u.IsRoot() && strings.HasPrefix(cmp.Or(record.GetEtcdPassword(), u.Password()), "$2") {
			return false
		}
	}
	return rules.Enforced()
}
