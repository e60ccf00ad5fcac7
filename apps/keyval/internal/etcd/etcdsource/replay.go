package etcdsource

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
)

// A replay applies the requests that etcd's database lacks, with the results that they had in etcd. A
// request is in the log even if it failed.
type replay struct {
	*saved
	added   []location // keys that the database lacks, ascending
	changed bool       // the current request has changed a key
	alarms  map[alarm]bool

	users        Access
	rules        *access.Rules // nil without authentication
	authRevision uint64
}

// errUncertain is the error for a request whose result depends on etcd's release.
var errUncertain = errors.New("only etcd knows whether it succeeded")

// replay applies requests to s. It returns the revision after those up to the index commit.
func (s *saved) replay(ctx context.Context, requests []entry, commit uint64) (committed int64, err error) {
	r := &replay{saved: s, authRevision: s.number(bucketAuth, keyAuthRevision)}
	if r.alarms, err = s.alarms(); err != nil {
		return 0, err
	}
	if slices.ContainsFunc(requests, func(e entry) bool { return len(e.data) > 0 }) {
		if err := r.prepare(ctx); err != nil {
			return 0, err
		}
	}
	committed = s.revision
	for _, e := range requests {
		if err := cmp.Or(ctx.Err(), r.apply(e.data)); err != nil {
			return 0, fmt.Errorf("entry %d of the log is not in the database yet, and %w", e.index, err)
		}
		if r.changed {
			s.revision, r.changed = s.revision+1, false
		}
		if e.index <= commit {
			committed = s.revision
		}
	}
	if r.hasAlarm(pb.AlarmType_CORRUPT) {
		return 0, errCorrupt
	}
	s.keys = slices.DeleteFunc(append(s.keys, r.added...), func(l location) bool { return l.deleted })
	slices.SortFunc(s.keys, byKey)
	return committed, nil
}

// prepare reads the keys' leases and the permissions.
func (r *replay) prepare(ctx context.Context) (err error) {
	for i := range r.keys {
		r.keys[i].lease = r.keys[i].row.fields().GetLease()
	}
	if r.users, err = r.Access(ctx); err == nil && r.users.Enforced {
		r.rules, _, err = r.users.Rules(0)
	}
	return err
}

func (r *replay) apply(data []byte) error {
	const fieldV2 = 2 // etcd 3.5 announces versions through its v2 API
	if m, err := parseMessage(data); len(data) == 0 || err == nil && m.bytes[fieldV2] != nil {
		return nil
	}
	var q pb.InternalRaftRequest
	if err := proto.Unmarshal(data, &q); err != nil {
		return fmt.Errorf("it cannot be decoded: %w", err)
	}
	switch {
	case q.Put != nil:
		return r.write(q.Header, only(&pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: q.Put}}))
	case q.DeleteRange != nil:
		return r.write(q.Header, only(&pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: q.DeleteRange}}))
	case q.Txn != nil:
		return r.write(q.Header, q.Txn)
	case q.LeaseRevoke != nil:
		return r.revoke(q.Header, q.LeaseRevoke.GetID())
	case r.hasAlarm(pb.AlarmType_CORRUPT) && (q.LeaseGrant != nil || q.Compaction != nil):
	case q.LeaseGrant != nil:
		r.grant(q.LeaseGrant)
	case q.Compaction != nil:
		if to := q.Compaction.GetRevision(); to <= r.revision {
			r.compacted = max(r.compacted, to)
		}
	case q.Alarm != nil:
		if action := q.Alarm.GetAction(); action != pb.AlarmRequest_GET {
			r.alarms[alarm{q.Alarm.GetMemberID(), q.Alarm.GetAlarm()}] = action == pb.AlarmRequest_ACTIVATE
		}
	case !isHarmless(&q) && !r.users.ignores(&q):
		return errors.New("it changes users or roles, or is of an unknown kind")
	}
	return nil
}

func only(op *pb.RequestOp) *pb.TxnRequest { return &pb.TxnRequest{Success: []*pb.RequestOp{op}} }

