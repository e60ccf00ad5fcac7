package etcdsnap

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"io"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// Snapshot is a state in etcd's format.
type Snapshot struct {
	view    *fsm.View
	addRoot bool
	layout  layout
	buffer  []byte // of the last message that was encoded
	err     error  // of the first message that could not be encoded
}

// RootUser is the user as which etcd makes its own requests.
const RootUser = "root"

// New prepares a snapshot of a view, which must not be released until the snapshot is written. It
// reads all keys, because the first page depends on the size of the others. With addRoot, the snapshot
// has a [RootUser] without a password, which the view must lack.
func New(ctx context.Context, view *fsm.View, addRoot bool) (*Snapshot, error) {
	s := &Snapshot{view: view, addRoot: addRoot}
	var err error
	s.layout, err = writeBuckets(discard{ctx}, s.buckets())
	return s, cmp.Or(s.err, err)
}

// discard is like [io.Discard], but fails once its context ends.
type discard struct{ ctx context.Context }

func (d discard) Write(b []byte) (int, error) { return len(b), d.ctx.Err() }

// Size returns the size of the database, without the SHA-256 that follows it.
func (s *Snapshot) Size() uint64 { return s.layout.pages * pageSize }

// Urgent is [fsm.View.Urgent] for the snapshot's view.
func (s *Snapshot) Urgent() bool { return s.view.Urgent() }

// WriteTo writes the database and its SHA-256.
func (s *Snapshot) WriteTo(to io.Writer) (int64, error) {
	hash, counted := sha256.New(), &counter{to: to}
	both := io.MultiWriter(hash, counted)
	_, err := both.Write(s.layout.head())
	if err == nil {
		_, err = writeBuckets(both, s.buckets())
	}
	if err == nil {
		_, err = counted.Write(hash.Sum(nil))
	}
	return counted.n, err
}

type counter struct {
	to io.Writer
	n  int64
}

func (c *counter) Write(b []byte) (int, error) {
	n, err := c.to.Write(b)
	c.n += int64(n)
	return n, err
}

func (s *Snapshot) buckets() []bucket {
	none := func(func(key, value []byte) bool) {}
	return []bucket{
		{"alarm", none},
		{bucketAuth, s.auth},
		{"authRoles", s.roles},
		{"authUsers", s.users},
		{"cluster", none},
		{"key", s.keys},
		{bucketKeyval, s.extras},
		{bucketLeases, s.leases},
		{"members", none},
		{"members_removed", none},
		{"meta", s.meta},
	}
}

// encode returns the bytes of m, which are valid until the next call.
func (s *Snapshot) encode(m proto.Message) []byte {
	var err error
	s.buffer, err = proto.MarshalOptions{}.MarshalAppend(s.buffer[:0], m)
	s.err = cmp.Or(s.err, err)
	return s.buffer
}

// etcdRevision converts a revision. An empty etcd is at revision 1.
func etcdRevision(revision uint64) int64 { return int64(revision + 1) }

// appendRevision appends the key of a row. sub tells the rows of one revision apart.
func appendRevision(b []byte, revision, sub uint64) []byte {
	b = binary.BigEndian.AppendUint64(b, revision+1)
	return binary.BigEndian.AppendUint64(append(b, '_'), sub)
}

// keyRows puts the rows of the bucket key, in ascending order of their revisions.
type keyRows struct {
	snapshot      *Snapshot
	put           func(key, value []byte) bool
	revision, sub uint64 // of the last row
	at            []byte
	kv            mvccpb.KeyValue
}

// next returns the key of the next row.
func (r *keyRows) next(revision uint64) []byte {
	if r.sub++; revision != r.revision {
		r.revision, r.sub = revision, 0
	}
	r.at = appendRevision(r.at[:0], r.revision, r.sub)
	return r.at
}

func (r *keyRows) live(kv *fsm.KeyValue) bool {
	m := &r.kv
	m.Key, m.Value = append(m.Key[:0], kv.Key...), kv.Value.AppendTo(m.Value[:0])
	m.CreateRevision, m.ModRevision = etcdRevision(kv.CreateRevision), etcdRevision(kv.ModRevision)
	m.Version, m.Lease = int64(kv.Version), int64(kv.Lease)
	return r.put(r.next(kv.ModRevision), r.snapshot.encode(m))
}

func (r *keyRows) tombstone(key string) bool {
	return r.put(append(r.next(r.snapshot.view.Revision), 't'), r.snapshot.encode(&mvccpb.KeyValue{Key: []byte(key)}))
}

// deletions puts the tombstones of the newest revision. etcd lets a watch begin at the compacted
// revision, and that watch must not miss them.
func (r *keyRows) deletions() bool {
	for key := range r.snapshot.view.Deleted() {
		if !r.tombstone(key) {
			return false
		}
	}
	return true
}

// markPrefix begins the key of a tombstone that only marks a revision.
const markPrefix = "\x00keyval"

