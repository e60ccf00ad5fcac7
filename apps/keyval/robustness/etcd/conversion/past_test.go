//go:build linux && long

package conversion

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// A step is something that happens to a cluster. A past has it up to a number of times.
type step struct {
	name  string
	times int
	run   func(*cluster)
}

var steps = []step{
	{"write", 8, (*cluster).write},
	{"compact", 2, (*cluster).compact},
	{"change users", 3, (*cluster).changeUsers},
	{"enable authentication", 1, (*cluster).enableAuth},
	{"add learners that never start", 3, (*cluster).addGhosts},
	{"ask for impossible members", 2, (*cluster).askForImpossible},
	{"replace a member", 2, (*cluster).replaceMember},
	{"move a member", 1, (*cluster).moveMember},
	{"kill a member", 2, (*cluster).killOne},
	{"restore", 1, func(c *cluster) { c.restore(); c.start(c.members...) }},
}

// found starts a new cluster.
func (c *cluster) found() {
	c.flags = []string{
		"--heartbeat-interval=50", "--election-timeout=500", "--strict-reconfig-check=false", "--bcrypt-cost=4",
		"--max-wals=1", "--max-request-bytes=2000000", fmt.Sprint("--snapshot-count=", pick(c.rand, 20, 100, 100_000)),
	}
	if c.release.minor >= 6 && c.rand.IntN(3) == 0 {
		c.flags = append(c.flags, "--max-learners=2")
	}
	c.t.Log(c.flags)
	c.spare = harness.Addr(c.t)
	for range 3 {
		c.members = append(c.members, c.newMember(harness.Addr(c.t)))
	}
	for _, m := range c.members {
		m.initial = bootstrapFlags(c.members)
	}
	c.start(c.members...)
}

// live gives the cluster its past, and leaves all members running.
func (c *cluster) live() {
	var past []step
	for _, s := range steps {
		past = append(past, slices.Repeat([]step{s}, c.rand.IntN(s.times+1))...)
	}
	if c.rand.IntN(4) == 0 { // it takes as long as all others
		past = append(past, step{name: "purge the log", run: (*cluster).purgeLog})
	}
	c.rand.Shuffle(len(past), func(i, j int) { past[i], past[j] = past[j], past[i] })
	c.write()
	c.play(past...)
}

// play gives each step its own source of choices, so that its retries do not affect the next.
func (c *cluster) play(steps ...step) {
	outer := c.rand
	defer func() { c.rand = outer }()
	for _, s := range steps {
		began := time.Now()
		c.rand = rand.New(rand.NewPCG(outer.Uint64(), 0))
		s.run(c)
		c.t.Logf("%s: %v", s.name, time.Since(began).Round(time.Millisecond))
	}
}

// end stops all members, in one of the ways in which a move finds them.
func (c *cluster) end() {
	if c.rand.IntN(12) == 0 {
		c.play(step{name: "restore, and do not start", run: (*cluster).restore})
		return
	}
	last := []step{{name: "write", run: (*cluster).write}}
	if c.rand.IntN(2) == 0 {
		last = append(last, step{name: "leave a member behind", run: (*cluster).leaveBehind}, steps[0], pick(c.rand, steps[:6]...))
		if c.rand.IntN(12) == 0 {
			last = append(last, step{name: "add a learner, which that member misses", run: func(c *cluster) { c.addLearner() }})
		}
	}
	c.play(append(last, pick(c.rand, steps[:6]...), step{name: "stop", run: (*cluster).stopInTurn})...)
}

func (c *cluster) leaveBehind() {
	pick(c.rand, c.members...).stop(c.rand.IntN(2) == 0)
	c.awaitServing(c.running()...)
}

// stopInTurn stops the members, mostly while clients write. Their logs then end at different entries,
// some of which are neither in the database nor committed.
func (c *cluster) stopInTurn() {
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	members := c.running()
	if c.rand.IntN(4) > 0 {
		for _, m := range members {
			r := rand.New(rand.NewPCG(c.rand.Uint64(), 0))
			clients.Go(func() {
				for as, err := login(ctx, m, "root", rootPassword); err == nil && ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
					_, _ = pb.NewKVClient(m.Conn).Txn(as, c.txn(r, 1))
				}
			})
		}
	}
	c.rand.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	for _, m := range members {
		time.Sleep(time.Duration(c.rand.IntN(200)) * time.Millisecond)
		m.stop(c.rand.IntN(3) > 0)
	}
	c.killAll()
}

func key(r *rand.Rand) []byte { return fmt.Appendf(nil, "%c/%d", 'a'+r.IntN(3), r.IntN(8)) }

// lease returns none, or one that may have ended.
func (c *cluster) lease(r *rand.Rand) int64 {
	if len(c.leases) == 0 || r.IntN(3) > 0 {
		return 0
	}
	return pick(r, c.leases...)
}

