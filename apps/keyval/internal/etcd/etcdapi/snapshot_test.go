package etcdapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdsource"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/tick"
)

// saveSnapshot does what etcdctl snapshot save does, and opens the file.
func saveSnapshot(ctx context.Context, t *testing.T, conn *grpc.ClientConn) (etcdsource.Source, error) {
	t.Helper()
	stream, err := pb.NewMaintenanceClient(conn).Snapshot(ctx, &pb.SnapshotRequest{})
	var file []byte
	var total uint64
	for err == nil {
		var r *pb.SnapshotResponse
		if r, err = stream.Recv(); err == nil {
			file = append(file, r.Blob...)
			if total == 0 {
				total = uint64(len(file)) + r.RemainingBytes
			}
			if want := total - min(total, uint64(len(file))); r.RemainingBytes != want {
				t.Errorf("got %d remaining bytes, want %d", r.RemainingBytes, want)
			}
		}
	}
	if !errors.Is(err, io.EOF) {
		return nil, err
	}
	name := filepath.Join(t.TempDir(), "snapshot.db")
	if err := os.WriteFile(name, file, 0o600); err != nil {
		t.Fatal(err)
	}
	source := must[etcdsource.Source](t)(etcdsource.Open(name, func(uint64) {}))
	t.Cleanup(func() { _ = source.Close() })
	return source, nil
}

// wantSnapshot checks that a node sends a snapshot with a number of keys.
func wantSnapshot(ctx context.Context, t *testing.T, conn *grpc.ClientConn, keys uint64) {
	t.Helper()
	source := must[etcdsource.Source](t)(saveSnapshot(ctx, t, conn))
	if got := must[etcdsource.Contents](t)(source.Newest(ctx, "")); got.Keys() != keys || got.Revision() != keys {
		t.Errorf("the snapshot has %d keys at revision %d, want %d of each", got.Keys(), got.Revision(), keys)
	}
}

// fill writes keys, each at a revision of its own.
func (n *virtualNode) fill(t *testing.T, keys, size int) {
	t.Helper()
	for i := range keys {
		must[any](t)(n.Put(t.Context(), &pb.PutRequest{Key: fmt.Append(nil, i), Value: make([]byte, size)}))
	}
}

// restart stops all nodes, and starts the given ones again.
func (w *virtualCluster) restart(nodes ...*virtualNode) (started []*virtualNode) {
	for _, n := range w.nodes {
		w.isolate(n)
	}
	for _, n := range w.nodes {
		n.stop()
	}
	w.nodes = nil
	for _, n := range nodes {
		n.config.Bootstrap = false
		started = append(started, w.open(n.config))
	}
	return started
}

// A follower's snapshot has all acknowledged writes, and counts as a backup.
func TestSnapshotIsCurrent(t *testing.T) {
	var backups []uint64
	done := make(chan struct{})
	nodes := startNodes(t, 2, func(_ *node.Node, o *testOptions) {
		o.OnBackup = func(_ string, revision uint64) { backups = append(backups, revision); close(done) }
	})
	for i := range 3 {
		must[any](t)(nodes[0].Put(t.Context(), &pb.PutRequest{Key: fmt.Append(nil, i), Value: make([]byte, 50_000)}))
	}
	wantSnapshot(t.Context(), t, nodes[1].conn, 3)
	if <-done; !slices.Equal(backups, []uint64{3}) {
		t.Errorf("got backups at the revisions %v, want one at 3", backups)
	}
}

func TestSnapshotWithoutQuorum(t *testing.T) {
	virtual(t, 2, func(t *testing.T, w *virtualCluster) {
		n := w.leader()
		n.fill(t, 5, 10)
		w.follower().stop()
		wantSnapshot(t.Context(), t, n.conn, 5)

		n = w.restart(n)[0]
		wantSnapshot(t.Context(), t, n.conn, 5)
		if n.Revision() != 0 {
			t.Errorf("the live state is at revision %d, although nothing is known to be committed", n.Revision())
		}
	})
}