// isHarmless reports whether a request changes nothing that keyval takes over.
func isHarmless(q *pb.InternalRaftRequest) bool {
	m := q.ProtoReflect()
	return slices.ContainsFunc([]protoreflect.Name{
		"range", "lease_checkpoint", "authenticate", "auth_status", "auth_user_get", "auth_user_list", "auth_role_get", "auth_role_list",
		"cluster_version_set", "downgrade_info_set",
	}, func(name protoreflect.Name) bool { return m.Has(m.Descriptor().Fields().ByName(name)) })
}

// ignores reports whether a request is a change of users or roles that has no effect on a, in every
// release of etcd. Such a request can stay outside the database for long, since it writes nothing.
func (a Access) ignores(q *pb.InternalRaftRequest) bool {
	user := func(name string) (u User, found bool) {
		i := slices.IndexFunc(a.Users, func(u User) bool { return u.Name == name })
		if i < 0 {
			return User{}, false
		}
		return a.Users[i], true
	}
	hasUser := func(name string) bool { _, found := user(name); return found }
	holds := func(name, role string) bool { u, _ := user(name); return slices.Contains(u.Roles, role) }
	listed := func(role string) bool {
		return slices.ContainsFunc(a.Roles, func(r api.Role) bool { return r.Name == role })
	}
	lacksRole := func(role string) bool { return role != roleRoot && !listed(role) } // a does not say whether root exists
	switch {
	case q.AuthEnable != nil:
		return a.Enforced || !holds("root", roleRoot)
	case q.AuthDisable != nil:
		return !a.Enforced
	case q.AuthUserAdd != nil:
		return hasUser(q.AuthUserAdd.GetName())
	case q.AuthUserDelete != nil:
		return !hasUser(q.AuthUserDelete.GetName()) || a.Enforced && q.AuthUserDelete.GetName() == "root"
	case q.AuthUserChangePassword != nil:
		return !hasUser(q.AuthUserChangePassword.GetName())
	case q.AuthUserGrantRole != nil:
		g := q.AuthUserGrantRole
		return !hasUser(g.GetUser()) || lacksRole(g.GetRole()) || holds(g.GetUser(), g.GetRole())
	case q.AuthUserRevokeRole != nil:
		return !holds(q.AuthUserRevokeRole.GetName(), q.AuthUserRevokeRole.GetRole())
	case q.AuthRoleAdd != nil:
		return listed(q.AuthRoleAdd.GetName()) || q.AuthRoleAdd.GetName() == roleRoot // keyval always has root
	case q.AuthRoleDelete != nil:
		return lacksRole(q.AuthRoleDelete.GetRole())
	case q.AuthRoleGrantPermission != nil:
		return !listed(q.AuthRoleGrantPermission.GetName()) // root has all permissions anyway
	case q.AuthRoleRevokePermission != nil:
		return !listed(q.AuthRoleRevokePermission.GetRole())
	}
	return false
}

func (r *replay) hasAlarm(kind pb.AlarmType) bool {
	for a, active := range r.alarms {
		if active && a.kind == kind {
			return true
		}
	}
	return false
}

// inRange yields the live keys in one of etcd's ranges, in no particular order.
func (r *replay) inRange(from, to []byte) iter.Seq[*location] {
	limit := string(to)
	if len(to) == 0 {
		limit = string(from) + "\x00"
	}
	return func(yield func(*location) bool) {
		for _, list := range [][]location{r.keys, r.added} {
			i, _ := slices.BinarySearchFunc(list, location{key: string(from)}, byKey)
			for ; i < len(list) && (list[i].key < limit || bytes.Equal(to, end)); i++ {
				if !list[i].deleted && !yield(&list[i]) {
					return
				}
			}
		}
	}
}

// attached returns the keys of a lease.
func (r *replay) attached(lease int64) (keys []*location) {
	if _, found := r.leases[lease]; !found {
		return nil
	}
	for _, list := range [][]location{r.keys, r.added} {
		for i := range list {
			if list[i].lease == lease && !list[i].deleted {
				keys = append(keys, &list[i])
			}
		}
	}
	return keys
}

// find returns a key's newest version, or nil.
func (r *replay) find(key []byte) row {
	for l := range r.inRange(key, nil) {
		return l.row
	}
	return nil
}

