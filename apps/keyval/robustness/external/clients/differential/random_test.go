//go:build long

package differential

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strconv"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// random generates requests. A seed produces the same requests as long as the servers' answers are the
// same.
type random struct {
	*rand.Rand
	revision  int64 // the newest
	compacted int64 // the oldest that can be read; 0 before the first compaction
	leases    []int64
	ends      map[string][]byte // range ends of permissions, by role and key
}

// newRandom returns the generator for one part of a run.
func newRandom(seed, part uint64) *random {
	return &random{
		Rand: rand.New(rand.NewPCG(seed, part)), revision: 1,
		leases: []int64{1, 2, 3, 7, 99, 1 << 62}, ends: map[string][]byte{},
	}
}

// oneIn returns true with probability 1/n.
func (r *random) oneIn(n int) bool { return r.IntN(n) == 0 }

// oneOf returns a random one of the values.
func oneOf[T any](r *random, values []T) T { return values[r.IntN(len(values))] }

// There are few keys, so that requests overlap. Some are boundary values.
var keys = []string{"a", "b", "c", "ab", "abc", "b\x00", "\x00", "\x00a", "\xff", "\xff\xff", "d", "e/1", "e/2", "e/3"}

func (r *random) key() []byte {
	if r.oneIn(60) {
		return nil
	}
	return []byte(oneOf(r, keys))
}

// rangeEnd returns an end for a range that begins with key.
func (r *random) rangeEnd(key []byte) []byte {
	switch r.IntN(9) {
	case 0, 1, 2:
		return nil
	case 3:
		return []byte{0} // all keys from this one on
	case 4:
		return append(slices.Clone(key), 0) // this key alone
	case 5: // all keys with this prefix
		if len(key) == 0 || key[len(key)-1] == 0xff {
			return []byte{0}
		}
		end := slices.Clone(key)
		end[len(end)-1]++
		return end
	case 6:
		return []byte("z")
	}
	return []byte(oneOf(r, keys)) // may be before the key
}

// value returns a value that is usually short.
func (r *random) value() []byte {
	switch {
	case r.oneIn(12):
		return nil
	case r.oneIn(200):
		return r.longValue()
	}
	return []byte(strconv.Itoa(r.IntN(5)))
}

// longValue returns a value so long that only a few fit into a message.
func (r *random) longValue() []byte {
	return bytes.Repeat([]byte{byte('a' + r.IntN(26))}, 200_000+r.IntN(200_000))
}

// readRevision returns a revision to read at, usually the newest.
func (r *random) readRevision() int64 {
	switch r.IntN(10) {
	case 0:
		return r.revision + int64(r.IntN(3))
	case 1:
		return r.recent(30)
	case 2:
		return max(0, r.compacted-1+int64(r.IntN(3)))
	}
	return 0
}

// recent returns one of the newest n revisions.
func (r *random) recent(n int) int64 { return max(0, r.revision-int64(r.IntN(n))) }

func (r *random) lease() int64 {
	if len(r.leases) == 0 {
		return 0
	}
	return oneOf(r, r.leases)
}

func (r *random) rangeRequest() *pb.RangeRequest {
	q := &pb.RangeRequest{
		Key: r.key(), Revision: r.readRevision(),
		KeysOnly: r.oneIn(5), CountOnly: r.oneIn(6), Serializable: r.oneIn(5),
	}
	q.RangeEnd = r.rangeEnd(q.Key)
	if r.oneIn(3) {
		q.Limit = int64(r.IntN(6)) - 1
	}
	if r.oneIn(3) {
		q.SortOrder, q.SortTarget = pb.RangeRequest_SortOrder(r.IntN(3)), pb.RangeRequest_SortTarget(r.IntN(5))
		if r.oneIn(20) {
			q.SortTarget = 9 // does not exist
		}
	}
	for _, bound := range []*int64{&q.MinModRevision, &q.MaxModRevision, &q.MinCreateRevision, &q.MaxCreateRevision} {
		if r.oneIn(7) {
			*bound = r.recent(40)
		}
	}
	return q
}

// streamed usually returns a request that RangeStream supports: one without sort orders or revision
// bounds.
func (r *random) streamed() *pb.RangeRequest {
	q := r.rangeRequest()
	if !r.oneIn(4) {
		q = &pb.RangeRequest{
			Key: q.Key, RangeEnd: q.RangeEnd, Limit: q.Limit, Revision: q.Revision,
			KeysOnly: q.KeysOnly, CountOnly: q.CountOnly, Serializable: q.Serializable,
		}
	}
	return q
}

func (r *random) put() *pb.PutRequest {
	q := &pb.PutRequest{Key: r.key(), Value: r.value(), PrevKv: r.oneIn(3)}
	if r.oneIn(5) {
		q.Lease = r.lease()
	}
	if r.oneIn(7) {
		if q.IgnoreValue = true; !r.oneIn(5) {
			q.Value = nil
		}
	}
	if r.oneIn(7) {
		if q.IgnoreLease = true; !r.oneIn(5) {
			q.Lease = 0
		}
	}
	return q
}

func (r *random) deletion() *pb.DeleteRangeRequest {
	q := &pb.DeleteRangeRequest{Key: r.key(), PrevKv: r.oneIn(2)}
	if r.oneIn(2) {
		q.RangeEnd = r.rangeEnd(q.Key)
	}
	return q
}