// Without a leader, permissions count for 30 seconds, and not at all after a restart.
func TestSnapshotNeedsRecentPermissions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &virtualCluster{t: t, secured: true}
		w.start("n0", true)
		w.start("n1", false)
		n := w.leader()
		n.fill(t, 2, 10)
		auth := pb.NewAuthClient(n.conn)
		login := map[string]context.Context{"root": nil, "anna": nil}
		for name := range login {
			must[any](t)(auth.UserAdd(t.Context(), &pb.AuthUserAddRequest{Name: name, HashedPassword: hashed(t, "pw")}))
		}
		must[any](t)(auth.UserGrantRole(t.Context(), &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))
		must[any](t)(auth.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
		for name := range login {
			token := must[*pb.AuthenticateResponse](t)(auth.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: name, Password: "pw"})).Token
			login[name] = metadata.AppendToOutgoingContext(t.Context(), rpctypes.TokenFieldNameGRPC, token) //nolint:fatcontext // they are not nested
		}
		refused := func(ctx context.Context, what string, want error) {
			t.Helper()
			_, err := saveSnapshot(ctx, t, n.conn)
			wantError(t, what, err, want)
		}
		refused(t.Context(), "an anonymous client", rpctypes.ErrGRPCUserEmpty)
		refused(login["anna"], "a user without the right", rpctypes.ErrGRPCPermissionDenied)

		w.follower().stop()
		wantSnapshot(login["root"], t, n.conn, 2)
		time.Sleep(30 * time.Second)
		refused(login["root"], "after 30 seconds", errRulesOutdated)

		n = w.restart(n)[0] // only its log says that authentication is enabled
		refused(t.Context(), "an anonymous client after a restart", errRulesOutdated)
		refused(login["root"], "root after a restart", errRulesOutdated)
	})
}

// etcd revokes expired leases as the user root, which keyval does not need.
func TestSnapshotHasRootUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &virtualCluster{t: t, secured: true}
		w.start("n0", true)
		n := w.leader()
		for _, c := range []*commandpb.Command{
			command.AddUser(&commandpb.User{Name: "zoe", Roles: []string{"root"}, Password: string(must[[]byte](t)(bcrypt.GenerateFromPassword([]byte("pw"), bcrypt.MinCost)))}),
			command.Enforce(true),
		} {
			if r := must[fsm.Result](t)(n.Propose(t.Context(), c)); r.Err != nil {
				t.Fatal(r.Err)
			}
		}
		token := must[*pb.AuthenticateResponse](t)(pb.NewAuthClient(n.conn).Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "zoe", Password: "pw"})).Token
		source := must[etcdsource.Source](t)(saveSnapshot(metadata.AppendToOutgoingContext(t.Context(), rpctypes.TokenFieldNameGRPC, token), t, n.conn))
		users := must[etcdsource.Access](t)(source.Access(t.Context())).Users
		if got, want := fmt.Sprint(len(users), users[0]), "2 {root [root]  true}"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