func (c *cluster) put(r *rand.Rand) *pb.PutRequest {
	if r.IntN(10) == 0 {
		return &pb.PutRequest{Key: key(r), IgnoreValue: true, Lease: c.lease(r)}
	}
	return &pb.PutRequest{Key: key(r), Value: fmt.Append(nil, r.Uint32()), Lease: c.lease(r)}
}

func deletion(r *rand.Rand) *pb.DeleteRangeRequest {
	d := &pb.DeleteRangeRequest{Key: key(r)}
	if r.IntN(4) == 0 {
		d.RangeEnd = []byte{d.Key[0] + 1}
	}
	return d
}

func (c *cluster) txn(r *rand.Rand, depth int) *pb.TxnRequest {
	ops := func() (all []*pb.RequestOp) {
		for range 1 + r.IntN(3) {
			switch n := r.IntN(8); {
			case n == 0:
				all = append(all, &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: deletion(r)}})
			case n == 1 && depth > 0:
				all = append(all, &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: c.txn(r, depth-1)}})
			default:
				all = append(all, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: c.put(r)}})
			}
		}
		return all
	}
	version := &pb.Compare{Key: key(r), Target: pb.Compare_VERSION, Result: pb.Compare_GREATER, TargetUnion: &pb.Compare_Version{Version: r.Int64N(3)}}
	return &pb.TxnRequest{Compare: []*pb.Compare{version}, Success: ops(), Failure: ops()}
}

// write changes keys and leases. The leases outlast the test.
func (c *cluster) write() {
	for range 5 + c.rand.IntN(25) {
		c.attempt(func(ctx context.Context, conn *grpc.ClientConn) (err error) {
			switch r, kv, leases := c.rand, pb.NewKVClient(conn), pb.NewLeaseClient(conn); r.IntN(12) {
			case 0, 1:
				c.leases = append(c.leases, 1+r.Int64())
				_, err = leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: c.leases[len(c.leases)-1], TTL: 3600 + r.Int64N(3600)})
			case 2:
				_, err = leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: c.lease(r)})
			case 3:
				_, err = kv.DeleteRange(ctx, deletion(r))
			case 4, 5, 6:
				_, err = kv.Txn(ctx, c.txn(r, 1))
			default:
				_, err = kv.Put(ctx, c.put(r))
			}
			return err
		})
	}
}

func (c *cluster) compact() {
	c.attempt(func(ctx context.Context, conn *grpc.ClientConn) error {
		now, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("k")})
		if err == nil {
			_, err = pb.NewKVClient(conn).Compact(ctx, &pb.CompactionRequest{Revision: max(1, now.GetHeader().GetRevision()-pick[int64](c.rand, -1, 0, 3, 20))})
		}
		return err
	})
}

var (
	users     = []string{"anna", "bob", "carol"}
	roles     = []string{"dev", "ops"}
	passwords = []string{"one", "two"}
)

// changeUsers makes changes of which etcd refuses about half. In nine of ten cases it then lets etcd
// write them to its database, since keyval refuses a member that was killed before that.
func (c *cluster) changeUsers() {
	for range 5 + c.rand.IntN(15) {
		c.attempt(func(ctx context.Context, conn *grpc.ClientConn) (err error) {
			r, auth := c.rand, pb.NewAuthClient(conn)
			user, role, password, prefix := pick(r, users...), pick(r, roles...), pick(r, passwords...), key(r)[0]
			switch r.IntN(13) {
			case 0, 1, 2:
				_, err = auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: user, Password: password, Options: new(authpb.UserAddOptions)})
			case 3, 4:
				_, err = auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: role})
			case 5, 6:
				_, err = auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: user, Role: role})
			case 7, 8:
				_, err = auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: &authpb.Permission{
					PermType: pick(r, authpb.Permission_READ, authpb.Permission_WRITE, authpb.Permission_READWRITE), Key: []byte{prefix}, RangeEnd: []byte{prefix + 1},
				}})
			case 9:
				_, err = auth.UserChangePassword(ctx, &pb.AuthUserChangePasswordRequest{Name: user, Password: password})
			case 10:
				_, err = auth.UserRevokeRole(ctx, &pb.AuthUserRevokeRoleRequest{Name: user, Role: role})
			case 11:
				_, err = auth.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: user})
			default:
				_, err = auth.RoleDelete(ctx, &pb.AuthRoleDeleteRequest{Role: role})
			}
			return err
		})
	}
	if c.rand.IntN(10) > 0 {
		c.flush()
	}
}

// flush waits for several of the intervals at which etcd writes its database.
func (c *cluster) flush() {
	c.awaitServing(c.running()...)
	time.Sleep(400 * time.Millisecond)
}