// delete deletes keys, in the order in which etcd reports that.
func (r *replay) delete(keys []*location) {
	slices.SortFunc(keys, func(a, b *location) int { return byKey(*a, *b) })
	for _, l := range keys {
		tombstone := protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), l.key)
		r.history.add(event{r.revision + 1, l.row, tombstone})
		l.deleted, r.changed = true, true
	}
}

// write applies a transaction. Comparisons and checks see the keys as they were before it, even in a
// nested one.
func (r *replay) write(by *pb.RequestHeader, t *pb.TxnRequest) error {
	ops, writes := r.choose(t), false
	for _, op := range ops {
		if ok, err := r.isValid(op); !ok {
			return err
		}
		writes = writes || op.GetRequestRange() == nil
	}
	switch {
	case !writes || !r.admits(by, t, false):
		return nil
	case !r.admits(by, t, true):
		return errUncertain
	}
	for _, op := range ops {
		if p := op.GetRequestPut(); p != nil {
			if err := r.put(p); err != nil {
				return err
			}
		}
		if d := op.GetRequestDeleteRange(); d != nil {
			r.delete(slices.Collect(r.inRange(d.GetKey(), d.GetRangeEnd())))
		}
	}
	return nil
}

// choose returns the operations that a transaction's comparisons select.
func (r *replay) choose(t *pb.TxnRequest) (ops []*pb.RequestOp) {
	branch := t.GetSuccess()
	if slices.ContainsFunc(t.GetCompare(), func(c *pb.Compare) bool { return !r.holds(c) }) {
		branch = t.GetFailure()
	}
	for _, op := range branch {
		if nested := op.GetRequestTxn(); nested != nil {
			ops = append(ops, r.choose(nested)...)
		} else {
			ops = append(ops, op)
		}
	}
	return ops
}

func (r *replay) holds(c *pb.Compare) bool {
	empty := true
	for l := range r.inRange(c.GetKey(), c.GetRangeEnd()) {
		if !matches(c, l.row.fields()) {
			return false
		}
		empty = false
	}
	return !empty || c.GetTarget() != pb.Compare_VALUE && matches(c, nil)
}

func matches(c *pb.Compare, kv *mvccpb.KeyValue) bool {
	order := map[pb.Compare_CompareTarget]int{
		pb.Compare_VALUE:   bytes.Compare(kv.GetValue(), c.GetValue()),
		pb.Compare_CREATE:  cmp.Compare(kv.GetCreateRevision(), c.GetCreateRevision()),
		pb.Compare_MOD:     cmp.Compare(kv.GetModRevision(), c.GetModRevision()),
		pb.Compare_VERSION: cmp.Compare(kv.GetVersion(), c.GetVersion()),
		pb.Compare_LEASE:   cmp.Compare(kv.GetLease(), c.GetLease()),
	}[c.GetTarget()]
	switch c.GetResult() {
	case pb.Compare_EQUAL:
		return order == 0
	case pb.Compare_NOT_EQUAL:
		return order != 0
	case pb.Compare_GREATER:
		return order > 0
	case pb.Compare_LESS:
		return order < 0
	}
	return true
}

// isValid reports whether an operation lets its transaction succeed.
func (r *replay) isValid(op *pb.RequestOp) (bool, error) {
	if at := op.GetRequestRange().GetRevision(); at < 0 {
		return false, errUncertain // it fails only after a compaction
	} else if at > 0 {
		return at <= r.revision && at >= r.compacted, nil
	}
	p := op.GetRequestPut()
	if _, found := r.leases[p.GetLease()]; p.GetLease() != 0 && !found {
		return false, nil
	}
	if p.GetIgnoreValue() || p.GetIgnoreLease() {
		return r.find(p.GetKey()) != nil, nil
	}
	return true, nil
}

