package fsm

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// withUsers returns a state with root (user 1), and anna (2) and ben (3), who may read and write the
// keys that begin with a.
func withUsers(t testing.TB) *State {
	t.Helper()
	s := New()
	for _, c := range []*pb.Command{
		command.AddRole(&pb.Role{Name: "a", Permissions: []*pb.Permission{{From: []byte("a"), To: []byte("b"), Read: true, Write: true}}}),
		command.AddUser(&pb.User{Name: "root", Roles: []string{access.Root}}),
		command.AddUser(&pb.User{Name: "anna", Roles: []string{"a"}}), command.AddUser(&pb.User{Name: "ben", Roles: []string{"a"}}),
		command.Enforce(true),
	} {
		if r := applyNewest(s, c); r.Err != nil {
			t.Fatalf("%v: %v", c, r.Err)
		}
	}
	return s
}

// Permissions are checked when a command is applied, since they may have been revoked after it was
// proposed.
func TestPermissionsAreCheckedWhenApplied(t *testing.T) {
	s := withUsers(t)
	put := command.Write(command.Put([]byte("a"), []byte("1")))
	if r := applyNewest(s, command.As(put, 2)); r.Err != nil {
		t.Fatal(r.Err)
	}
	if r := applyNewest(s, command.RevokeRole("anna", "a")); r.Err != nil {
		t.Fatal(r.Err)
	}
	before := s.Revision()
	for name, s := range map[string]*State{"as it was": s, "restored": restored(t, s)} {
		if r := applyNewest(s, put); !errors.As(r.Err, new(*access.DeniedError)) || r.Revision != before || s.Revision() != before {
			t.Errorf("%s: without the role, a write gave %+v", name, r)
		}
		if err := s.Authorize(put); !errors.As(err, new(*access.DeniedError)) {
			t.Errorf("%s: asked before, it gives %v", name, err)
		}
		applyNewest(s, command.DeleteUser("anna"))
		if r := applyNewest(s, put); !errors.Is(r.Err, access.ErrUserGone) {
			t.Errorf("%s: once deleted, a user's write gave %+v", name, r)
		}
		applyNewest(s, command.Enforce(false))
		if r := applyNewest(s, put); r.Err != nil {
			t.Errorf("%s: with write access for all, got %+v", name, r)
		}
	}
}

// Ids can be guessed, so a user cannot use what another user created.
func TestUsersCannotUseOthersResources(t *testing.T) {
	s := withUsers(t)
	lease := applyNewest(s, command.As(command.GrantLease(time.Minute), 2)).ID
	session := applyNewest(s, command.As(command.OpenSession(), 2)).ID
	anybodys := applyNewest(s, command.GrantLease(time.Minute)).ID
	leased := func() *pb.Command { return command.Write(command.PutLeased([]byte("a"), nil, lease)) }
	inTxn := func() *pb.Command {
		return command.Txn(nil, nil, []*pb.Operation{command.Do(command.PutLeased([]byte("a"), nil, lease))})
	}
	once := func() *pb.Command { return command.WithKey(leased(), []byte("key"), 1) }
	s = restored(t, s)
	for _, test := range []struct {
		what string
		c    func() *pb.Command
		want error // for another user
	}{
		{"a key with a lease", leased, ErrNotOwner},
		{"the same in a transaction", inTxn, ErrNotOwner},
		{"the same in a nested transaction", func() *pb.Command {
			return command.Txn(nil, []*pb.Operation{command.Nested(inTxn().GetTxn())}, nil)
		}, ErrNotOwner},
		{"renewing a lease", func() *pb.Command { return command.KeepLease(lease) }, ErrNotOwner},
		{"renewing anybody's", func() *pb.Command { return command.KeepLease(anybodys) }, nil},
		{"a write in a session", func() *pb.Command { return command.InSession(command.Noop(), session, 1, 0) }, ErrNotOwner},
		{"closing a session", func() *pb.Command { return command.CloseSession(session) }, ErrNotOwner},
		{"ending a lease", func() *pb.Command { return command.RevokeLease(lease, 0) }, ErrNotOwner},
	} {
		if r := applyNewest(s, command.As(test.c(), 3)); !errors.Is(r.Err, test.want) {
			t.Errorf("%s of another gave %+v, want %v", test.what, r, test.want)
		}
		if r := applyNewest(s, command.As(test.c(), 2)); r.Err != nil {
			t.Errorf("%s of one's own gave %+v", test.what, r)
		}
	}
	lease = applyNewest(s, command.As(command.GrantLease(time.Minute), 2)).ID
	if r := applyNewest(s, command.As(once(), 2)); r.Err != nil {
		t.Fatal(r.Err)
	}
	s = restored(t, s)
	lease = 0 // ben would be refused for the lease
	if r := applyNewest(s, command.As(once(), 3)); !errors.Is(r.Err, ErrReused) {
		t.Errorf("the request of another gave %+v", r)
	}
	if r := applyNewest(s, command.As(once(), 2)); r.Err != nil || !r.Repeated {
		t.Errorf("one's own request gave %+v", r)
	}
}

