//go:build long

package program_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// realEtcd returns a running cluster of etcd that rarely commits its database, so that a kill leaves
// most writes only in the log.
func realEtcd(t *testing.T, size int) *cluster {
	t.Helper()
	program := harness.NeedEtcd(t)
	c := etcdCluster(t, "bolt", "http", fastEtcd, "--backend-batch-interval=1h", "--bcrypt-cost=4")
	for range size {
		c.node().program = program
	}
	c.begin(c.nodes...)
	for _, n := range c.nodes {
		etcdContents(t.Context(), n)
	}
	return c
}

func dialEtcd(n *node) *grpc.ClientConn {
	n.c.t.Helper()
	conn, err := grpc.NewClient(n.HTTP, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		n.c.t.Fatal(err)
	}
	n.c.t.Cleanup(func() { _ = conn.Close() }) // its calls have ended
	return conn
}

// etcdContents returns the revision, the keys with all their fields, and the number of leases.
func etcdContents(ctx context.Context, n *node) (text string) {
	n.c.t.Helper()
	conn := dialEtcd(n)
	await(n.c.t, "the keys of "+n.ID, func() error {
		if !n.Running() {
			return harness.Final(n.Ended())
		}
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		conn.ResetConnectBackoff()
		r, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
		if err != nil {
			return err
		}
		leases, err := pb.NewLeaseClient(conn).LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
		text = fmt.Sprintln("revision", r.GetHeader().GetRevision(), "leases", len(leases.GetLeases()))
		for _, kv := range r.GetKvs() {
			text += fmt.Sprintf("%s=%s %d %d %d %d\n", kv.GetKey(), kv.GetValue(), kv.GetCreateRevision(), kv.GetModRevision(), kv.GetVersion(), kv.GetLease())
		}
		return err
	})
	return text
}

// writeAtRandom sends requests of all kinds, many of which fail after they have entered the log.
func writeAtRandom(ctx context.Context, n *node, requests int) {
	conn := dialEtcd(n)
	kv, leases := pb.NewKVClient(conn), pb.NewLeaseClient(conn)
	key := func() []byte { return []byte{'a' + byte(rand.IntN(12))} }
	end := func() []byte { return [][]byte{nil, nil, nil, nil, nil, nil, key(), {0}}[rand.IntN(8)] }
	// etcd 3.7 crashes if a transaction deletes all keys from one on, and then puts one of them with
	// IgnoreValue or IgnoreLease. So each transaction may do only one or the other.
	mayIgnore := true
	put := func() *pb.PutRequest {
		p := &pb.PutRequest{Key: key(), IgnoreValue: mayIgnore && rand.IntN(8) == 0, IgnoreLease: mayIgnore && rand.IntN(8) == 0}
		if !p.IgnoreValue {
			p.Value = key()
		}
		if !p.IgnoreLease && rand.IntN(2) == 0 {
			p.Lease = rand.Int64N(4)
		}
		return p
	}
	var txn func() *pb.TxnRequest
	ops := func() (all []*pb.RequestOp) {
		for range rand.IntN(3) {
			op := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put()}}
			switch rand.IntN(8) {
			case 0:
				d := &pb.DeleteRangeRequest{Key: key(), RangeEnd: end()}
				if mayIgnore && string(d.GetRangeEnd()) == "\x00" {
					d.RangeEnd = nil
				}
				op.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: d}
			case 1:
				op.Request = &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key(), Revision: rand.Int64N(int64(requests))}}
			case 2:
				op.Request = &pb.RequestOp_RequestTxn{RequestTxn: txn()}
			}
			all = append(all, op)
		}
		return all
	}
	txn = func() *pb.TxnRequest {
		c := []*pb.Compare{
			{Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: key()}},
			{Target: pb.Compare_VERSION, TargetUnion: &pb.Compare_Version{Version: rand.Int64N(3)}},
			{Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: rand.Int64N(50)}},
			{Target: pb.Compare_CREATE, TargetUnion: &pb.Compare_CreateRevision{CreateRevision: rand.Int64N(50)}},
			{Target: pb.Compare_LEASE, TargetUnion: &pb.Compare_Lease{Lease: rand.Int64N(3)}},
		}[rand.IntN(5)]
		c.Key, c.RangeEnd, c.Result = key(), end(), pb.Compare_CompareResult(rand.Int32N(4))
		return &pb.TxnRequest{Compare: []*pb.Compare{c}, Success: ops(), Failure: ops()}
	}
	for range requests {
		n := rand.IntN(20)
		mayIgnore = n < 12
		switch {
		case n < 7:
			_, _ = kv.Put(ctx, put())
		case n < 16:
			_, _ = kv.Txn(ctx, txn())
		case n < 17:
			_, _ = kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key(), RangeEnd: end()})
		case n < 19:
			_, _ = leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 1 + rand.Int64N(3), TTL: 3600})
		default:
			_, _ = leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: 1 + rand.Int64N(3)})
		}
	}
}