func (c *cluster) enableAuth() {
	m := c.running()[0]
	c.auth = true
	c.await(m, "authentication is enabled", func(ctx context.Context) error {
		auth := pb.NewAuthClient(m.Conn)
		// These fail if they are repeated.
		_, _ = auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "root", Password: rootPassword, Options: new(authpb.UserAddOptions)})
		_, _ = auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "root"})
		_, _ = auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
		_, err := auth.AuthEnable(ctx, &pb.AuthEnableRequest{})
		return err
	})
	c.flush()
}

// addGhosts asks for more learners than etcd allows, the last at the address of the next real member.
func (c *cluster) addGhosts() {
	for _, peer := range []string{harness.Addr(c.t), harness.Addr(c.t), c.spare} {
		c.attempt(func(ctx context.Context, conn *grpc.ClientConn) error {
			_, err := pb.NewClusterClient(conn).MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{"http://" + peer}, IsLearner: true})
			return err
		})
	}
	if c.rand.IntN(2) == 0 {
		c.remove(c.isGhost)
	}
}

func (c *cluster) isGhost(listed *pb.Member) bool {
	return !slices.ContainsFunc(c.members, func(m *member) bool { return m.is(listed) })
}

func (m *member) is(listed *pb.Member) bool {
	return slices.Contains(listed.GetPeerURLs(), m.peerURL())
}

func (c *cluster) askForImpossible() {
	c.attempt(func(ctx context.Context, conn *grpc.ClientConn) error {
		api := pb.NewClusterClient(conn)
		list, err := api.MemberList(ctx, &pb.MemberListRequest{})
		if err != nil {
			return err
		}
		one, other := list.GetMembers()[0], list.GetMembers()[1]
		_, _ = api.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: c.running()[0].urls(), IsLearner: c.rand.IntN(2) == 0})
		_, _ = api.MemberUpdate(ctx, &pb.MemberUpdateRequest{ID: one.GetID(), PeerURLs: other.GetPeerURLs()})
		if c.release.minor >= 7 { // at its next start, it applies the update that it refused
			_, _ = api.MemberUpdate(ctx, &pb.MemberUpdateRequest{ID: one.GetID(), PeerURLs: one.GetPeerURLs()})
		}
		_, _ = api.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: c.rand.Uint64()})
		return nil
	})
}

func (m *member) urls() []string { return []string{m.peerURL()} }

var errNotYet = errors.New("the members have not changed yet")

// changeMembers calls change with the current members until it has nothing left to do, and the running
// members agree.
func (c *cluster) changeMembers(what string, change func(context.Context, pb.ClusterClient, []*pb.Member) (done bool, err error)) {
	c.t.Helper()
	for _, m := range c.running() {
		c.await(m, what, func(ctx context.Context) error {
			if _, err := pb.NewKVClient(m.Conn).Range(ctx, &pb.RangeRequest{Key: []byte("k")}); err != nil { // etcd 3.4 may list stale members
				return err
			}
			api := pb.NewClusterClient(m.Conn)
			list, err := api.MemberList(ctx, &pb.MemberListRequest{})
			if err != nil {
				return err
			}
			if done, err := change(ctx, api, list.GetMembers()); !done {
				return errors.Join(errNotYet, err)
			}
			return nil
		})
	}
}

func (c *cluster) remove(which func(*pb.Member) bool) {
	c.changeMembers("a member is removed", func(ctx context.Context, api pb.ClusterClient, all []*pb.Member) (done bool, err error) {
		i := slices.IndexFunc(all, which)
		if i >= 0 {
			_, err = api.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: all[i].GetID()})
		}
		return i < 0, err
	})
}

// addLearner starts a learner at the spare address.
func (c *cluster) addLearner() *member {
	c.remove(c.isGhost)
	m := c.newMember(c.spare)
	c.spare = harness.Addr(c.t)
	c.changeMembers("a learner is added", func(ctx context.Context, api pb.ClusterClient, all []*pb.Member) (done bool, err error) {
		if done = slices.ContainsFunc(all, m.is); !done {
			_, err = api.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: m.urls(), IsLearner: true})
		}
		return done, err
	})
	m.initial = append(bootstrapFlags(append(slices.Clone(c.members), m)), "--initial-cluster-state=existing")
	c.run(m, "etcd", c.release.server, c.flagsOf(m)...)
	c.changeMembers("the learner has started", func(_ context.Context, _ pb.ClusterClient, all []*pb.Member) (bool, error) {
		return slices.ContainsFunc(all, func(listed *pb.Member) bool { return listed.GetName() == m.ID }), nil
	})
	c.members, m.learner = append(c.members, m), true
	return m
}