func (r *replay) put(p *pb.PutRequest) error {
	old := r.find(p.GetKey())
	before := old.fields()
	kv := &mvccpb.KeyValue{
		Key: p.GetKey(), Value: p.GetValue(), Lease: p.GetLease(),
		CreateRevision: cmp.Or(before.GetCreateRevision(), r.revision+1), ModRevision: r.revision + 1, Version: before.GetVersion() + 1,
	}
	if p.GetIgnoreValue() {
		kv.Value = before.GetValue()
	}
	if p.GetIgnoreLease() {
		kv.Lease = before.GetLease()
	}
	encoded, err := proto.Marshal(kv)
	if err != nil {
		return err
	}
	r.history.add(event{r.revision + 1, old, encoded})
	l := location{key: string(kv.Key), row: encoded, lease: kv.Lease}
	if i, found := slices.BinarySearchFunc(r.keys, l, byKey); found {
		r.keys[i] = l
	} else if i, found := slices.BinarySearchFunc(r.added, l, byKey); found {
		r.added[i] = l
	} else {
		r.added = slices.Insert(r.added, i, l)
	}
	r.changed = true
	return nil
}

func (r *replay) grant(g *pb.LeaseGrantRequest) {
	const shortest, longest = 2, 9_000_000_000 // seconds; the former with etcd's default timeouts
	if _, found := r.leases[g.GetID()]; !found && g.GetID() != 0 && g.GetTTL() <= longest && !r.hasAlarm(pb.AlarmType_NOSPACE) {
		r.leases[g.GetID()] = max(g.GetTTL(), shortest)
	}
}

func (r *replay) revoke(by *pb.RequestHeader, lease int64) error {
	if r.hasAlarm(pb.AlarmType_CORRUPT) || !r.mayUse(by, lease) {
		return nil
	}
	r.delete(r.attached(lease))
	delete(r.leases, lease)
	return nil
}

// admits reports whether a transaction passes the alarms and its user's permissions. Later releases of
// etcd check more: all admit one that passes with strict, and none admits one that fails without.
func (r *replay) admits(by *pb.RequestHeader, t *pb.TxnRequest, strict bool) bool {
	if r.hasAlarm(pb.AlarmType_CORRUPT) {
		return false
	}
	for _, c := range t.GetCompare() {
		if !r.may(by, (*access.User).MayReadAll, c.GetKey(), c.GetRangeEnd()) {
			return false
		}
	}
	for _, op := range slices.Concat(t.GetSuccess(), t.GetFailure()) {
		if !r.admitsOp(by, op, strict) {
			return false
		}
	}
	return true
}

func (r *replay) admitsOp(by *pb.RequestHeader, op *pb.RequestOp, strict bool) bool {
	read, write := (*access.User).MayReadAll, (*access.User).MayWriteAll
	if g := op.GetRequestRange(); g != nil {
		return r.may(by, read, g.GetKey(), g.GetRangeEnd())
	}
	if d := op.GetRequestDeleteRange(); d != nil {
		return r.may(by, write, d.GetKey(), d.GetRangeEnd()) && (!d.GetPrevKv() || r.may(by, read, d.GetKey(), d.GetRangeEnd()))
	}
	if p := op.GetRequestPut(); p != nil {
		return !r.hasAlarm(pb.AlarmType_NOSPACE) && r.may(by, write, p.GetKey(), nil) &&
			(!strict || r.mayUse(by, p.GetLease()) && (!p.GetPrevKv() || r.may(by, read, p.GetKey(), nil)))
	}
	return !strict || r.admits(by, op.GetRequestTxn(), strict)
}

// may reports whether the user of a request has a permission for one of etcd's ranges. A token from
// before the last change of users or roles has none.
func (r *replay) may(by *pb.RequestHeader, has func(u *access.User, from, to []byte) bool, from, to []byte) bool {
	if r.rules == nil {
		return true
	}
	switch {
	case len(to) == 0:
		to = append(slices.Clone(from), 0)
	case bytes.Equal(to, end):
		to = nil
	}
	u, found := r.rules.User(by.GetUsername())
	return found && by.GetAuthRevision() >= r.authRevision && has(u, from, to)
}

// mayUse reports whether the user of a request may write all keys of a lease.
func (r *replay) mayUse(by *pb.RequestHeader, lease int64) bool {
	if r.rules == nil {
		return true
	}
	if u, found := r.rules.User(by.GetUsername()); found && u.IsRoot() {
		return true
	}
	return !slices.ContainsFunc(r.attached(lease), func(l *location) bool { return !r.may(by, (*access.User).MayWriteAll, []byte(l.key), nil) })
}