func etcdDatabase(n *node) string { return filepath.Join(n.Dir, "member", "snap", "db") }

// killWithOldDatabase runs write, kills etcd, and puts back the database from before, as if etcd had
// not committed it since. No request may be under way.
func killWithOldDatabase(n *node, write func()) {
	n.c.t.Helper()
	n.term()
	old, err := os.ReadFile(etcdDatabase(n))
	n.c.begin(n)
	write()
	kill9(n)
	if err := errors.Join(err, os.WriteFile(etcdDatabase(n), old, 0o600)); err != nil {
		n.c.t.Fatal(err)
	}
}

func replaceEtcd(nodes ...*node) {
	for _, n := range nodes {
		n.program = ""
		n.c.begin(n)
	}
}

func wantContents(ctx context.Context, want string, nodes ...*node) {
	for _, n := range nodes {
		n.c.t.Helper()
		if got := etcdContents(ctx, n); got != want {
			n.c.t.Errorf("%s has\n%swant\n%s", n.ID, got, want)
		}
	}
}

func TestStartsOnKilledEtcd(t *testing.T) {
	t.Parallel()
	c := realEtcd(t, 1)
	n, ctx := c.nodes[0], t.Context()
	etcd, want := n.program, ""
	writeAtRandom(ctx, n, 30)
	killWithOldDatabase(n, func() {
		etcdContents(ctx, n)
		writeAtRandom(ctx, n, 300)
		want = etcdContents(ctx, n)
	})
	for range 5 {
		replaceEtcd(n)
		time.Sleep(rand.N(150 * time.Millisecond)) // kill at a random point
		kill9(n)
	}
	replaceEtcd(n)
	wantContents(ctx, want, n)
	n.awaitReady()
	await(t, "etcd's files in the status", func() error {
		if n.mustStatus().Usage.EtcdBytes == 0 {
			return errors.New("there are none")
		}
		return nil
	})
	n.term()
	if r := run(t, "log", "verify", n.Dir); r.code != 0 {
		t.Errorf("keyval log verify: %+v", r)
	}

	n.program = etcd
	c.begin(n)
	if code := n.Code(t); code == 0 {
		t.Error("etcd accepts keyval's directory")
	}
	replaceEtcd(n)
	wantContents(ctx, want, n)
}

// etcdLogin returns a context with a user's token, whose password is its name.
func etcdLogin(n *node, user string) context.Context {
	n.c.t.Helper()
	conn, token := dialEtcd(n), ""
	await(n.c.t, "a login", func() error {
		if !n.Running() {
			return harness.Final(n.Ended())
		}
		conn.ResetConnectBackoff()
		r, err := pb.NewAuthClient(conn).Authenticate(n.c.t.Context(), &pb.AuthenticateRequest{Name: user, Password: user})
		token = r.GetToken()
		return err
	})
	return metadata.AppendToOutgoingContext(n.c.t.Context(), "token", token)
}