func (r *random) compare() *pb.Compare {
	c := &pb.Compare{Key: r.key(), Result: pb.Compare_CompareResult(r.IntN(4)), Target: pb.Compare_CompareTarget(r.IntN(5))}
	if r.oneIn(4) {
		c.RangeEnd = r.rangeEnd(c.Key)
	}
	if r.oneIn(15) {
		return c // without a value to compare with
	}
	target := c.Target
	if r.oneIn(15) {
		target = pb.Compare_CompareTarget(r.IntN(5)) // the two may not match
	}
	revision := r.recent(40)
	if r.oneIn(3) {
		revision = int64(r.IntN(4)) - 1
	}
	switch target {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: int64(r.IntN(6)) - 1}
	case pb.Compare_CREATE:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: revision}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: revision}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: []byte(strconv.Itoa(r.IntN(5)))}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: oneOf(r, []int64{0, r.lease()})}
	}
	return c
}

// txn returns a transaction, nested up to three levels deep.
func (r *random) txn(level int) *pb.TxnRequest {
	t := &pb.TxnRequest{}
	for range r.IntN(3) {
		t.Compare = append(t.Compare, r.compare())
	}
	readOnly := r.oneIn(4)
	operations := func() (all []*pb.RequestOp) {
		for range r.IntN(5) {
			o := &pb.RequestOp{}
			switch n := r.IntN(12); {
			case readOnly || n < 4:
				o.Request = &pb.RequestOp_RequestRange{RequestRange: r.rangeRequest()}
			case n < 8:
				o.Request = &pb.RequestOp_RequestPut{RequestPut: r.put()}
			case n < 10:
				o.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r.deletion()}
			case level < 3:
				o.Request = &pb.RequestOp_RequestTxn{RequestTxn: r.txn(level + 1)}
			default:
				if !r.oneIn(10) { // an operation without a request is refused
					continue
				}
			}
			all = append(all, o)
		}
		return all
	}
	t.Success, t.Failure = operations(), operations()
	return t
}

// data returns a request for keys.
func (r *random) data() call {
	switch n := r.IntN(100); {
	case n < 30:
		return callOf("KV.Put", r.put())
	case n < 55:
		return callOf("KV.Range", r.rangeRequest())
	case n < 62:
		return callOf("KV.RangeStream", r.streamed())
	case n < 68:
		return callOf("KV.DeleteRange", r.deletion())
	}
	return callOf("KV.Txn", r.txn(1))
}

// leasing returns a request for leases. No lease expires while the test runs.
func (r *random) leasing() call {
	id := oneOf(r, []int64{r.lease(), r.lease(), r.lease(), 0})
	switch n := r.IntN(10); {
	case n < 4:
		return callOf("Lease.LeaseGrant", &pb.LeaseGrantRequest{ID: r.lease(), TTL: oneOf(r, []int64{1000, 5000, 9_000_000_001})})
	case n < 6:
		return callOf("Lease.LeaseRevoke", &pb.LeaseRevokeRequest{ID: id})
	case n < 7:
		return callOf("Lease.LeaseKeepAlive", &pb.LeaseKeepAliveRequest{ID: id})
	case n < 9:
		return callOf("Lease.LeaseTimeToLive", &pb.LeaseTimeToLiveRequest{ID: id, Keys: r.oneIn(2)})
	}
	return callOf("Lease.LeaseLeases", &pb.LeaseLeasesRequest{})
}

// The first names are chosen most often.
var (
	userNames = []string{"u1", "u2", "system:u3", "root", "x y", "ä", ""}
	roleNames = []string{"r1", "r2", "system:r3", "x y", "ä", ""}
)

func (r *random) name(of []string) string { return of[min(r.IntN(len(of)), r.IntN(len(of)))] }

// access returns a request for users and roles.
func (r *random) access() call {
	user, role := r.name(userNames), r.name(roleNames)
	switch r.IntN(12) {
	case 0:
		add := &pb.AuthUserAddRequest{Name: user, Options: &authpb.UserAddOptions{NoPassword: true}}
		if r.oneIn(4) { // hashing a password is slow
			add.Password, add.Options = oneOf(r, []string{"x", ""}), nil
		}
		return callOf("Auth.UserAdd", add)
	case 1:
		return callOf("Auth.UserDelete", &pb.AuthUserDeleteRequest{Name: user})
	case 2:
		return callOf("Auth.UserGet", &pb.AuthUserGetRequest{Name: user})
	case 3:
		return callOf("Auth.UserList", &pb.AuthUserListRequest{})
	case 4:
		return callOf("Auth.UserGrantRole", &pb.AuthUserGrantRoleRequest{User: user, Role: role})
	case 5:
		return callOf("Auth.UserRevokeRole", &pb.AuthUserRevokeRoleRequest{Name: user, Role: role})
	case 6:
		return callOf("Auth.RoleAdd", &pb.AuthRoleAddRequest{Name: role})
	case 7:
		return callOf("Auth.RoleDelete", &pb.AuthRoleDeleteRequest{Role: role})
	case 8:
		return callOf("Auth.RoleGet", &pb.AuthRoleGetRequest{Role: role})
	case 9:
		return callOf("Auth.RoleList", &pb.AuthRoleListRequest{})
	case 10:
		return callOf("Auth.RoleGrantPermission", r.grant(role))
	}
	p := r.grant(role).Perm
	return callOf("Auth.RoleRevokePermission", &pb.AuthRoleRevokePermissionRequest{Role: role, Key: p.Key, RangeEnd: p.RangeEnd})
}

// grant returns a permission for a role. It reuses the same range for the same key, because etcd
// confuses permissions that differ only in their ends, and stores some twice.
func (r *random) grant(role string) *pb.AuthRoleGrantPermissionRequest {
	p := &authpb.Permission{Key: r.key(), PermType: authpb.Permission_Type(r.IntN(3))}
	at := role + "/" + string(p.Key)
	if _, known := r.ends[at]; !known {
		r.ends[at] = r.rangeEnd(p.Key)
	}
	p.RangeEnd = r.ends[at]
	return &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: p}
}