func (c *cluster) replaceMember() {
	old, m := pick(c.rand, c.members...), c.addLearner()
	c.changeMembers("the learner is promoted", func(ctx context.Context, _ pb.ClusterClient, all []*pb.Member) (bool, error) {
		listed := all[slices.IndexFunc(all, m.is)]
		if !listed.GetIsLearner() {
			return true, nil
		}
		// With authentication, etcd 3.4 cannot forward this request. Fleet cannot log in, so it cannot find the leader.
		for _, voter := range c.running() {
			if s, err := pb.NewMaintenanceClient(voter.Conn).Status(ctx, &pb.StatusRequest{}); err == nil && s.GetLeader() == s.GetHeader().GetMemberId() {
				_, err = pb.NewClusterClient(voter.Conn).MemberPromote(ctx, &pb.MemberPromoteRequest{ID: listed.GetID()})
				return false, err
			}
		}
		return false, errors.New("no member is the leader")
	})
	c.members, m.learner = slices.DeleteFunc(c.members, func(m *member) bool { return m == old }), false
	c.awaitServing(m)
	old.stop(true)
	c.remove(old.is)
}

// moveMember gives a member another peer URL.
func (c *cluster) moveMember() {
	m := pick(c.rand, c.members...)
	before := m.peerURL()
	m.stop(true)
	m.Raft = harness.Addr(c.t)
	c.changeMembers("a member has moved", func(ctx context.Context, api pb.ClusterClient, all []*pb.Member) (done bool, err error) {
		i := slices.IndexFunc(all, func(listed *pb.Member) bool { return slices.Contains(listed.GetPeerURLs(), before) })
		if i >= 0 {
			_, err = api.MemberUpdate(ctx, &pb.MemberUpdateRequest{ID: all[i].GetID(), PeerURLs: m.urls()})
		}
		return i < 0, err
	})
	c.start(m)
}

func (c *cluster) killOne() {
	m := pick(c.rand, c.members...)
	m.stop(true)
	c.awaitServing(c.running()...)
	c.write()
	c.start(m)
}

// restore replaces the cluster with one from a snapshot, and leaves it stopped.
func (c *cluster) restore() {
	file, from := filepath.Join(c.root, c.name("snapshot")), pick(c.rand, c.members...)
	c.flush() // a snapshot has only what is in the database
	c.await(from, "it has sent a snapshot", func(ctx context.Context) error {
		var saved []byte
		stream, err := pb.NewMaintenanceClient(from.Conn).Snapshot(ctx, &pb.SnapshotRequest{})
		for err == nil {
			var r *pb.SnapshotResponse
			r, err = stream.Recv()
			saved = append(saved, r.GetBlob()...)
		}
		if !errors.Is(err, io.EOF) {
			return err
		}
		return os.WriteFile(file, saved, 0o600)
	})
	c.killAll()
	args := []string{"snapshot", "restore", file, "--initial-cluster-token", c.name("token")}
	if c.release.minor >= 5 && c.rand.IntN(2) == 0 {
		args = append(args, "--bump-revision=1000", "--mark-compacted")
	}
	for i, m := range c.members {
		if c.must(os.RemoveAll(m.Dir)); c.rand.IntN(2) == 0 {
			c.members[i] = c.newMember(harness.Addr(c.t))
		}
	}
	for _, m := range c.members {
		m.initial = bootstrapFlags(c.members)
		own := []string{"--name", m.ID, "--data-dir", m.Dir, "--initial-advertise-peer-urls", m.peerURL()}
		if out, err := exec.CommandContext(c.t.Context(), c.release.restorer, slices.Concat(args, own, m.initial)...).CombinedOutput(); err != nil {
			c.t.Fatalf("restore: %v\n%s", err, out)
		}
	}
}

// purgeLog makes each member delete the first file of its log, as every cluster in use has. etcd begins
// a file every 64 MB, and deletes those before its last snapshot when it starts.
func (c *cluster) purgeLog() {
	files := func(m *member) []string {
		all, err := filepath.Glob(filepath.Join(m.Dir, "member", "wal", "*.wal"))
		c.must(err)
		return all
	}
	c.flags = append(c.flags, "--snapshot-count=20")
	failing := &pb.PutRequest{Key: []byte("large"), Value: make([]byte, 1_900_000), Lease: -1} // it fills only the log
	for _, m := range c.members {
		for len(files(m)) == 1 {
			c.await(m, "its log has grown", func(ctx context.Context) error {
				if _, err := pb.NewKVClient(m.Conn).Put(ctx, failing); !errors.Is(rpctypes.Error(err), rpctypes.ErrLeaseNotFound) {
					return err
				}
				return nil
			})
		}
	}
	unpurged := func(m *member) bool { return filepath.Base(files(m)[0]) < "0000000000000001" }
	for restarts := 0; slices.ContainsFunc(c.members, unpurged); restarts++ {
		if restarts == 20 {
			c.t.Fatal("etcd does not purge its log")
		}
		c.write()
		c.write()
		c.write()
		c.killAll()
		c.start(c.members...)
	}
}
