package fsm

import (
	"errors"
	"testing"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// A version takes effect with its first entry, not with the permission to write such entries or
// with the build. Snapshots preserve the version.
func TestVersionFollowsEntries(t *testing.T) {
	s := New()
	for i, test := range []struct {
		what  string
		entry uint32
		c     *pb.Command
		want  uint32
	}{
		{"the first entry", 1, command.SetMember(member("node0", 1, 2)), 1},
		{"the permission", 1, command.SetMinVersion(2), 1},
		{"a leader that has not heard of it", 1, command.Write(command.Put([]byte("a"), []byte("1"))), 1},
		{"the first of the version", 2, command.Write(command.Put([]byte("a"), []byte("2"))), 2},
		{"a new leader that has not applied the permission", 1, command.Write(command.Put([]byte("a"), []byte("3"))), 2},
	} {
		e := Entry{Index: uint64(i + 1), Term: 1, Version: test.entry, Commands: []*pb.Command{test.c}}
		if r := s.ApplyEntry(e, nil)[0]; r.Err != nil {
			t.Fatalf("%s: %v", test.what, r.Err)
		}
		if s.since(version2) != (test.want >= version2) {
			t.Errorf("after %s the state is of version %d, want %d", test.what, s.version, test.want)
		}
		if got := snapshotOf(t, s)[len(snapshotMagic)]; uint32(got) != test.want {
			t.Errorf("after %s a snapshot is of version %d, want %d", test.what, got, test.want)
		}
		s = restored(t, s)
	}
}

func TestNamesWithColons(t *testing.T) {
	for version, want := range map[uint32]error{version4: access.ErrName, version5: nil} {
		s := New()
		results := applyIn(s, version,
			command.AddRole(&pb.Role{Name: "system:reader"}),
			command.AddUser(&pb.User{Name: "system:node:1"}),
			command.AddToken(&pb.Token{Name: "for:join", Kind: pb.Token_KIND_JOIN, SecretHash: []byte{1}}))
		for i, r := range results {
			if !errors.Is(r.Err, want) {
				t.Errorf("version %d, command %d: got %v, want %v", version, i, r.Err, want)
			}
		}
		if _, found := restored(t, s).Access().User("system:node:1"); found != (want == nil) {
			t.Errorf("version %d: a snapshot has the user: %v", version, found)
		}
	}
}

// A join token is refused once its owner has lost the right to admit nodes. From version 6 on it is
// dropped, so granting the right again does not revive it.
func TestJoinTokensEndWithThePermission(t *testing.T) {
	const owner, token = 2, 3
	for name, lose := range map[string]*pb.Command{
		"role revoked":  command.RevokeRole("olga", "ops"),
		"role deleted":  command.DeleteRole("ops"),
		"right revoked": command.Revoke(&pb.RolePermission{Role: "ops", Right: pb.Right_RIGHT_MEMBERS}),
	} {
		for version, wantKept := range map[uint32]bool{version5: true, version6: false} {
			s := New()
			applyIn(s, version,
				command.AddRole(&pb.Role{Name: "ops", Rights: []pb.Right{pb.Right_RIGHT_MEMBERS}}),
				command.AddUser(&pb.User{Name: "root", Roles: []string{access.Root}}),
				command.AddUser(&pb.User{Name: "olga", Roles: []string{"ops"}}),
				command.AddToken(&pb.Token{User: owner, Kind: pb.Token_KIND_JOIN, SecretHash: []byte{1}}))
			record, _ := s.Access().Token(token)
			if !s.Access().MayJoin(record) {
				t.Fatalf("%s, version %d: the new token is refused", name, version)
			}
			applyIn(s, version, lose)
			if _, kept := restored(t, s).Access().Token(token); kept != wantKept || s.Access().MayJoin(record) {
				t.Errorf("%s, version %d: got kept %t and valid %t, want %t and false", name, version, kept, s.Access().MayJoin(record), wantKept)
			}
		}
	}
}

// Any client can create a join token while access is not enforced.
func TestJoinTokensOfAnOpenClusterEnd(t *testing.T) {
	s := New()
	applyIn(s, version6,
		command.AddToken(&pb.Token{Kind: pb.Token_KIND_JOIN, SecretHash: []byte{1}}),
		command.AddUser(&pb.User{Name: "root", Roles: []string{access.Root}}))
	if got := len(s.Access().Tokens()); got != 1 {
		t.Fatalf("got %d tokens in the open cluster, want 1", got)
	}
	applyIn(s, version6, command.Enforce(true))
	if got := s.Access().Tokens(); len(got) != 0 {
		t.Errorf("got %v after access was enforced, want no token", got)
	}
}

func TestJoinTokensEndWithTheAuthority(t *testing.T) {
	const required = pb.Encryption_ENCRYPTION_REQUIRED
	for version, want := range map[uint32]int{version5: 1, version6: 0} {
		s := New()
		applyIn(s, version, command.AddToken(&pb.Token{Kind: pb.Token_KIND_JOIN, SecretHash: []byte{1}}), command.EncryptionStep(required, "first"))
		if got := len(s.Access().Tokens()); got != 1 {
			t.Fatalf("version %d: got %d tokens with the first authority, want 1", version, got)
		}
		applyIn(s, version, command.EncryptionStep(required, "second"))
		if got := len(s.Access().Tokens()); got != want {
			t.Errorf("version %d: got %d tokens with the second authority, want %d", version, got, want)
		}
	}
}