// A client that stops reading, or leaves, delays neither writes nor the next snapshot for long.
func TestStalledSnapshot(t *testing.T) {
	virtual(t, 1, func(t *testing.T, w *virtualCluster) {
		n := w.leader()
		n.fill(t, 4, 200_000)
		conn := must[*grpc.ClientConn](t)(grpc.NewClient("passthrough:n0:80", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(w.dial), grpc.WithStaticStreamWindowSize(64<<10)))
		defer conn.Close() //nolint:errcheck // its call has ended
		begin := func(ctx context.Context) pb.Maintenance_SnapshotClient {
			stream := must[pb.Maintenance_SnapshotClient](t)(pb.NewMaintenanceClient(conn).Snapshot(ctx, &pb.SnapshotRequest{}))
			must[any](t)(stream.Recv())
			return stream
		}
		ctx, leave := context.WithCancel(t.Context())
		begin(ctx)
		leave()

		began := time.Now()
		stalled := begin(t.Context())
		must[any](t)(n.Put(t.Context(), &pb.PutRequest{Key: []byte("meanwhile")}))
		wantSnapshot(t.Context(), t, n.conn, 5)
		if took := time.Since(began); took > time.Second {
			t.Errorf("a write and another snapshot ended after %v", took)
		}
		for range maxSnapshots - 1 {
			begin(t.Context())
		}
		wantSnapshot(t.Context(), t, n.conn, 5)
		if took := time.Since(began); took < snapshotStall || took > snapshotStall+time.Second {
			t.Errorf("the next snapshot took %v, want it to wait for the stalled one", took)
		}
		var err error
		for err == nil {
			_, err = stalled.Recv()
		}
		wantError(t, "the stalled snapshot", err, errSnapshotStalled)

		time.Sleep(snapshotStall)
		var slow sync.WaitGroup
		defer slow.Wait()
		ctx, leave = context.WithCancel(t.Context())
		defer leave()
		for range maxSnapshots {
			stream := begin(ctx)
			slow.Go(func() {
				for tick.Wait(ctx, snapshotStall/6) {
					_, _ = stream.Recv()
				}
			})
		}
		_, err = saveSnapshot(t.Context(), t, n.conn)
		wantError(t, "a snapshot beside slow ones", err, errSnapshotsBusy)
	})
}

func TestPasswordsGetHashForEtcd(t *testing.T) {
	n, ctx := startNodes(t, 1, withPasswords)[0], t.Context()
	etcdAccepts := func(password string) bool {
		t.Helper()
		source := must[etcdsource.Source](t)(saveSnapshot(ctx, t, n.conn))
		hash := must[etcdsource.Access](t)(source.Access(ctx)).Users[0].Hash
		return bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) == nil
	}
	const decomposed, composed = "e\u0301", "\u00e9" // etcd tells them apart
	must[any](t)(n.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "anna", Password: decomposed}))
	if !etcdAccepts(decomposed) {
		t.Error("etcd rejects the password of a new user")
	}
	must[any](t)(n.UserChangePassword(ctx, &pb.AuthUserChangePasswordRequest{Name: "anna", Password: composed}))
	if !etcdAccepts(composed) {
		t.Error("etcd rejects a changed password")
	}
	must[any](t)(n.UserChangePassword(ctx, &pb.AuthUserChangePasswordRequest{Name: "anna", Password: fmt.Sprintf("%073d", 0)}))
	if etcdAccepts(composed) {
		t.Error("etcd accepts the password from before one that is too long for bcrypt")
	}
}

// After a restart, no call answers from an older state than the node had before.
func TestRevisionDoesNotGoBackAfterRestart(t *testing.T) {
	for _, quorum := range []bool{true, false} {
		virtual(t, 2, func(t *testing.T, w *virtualCluster) {
			ctx, again := t.Context(), []*virtualNode{w.leader()}
			if quorum {
				again = append(again, w.follower())
			}
			again[0].fill(t, 5, 100)
			before := must[*pb.StatusResponse](t)(pb.NewMaintenanceClient(again[0].conn).Status(ctx, &pb.StatusRequest{}))

			m := pb.NewMaintenanceClient(w.restart(again...)[0].conn)
			hashed := make(chan error, 1)
			go func() {
				r, err := m.HashKV(ctx, &pb.HashKVRequest{})
				if err == nil && r.HashRevision != 6 {
					t.Errorf("quorum %v: HashKV is of revision %d, want 6", quorum, r.HashRevision)
				}
				hashed <- err
			}()
			s := must[*pb.StatusResponse](t)(m.Status(ctx, &pb.StatusRequest{}))
			if s.Header.Revision != 6 || s.DbSize != before.DbSize || s.RaftIndex < before.RaftIndex || s.RaftAppliedIndex < before.RaftAppliedIndex {
				t.Errorf("quorum %v: got %v, want the numbers of %v", quorum, s, before)
			}
			if err := <-hashed; (err == nil) != quorum {
				t.Errorf("quorum %v: HashKV gave %v", quorum, err)
			}
		})
	}
}