// Revoking a lease deletes its keys, so it requires permission to delete them, however many there
// are.
func TestLeaseWithKeysOfOthers(t *testing.T) {
	for _, keys := range []int{1, 3 * bulkKeys} {
		s := withUsers(t)
		lease := applyNewest(s, command.As(command.GrantLease(time.Minute), 2)).ID
		for i := range keys {
			applyNewest(s, command.As(command.Write(command.PutLeased(fmt.Append([]byte("a"), i), nil, lease)), 2))
		}
		revoke := command.As(command.RevokeLease(lease, 0), 2)
		applyNewest(s, command.As(command.Write(command.PutLeased([]byte("b"), nil, lease)), 1))
		if r := applyNewest(s, revoke); !errors.As(r.Err, new(*access.DeniedError)) || s.Keys() != uint64(keys)+1 {
			t.Errorf("of %d keys and another's, ending the lease gave %+v", keys, r)
		}
		applyNewest(s, command.Write(command.Delete([]byte("b"))))
		if r := applyNewest(s, revoke); r.Err != nil || r.Deleted != uint64(keys) {
			t.Errorf("of %d keys, ending the lease gave %+v", keys, r)
		}
	}
}

// A lease from etcd, or from before access was enforced, may hold another user's lock.
func TestLeaseWithoutOwner(t *testing.T) {
	for key, allowed := range map[string]bool{"a": true, "b": false} {
		s := withUsers(t)
		lease := applyNewest(s, command.GrantLease(time.Minute)).ID
		applyNewest(s, command.Write(command.PutLeased([]byte(key), nil, lease)))
		attach := command.PutLeased([]byte("a2"), nil, lease)
		for _, c := range []*pb.Command{command.KeepLease(lease), command.Write(attach), command.Txn(nil, []*pb.Operation{command.Do(attach)}, nil)} {
			if r := applyNewest(s, command.As(c, 2)); (r.Err == nil) != allowed {
				t.Errorf("with the key %s, %v gave %v, want it allowed: %t", key, c, r.Err, allowed)
			}
		}
	}
}

// Older nodes would stop at a change of the rules, so none is applied until all nodes are upgraded.
func TestRulesNeedTheVersion(t *testing.T) {
	s := New()
	if r := applyOne(s, command.AddUser(&pb.User{Name: "anna"})); !errors.Is(r.Err, ErrMinVersion) {
		t.Errorf("in an old entry, a user gave %+v", r)
	}
}

// The hash for etcd is replicated from version 9 on, and never outlives its password.
func TestEtcdPassword(t *testing.T) {
	set := command.SetEtcdPassword("anna", "new", "for etcd")
	for version, want := range map[uint32]string{version8: "", version9: "for etcd"} {
		s := New()
		apply := func(c *pb.Command) (etcdPassword string) {
			t.Helper()
			entry, err := command.Append([]byte{byte(version)}, c)
			if err != nil {
				t.Fatal(err)
			}
			decoded, err := command.Decode(entry)
			if err != nil {
				t.Fatal(err)
			}
			if r := s.ApplyEntry(Entry{Version: version, Commands: decoded}, nil)[0]; r.Err != nil {
				t.Fatal(r.Err)
			}
			return s.Access().Records().Users[0].GetEtcdPassword()
		}
		if got := apply(command.AddUser(&pb.User{Name: "anna", Password: "old", EtcdPassword: "for etcd"})); got != want {
			t.Errorf("version %d: a new user has %q, want %q", version, got, want)
		}
		if got := apply(command.SetPassword("anna", "other")); got != "" {
			t.Errorf("version %d: %q has outlived its password", version, got)
		}
		if got := apply(set); got != want {
			t.Errorf("version %d: a new password has %q, want %q", version, got, want)
		}
		if r := s.Apply(1, 1, []*pb.Command{set})[0]; errors.Is(r.Err, ErrMinVersion) != (version == version8) {
			t.Errorf("version %d: applying the hash gave %v", version, r.Err)
		}
	}
	with, without := withUsers(t), withUsers(t)
	applyNewest(with, set)
	applyNewest(without, command.SetPassword("anna", "new"))
	if with.Access().Hash() == without.Access().Hash() {
		t.Error("the checksum does not cover the hash")
	}
}