func (s *Snapshot) keys(put func(key, value []byte) bool) {
	rows, newest := &keyRows{snapshot: s, put: put}, s.view.Revision
	mark := markPrefix
	for kv := range s.view.Keys() {
		// The deletions come first, because the revision may have written the same keys again.
		if kv.ModRevision == newest && rows.revision != newest && !rows.deletions() || !rows.live(&kv) {
			return
		}
		if len(kv.Key) >= len(mark) && kv.Key[:len(markPrefix)] == markPrefix {
			mark = kv.Key + "\x00" // longer than all keys with the prefix, so it deletes none
		}
	}
	if rows.revision != newest && rows.deletions() && rows.revision != newest {
		rows.tombstone(mark) // etcdutl takes the revision from the last row
	}
}

// meta says that the history is compacted. Otherwise etcd would answer reads of earlier revisions
// from the versions that it has.
func (s *Snapshot) meta(put func(key, value []byte) bool) {
	if s.view.Revision > 0 {
		compacted := appendRevision(nil, s.view.Revision, 0)
		put([]byte("finishedCompactRev"), compacted)
		put([]byte("scheduledCompactRev"), compacted)
	}
}

func (s *Snapshot) leases(put func(key, value []byte) bool) {
	for l := range s.view.Leases() {
		if !put(bigEndian(l.ID), s.encode(&leasepb.Lease{ID: int64(l.ID), TTL: seconds(l.TTL)})) {
			return
		}
	}
}

func (s *Snapshot) auth(put func(key, value []byte) bool) {
	enabled := []byte{0}
	if s.view.Access.Enforced() {
		enabled[0] = 1
	}
	put([]byte(keyAuthEnabled), enabled)
	put([]byte(keyAuthRevision), authRevision(s.view.Access.Changes()))
}

func (s *Snapshot) roles(put func(key, value []byte) bool) {
	for _, r := range s.view.Access.Roles() {
		role := &authpb.Role{Name: []byte(r.GetName())}
		for _, p := range r.GetPermissions() {
			role.KeyPermission = append(role.KeyPermission, Permission(p))
		}
		put(role.Name, s.encode(role))
	}
}

// users puts the users. etcd rejects every password for an argon2id hash, but keeps the hash, so that
// the password works again in keyval.
func (s *Snapshot) users(put func(key, value []byte) bool) {
	var all []*authpb.User
	if s.addRoot {
		all = append(all, &authpb.User{Name: []byte(RootUser), Roles: []string{access.Root}, Options: &authpb.UserAddOptions{NoPassword: true}})
	}
	for _, u := range s.view.Access.Records().Users {
		all = append(all, &authpb.User{
			Name: []byte(u.GetName()), Password: []byte(cmp.Or(u.GetEtcdPassword(), u.GetPassword())), Roles: u.GetRoles(),
			Options: &authpb.UserAddOptions{NoPassword: u.GetNoPassword()},
		})
	}
	slices.SortFunc(all, func(a, b *authpb.User) int { return bytes.Compare(a.GetName(), b.GetName()) })
	for _, u := range all {
		put(u.GetName(), s.encode(u))
	}
}

// extras puts what [ReadExtras] reads. Join tokens are only valid for this cluster's authority.
func (s *Snapshot) extras(put func(key, value []byte) bool) {
	rules := s.view.Access.WithoutJoins().Records()
	put([]byte(keyHeader), s.encode(&snapshotpb.Header{Settings: s.view.Settings, Quotas: s.view.Quotas, LastId: s.view.LastID, AccessChanges: rules.Changes}))
	others := &snapshotpb.Others{Roles: rules.Roles, Users: rules.Users, Tokens: rules.Tokens}
	for l := range s.view.Leases() {
		if l.Owner != 0 || l.TTL%time.Second != 0 {
			others.Leases = append(others.Leases, &snapshotpb.Lease{Id: l.ID, TtlMs: uint64(l.TTL.Milliseconds()), Owner: l.Owner})
		}
	}
	put([]byte(keyOthers), s.encode(others))
}

// Permission converts a permission to etcd's form.
func Permission(p *commandpb.Permission) *authpb.Permission {
	shown := &authpb.Permission{Key: p.GetFrom(), RangeEnd: p.GetTo(), PermType: authpb.Permission_READWRITE}
	switch {
	case !p.GetWrite():
		shown.PermType = authpb.Permission_READ
	case !p.GetRead():
		shown.PermType = authpb.Permission_WRITE
	}
	switch {
	case len(p.GetTo()) == 0:
		shown.RangeEnd = []byte{0} // no upper bound
	case len(p.GetFrom()) > 0 && bytes.Equal(p.GetTo(), append(slices.Clone(p.GetFrom()), 0)):
		shown.RangeEnd = nil // it is one key
	}
	if len(p.GetFrom()) == 0 {
		shown.Key = []byte{0} // the smallest key
	}
	return shown
}