// etcd checks permissions when it applies an entry, so its log holds writes that were denied.
func TestStartsOnEtcdWithAuthentication(t *testing.T) {
	t.Parallel()
	n, ctx := realEtcd(t, 1).nodes[0], t.Context()
	auth := pb.NewAuthClient(dialEtcd(n))
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"root", "app"} {
		must(auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: name}))
		must(auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: name, Password: name}))
		must(auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: name}))
	}
	must(auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{
		Name: "app", Perm: &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("a"), RangeEnd: []byte("c")},
	}))
	must(auth.AuthEnable(ctx, &pb.AuthEnableRequest{}))
	putAll := func() (allowed string) {
		kv, app := pb.NewKVClient(dialEtcd(n)), etcdLogin(n, "app")
		for key, as := range map[string]context.Context{"b": app, "c": app, "a": ctx} {
			if _, err := kv.Put(as, &pb.PutRequest{Key: []byte(key)}); err == nil {
				allowed += key
			}
		}
		return allowed
	}
	var want string
	killWithOldDatabase(n, func() {
		putAll()
		want = etcdContents(etcdLogin(n, "root"), n)
	})
	replaceEtcd(n)
	wantContents(etcdLogin(n, "root"), want, n)
	if got := putAll(); got != "b" {
		t.Errorf("the writes to %q were allowed, want only b", got)
	}
	login, _ := metadata.FromOutgoingContext(etcdLogin(n, "root"))
	n.c.http.Transport = withToken{n.c.http.Transport, login.Get("token")[0]}
	n.awaitAnswer(http.MethodGet, "/settings", "", http.StatusOK, `"hide_compacted":1`)
}

func fileSizes(t *testing.T, dir string) (list string) {
	t.Helper()
	err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			list += fmt.Sprintln(path, info.Size(), info.ModTime())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

func etcdMemberIDs(ctx context.Context, n *node) (ids []uint64) {
	n.c.t.Helper()
	list, err := pb.NewClusterClient(dialEtcd(n)).MemberList(ctx, &pb.MemberListRequest{})
	if err != nil {
		n.c.t.Fatal(err)
	}
	for _, m := range list.GetMembers() {
		ids = append(ids, m.GetID())
	}
	return ids
}

func TestStartsOnEtcdCluster(t *testing.T) {
	t.Parallel()
	c, ctx := realEtcd(t, 3), t.Context()
	writeAtRandom(ctx, c.nodes[0], 30)

	// The first member, which would found a new cluster, misses the last writes.
	first, rest := c.nodes[0], c.nodes[1:]
	kill9(first)
	before := fileSizes(t, first.Dir)
	replaceEtcd(first)
	if code := first.Code(t); code != 1 || !strings.Contains(first.Tail(), "etcd still runs") || fileSizes(t, first.Dir) != before {
		t.Fatalf("beside etcd, keyval exited with %d, and left\n%sof\n%s", code, fileSizes(t, first.Dir), before)
	}
	first.flags = []string{"--force-new-cluster"}
	c.begin(first)
	if code := first.Code(t); code != 1 || fileSizes(t, first.Dir) != before {
		t.Fatalf("beside etcd, and with --force-new-cluster, keyval exited with %d", code)
	}
	etcdContents(ctx, rest[0])
	writeAtRandom(ctx, rest[0], 30)
	want, ids := etcdContents(ctx, rest[0]), etcdMemberIDs(ctx, rest[0])
	kill9(rest...)

	// As with kubeadm, the flags name only the member itself.
	for _, n := range c.nodes {
		n.flags = []string{"--initial-cluster=" + n.ID + "=http://" + n.Raft}
	}
	replaceEtcd(c.nodes...)
	for range 6 {
		time.Sleep(rand.N(400 * time.Millisecond)) // kill at a random point
		n := c.nodes[rand.IntN(3)]
		kill9(n)
		c.begin(n)
	}
	c.oneCluster()
	wantContents(ctx, want, c.nodes...)
	if got := etcdMemberIDs(ctx, first); !slices.Equal(got, ids) {
		t.Errorf("the members' ids are %x, and were %x", got, ids)
	}

	// --force-new-cluster takes effect once.
	kill9(c.nodes...)
	first.flags = append(first.flags, "--force-new-cluster")
	first.start()
	forced := etcdContents(ctx, first)
	if _, keys, _ := strings.Cut(want, "\n"); !strings.HasSuffix(forced, keys) {
		t.Errorf("the new cluster has\n%swant\n%s", forced, keys)
	}
	second := rest[0]
	second.wipe()
	second.flags = []string{"--initial-cluster-state=existing"}
	second.start()
	first.term()
	c.begin(first)
	c.members(first, second)
	wantContents(ctx, forced, first, second)
}
