package access

import (
	"errors"
	"slices"
	"testing"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

func tokenIDs(r *Rules) (ids []uint64) {
	for _, t := range r.Tokens() {
		ids = append(ids, t.GetId())
	}
	return ids
}

func TestCheckCredential(t *testing.T) {
	rules := base(t)
	anna, _ := rules.User("anna")
	roots, _ := rules.Token(3)
	own, _ := rules.Token(5)
	for name, test := range map[string]struct {
		c    Credential
		want error
	}{
		"her token":                   {TokenCredential(own), nil},
		"another user's token":        {TokenCredential(roots), ErrRevoked},
		"another secret with that id": {TokenCredential(&pb.Token{Id: 5, SecretHash: []byte("other")}), ErrRevoked},
	} {
		if err := rules.CheckCredential(anna, test.c); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
	}
}

func TestPasswordUser(t *testing.T) {
	rules := base(t)
	anna, _ := rules.User("anna")
	login, _ := rules.Token(4)
	program, _ := rules.Token(5)
	for c, want := range map[Credential]uint64{anna.PasswordCredential(): 2, TokenCredential(login): 2, TokenCredential(program): 0} {
		if got := rules.PasswordUser(anna, c); got != want {
			t.Errorf("%+v: got the user %d, want %d", c, got, want)
		}
	}
}

func TestWhichTokensAChangeRevokes(t *testing.T) {
	rules := changed(t,
		command.AddUser(&pb.User{Name: "anna"}), command.AddUser(&pb.User{Name: "ben"}),
		token(1, pb.Token_KIND_LOGIN), token(1, pb.Token_KIND_PROGRAM), token(2, pb.Token_KIND_LOGIN), // 3 to 5
		command.AddToken(&pb.Token{User: 2, Kind: pb.Token_KIND_PROGRAM, SecretHash: []byte("hash"), PasswordUser: 1}))
	password := func(asEtcd bool) *pb.ChangeAccess {
		return &pb.ChangeAccess{Change: &pb.ChangeAccess_SetPassword{SetPassword: &pb.SetPassword{User: "anna", Password: "new", AsEtcd: asEtcd}}}
	}
	deletion := func(derived bool) *pb.ChangeAccess {
		return &pb.ChangeAccess{Change: &pb.ChangeAccess_DeleteUser{DeleteUser: "anna"}, RevokeDerived: derived}
	}
	for _, test := range []struct {
		c    *pb.ChangeAccess
		left []uint64
	}{
		{command.RevokeTokens(3, 5).GetChangeAccess(), []uint64{4, 6}},
		{password(false), []uint64{4, 5, 6}},
		{password(true), []uint64{4, 5}},
		{deletion(false), []uint64{5, 6}},
		{deletion(true), []uint64{5}},
	} {
		after, _, err := rules.Change(test.c, 7)
		if got := tokenIDs(after); err != nil || !slices.Equal(got, test.left) {
			t.Errorf("%v: got the tokens %v, %v; want %v", test.c, got, err, test.left)
		}
	}
}

func TestOnlyKeyvalGivesPasswordToUserWithoutOne(t *testing.T) {
	for asEtcd, want := range map[bool]string{false: "new", true: ""} {
		set := command.SetPassword("anna", "new")
		set.GetChangeAccess().GetSetPassword().AsEtcd = asEtcd
		if u, _ := changed(t, command.AddUser(&pb.User{Name: "anna", NoPassword: true}), set).User("anna"); u.Password() != want {
			t.Errorf("as etcd: %t; got the password %q, want %q", asEtcd, u.Password(), want)
		}
	}
}

func TestJoinTokenEndsWithItsOwnersPermission(t *testing.T) {
	for enforced, want := range map[bool][]uint64{false: {3, 4, 6}, true: {4, 6}} {
		rules := changed(t,
			command.AddUser(&pb.User{Name: "root", Roles: []string{Root}}), command.AddUser(&pb.User{Name: "anna"}),
			token(0, pb.Token_KIND_JOIN), token(1, pb.Token_KIND_JOIN), token(2, pb.Token_KIND_JOIN), token(2, pb.Token_KIND_PROGRAM), // 3 to 6
			command.Enforce(enforced))
		if got := tokenIDs(rules.WithoutUnauthorizedJoins()); !slices.Equal(got, want) {
			t.Errorf("enforced: %t; got the tokens %v, want %v", enforced, got, want)
		}
	}
}
