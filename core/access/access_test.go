package access

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// changed returns the rules after changes that must succeed. New ids count from 1.
func changed(t testing.TB, changes ...*pb.Command) *Rules {
	t.Helper()
	rules := &Rules{}
	for next, c := uint64(1), 0; c < len(changes); c++ {
		after, given, err := rules.Change(changes[c].GetChangeAccess(), next)
		if err != nil {
			t.Fatalf("%v: %v", changes[c], err)
		}
		if rules = after; given {
			next++
		}
	}
	return rules
}

func permission(from, to string, read, write bool) *pb.Permission {
	return &pb.Permission{From: []byte(from), To: []byte(to), Read: read, Write: write}
}

func grant(role string, p *pb.Permission) *pb.Command {
	return command.Grant(&pb.RolePermission{Role: role, Permission: p})
}

func token(user uint64, kind pb.Token_Kind) *pb.Command {
	return command.AddToken(&pb.Token{User: user, Kind: kind, SecretHash: []byte("hash")})
}

// base has the users root (1) and anna (2), and a token for each.
func base(t testing.TB) *Rules {
	return changed(t,
		command.AddUser(&pb.User{Name: "root", Roles: []string{Root}}), command.AddUser(&pb.User{Name: "anna", Password: "old"}),
		command.AddRole(&pb.Role{Name: "app", Permissions: []*pb.Permission{permission("app/", "app0", true, false)}}),
		command.GrantRole("anna", "app"), token(1, pb.Token_KIND_PROGRAM), token(2, pb.Token_KIND_LOGIN), token(2, pb.Token_KIND_PROGRAM),
		command.Enforce(true))
}

func TestRefusedChanges(t *testing.T) {
	for _, test := range []struct {
		name string
		c    *pb.Command
		want error
	}{
		{"a user twice", command.AddUser(&pb.User{Name: "anna"}), ErrUserExists},
		{"a user without a name", command.AddUser(&pb.User{}), ErrName},
		{"a name with a space behind it", command.AddUser(&pb.User{Name: "root "}), ErrName},
		{"a name with a line break", command.AddRole(&pb.Role{Name: "a\nb"}), ErrName},
		{"a user of a role that is not there", command.AddUser(&pb.User{Name: "ben", Roles: []string{"boss"}}), ErrNoRole},
		{"a user whose second role is unknown", command.AddUser(&pb.User{Name: "ben", Roles: []string{"app", "boss"}}), ErrNoRole},
		{"a program's token without a user", token(0, pb.Token_KIND_PROGRAM), ErrNoUser},
		{"the deletion of nobody", command.DeleteUser("ben"), ErrNoUser},
		{"the password of nobody", command.SetPassword("ben", "hash"), ErrNoUser},
		{"a role for nobody", command.GrantRole("ben", "app"), ErrNoUser},
		{"a role that is not there", command.GrantRole("anna", "boss"), ErrNoRole},
		{"a role that the user does not have", command.RevokeRole("root", "app"), ErrNoRole},
		{"a role twice", command.AddRole(&pb.Role{Name: "app"}), ErrRoleExists},
		{"root as a new role", command.AddRole(&pb.Role{Name: Root}), ErrRoleExists},
		{"root for some keys", grant(Root, permission("a", "b", true, false)), ErrRootRole},
		{"no more root", command.DeleteRole(Root), ErrRootRole},
		{"a permission for nothing", grant("app", permission("a", "b", false, false)), ErrPermission},
		{"a permission for no keys", grant("app", permission("b", "a", true, false)), ErrPermission},
		{"an empty grant", command.Grant(&pb.RolePermission{Role: "app"}), ErrPermission},
		{"less than was granted", command.Revoke(&pb.RolePermission{Role: "app", Permission: permission("app/", "app/x", true, false)}), ErrNotGranted},
		{"a right that was not granted", command.Revoke(&pb.RolePermission{Role: "app", Right: pb.Right_RIGHT_BACKUP}), ErrNotGranted},
		{"a token for nobody", token(99, pb.Token_KIND_PROGRAM), ErrNoUser},
		{"a token without a secret", command.AddToken(&pb.Token{User: 1, Kind: pb.Token_KIND_PROGRAM}), ErrNoToken},
		{"the last root deleted", command.DeleteUser("root"), ErrNoRoot},
		{"the last root without the role", command.RevokeRole("root", Root), ErrNoRoot},
	} {
		t.Run(test.name, func(t *testing.T) {
			before := base(t)
			after, given, err := before.Change(test.c.GetChangeAccess(), 100)
			if !errors.Is(err, test.want) || after != before || given || before.Hash() != base(t).Hash() {
				t.Errorf("it gave %v, want %v, and changed: %v", err, test.want, after != before)
			}
		})
	}
	if _, _, err := new(Rules).Change(command.Enforce(true).GetChangeAccess(), 1); !errors.Is(err, ErrNoRoot) {
		t.Errorf("without any user, rules are enforced: %v", err)
	}
}

// Revocations apply at once, and a deleted user's tokens belong to no other user.
func TestRightsAreRevoked(t *testing.T) {
	rules := base(t)
	apply := func(c *pb.Command) {
		t.Helper()
		var err error
		if rules, _, err = rules.Change(c.GetChangeAccess(), 100); err != nil {
			t.Fatal(err)
		}
	}
	kinds := func(user uint64) (kinds []pb.Token_Kind) {
		for _, t := range rules.Tokens() {
			if t.GetUser() == user {
				kinds = append(kinds, t.GetKind())
			}
		}
		return kinds
	}
	anna := func() *User {
		u, _ := rules.User("anna")
		if same, _ := rules.UserByID(u.ID()); same != u {
			t.Fatal("by name and by id there are two")
		}
		return u
	}
	if !anna().MayRead([]byte("app/x")) || anna().MayWrite([]byte("app/x")) {
		t.Fatal("at first, anna may only read")
	}
	apply(grant("app", permission("app/", "app0", false, true)))
	if anna().MayRead([]byte("app/x")) || !anna().MayWrite([]byte("app/x")) {
		t.Error("a permission for the same keys does not replace the one before")
	}
	apply(command.DeleteRole("app"))
	if anna().MayWrite([]byte("app/x")) || len(anna().Roles()) > 0 {
		t.Error("a role that was deleted still has users")
	}
	apply(command.SetPassword("anna", "new"))
	if got := kinds(2); !slices.Equal(got, []pb.Token_Kind{pb.Token_KIND_PROGRAM}) || anna().Password() != "new" {
		t.Errorf("with another password anna still has %v", got)
	}
	apply(command.DeleteUser("anna"))
	if _, found := rules.UserByID(2); found || len(kinds(2)) > 0 || len(kinds(1)) != 1 {
		t.Error("a user who was deleted is still there, or others are not")
	}
}

// Too many logins evict only the user's own, and too many tokens evict the expired ones.
func TestTokensAreEvicted(t *testing.T) {
	rules := base(t)
	next := uint64(100)
	add := func(tok *pb.Token) error {
		next++
		after, _, err := rules.Change(command.AddToken(tok).GetChangeAccess(), next)
		rules = after
		return err
	}
	for range 2 * MaxLogins {
		if err := add(&pb.Token{User: 2, Kind: pb.Token_KIND_LOGIN, SecretHash: []byte("x")}); err != nil {
			t.Fatal(err)
		}
	}
	if got := len(rules.Tokens()); got != MaxLogins+2 {
		t.Errorf("there are %d tokens, want %d logins and two others", got, MaxLogins)
	}
	for len(rules.Tokens()) < maxTokens {
		if err := add(&pb.Token{User: 1, Kind: pb.Token_KIND_PROGRAM, SecretHash: []byte("x"), CreatedMs: 1, EndsMs: 10}); err != nil {
			t.Fatal(err)
		}
	}
	if err := add(&pb.Token{User: 1, Kind: pb.Token_KIND_PROGRAM, SecretHash: []byte("x"), CreatedMs: 5}); !errors.Is(err, ErrTooMany) {
		t.Errorf("one token too many gave %v", err)
	}
	if err := add(&pb.Token{User: 1, Kind: pb.Token_KIND_PROGRAM, SecretHash: []byte("x"), CreatedMs: 11}); err != nil || len(rules.Tokens()) != MaxLogins+3 {
		t.Errorf("once others have ended, a token gave %v, and there are %d", err, len(rules.Tokens()))
	}
}

func TestLoginsDoNotEvictThoseOfOthers(t *testing.T) {
	changes := []*pb.Command{command.AddUser(&pb.User{Name: "anna"}), command.AddUser(&pb.User{Name: "ben"}), token(1, pb.Token_KIND_LOGIN)}
	for range MaxLogins + 1 {
		changes = append(changes, token(2, pb.Token_KIND_LOGIN))
	}
	if _, found := changed(t, changes...).Token(3); !found {
		t.Error("ben's logins evicted anna's")
	}
}

// Open watches are authorized again only when the count of changes differs, and a backup may have any count.
func TestRestoreCountsAsChange(t *testing.T) {
	before := base(t)
	after, err := base(t).After(before)
	if err != nil {
		t.Fatal(err)
	}
	if after.Changes() <= before.Changes() {
		t.Errorf("got %d changes, want more than %d", after.Changes(), before.Changes())
	}
}

func TestEveryRoleOfEveryUserCounts(t *testing.T) {
	setup := []*pb.Command{
		command.AddRole(&pb.Role{Name: "a"}),
		command.AddRole(&pb.Role{Name: "b", Permissions: []*pb.Permission{permission("k", "l", true, false)}}),
		command.AddUser(&pb.User{Name: "anna", Roles: []string{"a", "b"}}), command.AddUser(&pb.User{Name: "ben", Roles: []string{"a", "b"}}),
	}
	for _, test := range []struct {
		then  *pb.Command
		reads bool
	}{
		{command.DeleteRole("a"), true},
		{command.Enforce(false), true},
		{command.DeleteRole("b"), false},
		{command.Revoke(&pb.RolePermission{Role: "b", Permission: permission("k", "l", true, false)}), false},
	} {
		for _, u := range changed(t, append(slices.Clone(setup), test.then)...).Users() {
			if got := u.MayRead([]byte("k")); got != test.reads {
				t.Errorf("after %v, %s may read: %t, want %t", test.then, u.Name(), got, test.reads)
			}
		}
	}
}

// The merged ranges agree with a linear search of the permissions.
func TestRanges(t *testing.T) {
	bound := rapid.SampledFrom([]string{"", "a", "a\x00", "ab", "b", "c", "c\xff", "d"})
	rapid.Check(t, func(t *rapid.T) {
		role := &pb.Role{Name: "r"}
		for range rapid.IntRange(0, 6).Draw(t, "permissions") {
			_ = grantPermission(role, permission(bound.Draw(t, "from"), bound.Draw(t, "to"), rapid.Bool().Draw(t, "read"), true))
		}
		u := newUser(&pb.User{Name: "u", Roles: []string{"r"}}, []*pb.Role{role})
		reads := func(key string) bool {
			return slices.ContainsFunc(role.GetPermissions(), func(p *pb.Permission) bool {
				return p.GetRead() && string(p.GetFrom()) <= key && (len(p.GetTo()) == 0 || key < string(p.GetTo()))
			})
		}
		from, to := bound.Draw(t, "first"), bound.Draw(t, "behind")
		if got := u.MayRead([]byte(from)); got != reads(from) {
			t.Fatalf("may read %q: %v", from, got)
		}
		if to != "" && to <= from {
			return
		}
		// Access is constant between two bounds, so one key per interval is enough.
		all := true
		for _, key := range []string{"", "a", "a\x00", "ab", "b", "c", "c\xff", "d", "z"} {
			all = all && (key < from || to != "" && key >= to || reads(key))
		}
		if got := u.MayReadAll([]byte(from), []byte(to)); got != all {
			t.Fatalf("may read all from %q to %q: %v, want %v", from, to, got, all)
		}
	})
}

// telling makes a mutation return the previous value.
func telling(m *pb.Mutation) *pb.Mutation {
	m.Previous = true
	return m
}

func TestCheck(t *testing.T) {
	rules := changed(t,
		command.AddRole(&pb.Role{Name: "r", Permissions: []*pb.Permission{permission("r", "s", true, false), permission("w", "x", false, true)}}),
		command.AddUser(&pb.User{Name: "anna", Roles: []string{"r"}}), command.AddUser(&pb.User{Name: "ben"}), token(2, pb.Token_KIND_PROGRAM), token(1, pb.Token_KIND_PROGRAM))
	anna, _ := rules.User("anna")
	r, w := []byte("r1"), []byte("w1")
	exists := []*pb.Compare{command.CompareExists(r, command.Equal, true)}
	for _, test := range []struct {
		c    *pb.Command
		says string // empty if it is allowed
	}{
		{command.Write(command.Put(w, nil), command.Delete(w)), ""},
		{command.Write(command.Put(w, nil), command.Delete(r)), `user anna may not write the key "r1"`},
		{command.Write(command.DeleteRange([]byte("w"), []byte("x"))), ""},
		{command.Write(command.DeleteRange([]byte("w"), nil)), `user anna may not write all keys from "w" on`},
		{command.Write(command.DeleteRange([]byte("w"), []byte("y"))), `user anna may not write all keys from "w" to below "y"`},
		{command.Write(command.DeleteRange(nil, nil)), `user anna may not write all keys`},
		{command.Txn(exists, []*pb.Operation{command.Do(command.Put(w, nil))}, []*pb.Operation{command.Get(r)}), ""},
		{command.Txn([]*pb.Compare{command.CompareVersion(w, command.Less, 1)}, nil, nil), `user anna may not read the key "w1"`},
		{command.Txn(exists, nil, []*pb.Operation{command.Get(w)}), `user anna may not read the key "w1"`},
		{command.Txn(exists, []*pb.Operation{command.Do(command.Delete(r))}, nil), `user anna may not write the key "r1"`},
		{command.Txn([]*pb.Compare{command.ForAll(command.CompareVersion(r, command.Less, 1), []byte("s"))}, nil, nil), ""},
		{command.Txn([]*pb.Compare{command.ForAll(command.CompareVersion(r, command.Less, 1), nil)}, nil, nil), `user anna may not read all keys from "r1" on`},
		{command.Txn(nil, nil, []*pb.Operation{command.Scan(&pb.Scan{From: []byte("r"), To: []byte("s")})}), ""},
		{command.Txn(nil, nil, []*pb.Operation{command.Scan(&pb.Scan{CountOnly: true})}), `user anna may not read all keys`},
		{command.Txn(nil, []*pb.Operation{command.Nested(&pb.Txn{Failure: []*pb.Operation{command.Get(w)}})}, nil), `user anna may not read the key "w1"`},
		{command.Txn(nil, []*pb.Operation{command.Do(telling(command.Put(w, nil)))}, nil), `user anna may not read the key "w1"`},
		{command.Txn(nil, []*pb.Operation{command.Do(telling(command.DeleteRange([]byte("w"), []byte("x"))))}, nil), `user anna may not read all keys from "w" to below "x"`},
		{command.Txn(append(exists, command.CompareVersion(w, command.Less, 1)), nil, nil), `user anna may not read the key "w1"`},
		{command.Txn(nil, []*pb.Operation{command.Get(r), command.Get(w)}, nil), `user anna may not read the key "w1"`},
		{command.Compact(1), `user anna does not have the "settings" permission`},
		{command.Purge([]byte("w"), []byte("x")), `user anna does not have the "settings" permission`},
		{command.Purge([]byte("r"), []byte("s")), `user anna may not write all keys from "r" to below "s"`},
		{command.Revert(&pb.Revert{From: []byte("w"), To: []byte("x")}), `user anna may not read all keys from "w" to below "x"`},
		{command.Revert(&pb.Revert{From: []byte("r"), To: []byte("s")}), `user anna may not write all keys from "r" to below "s"`},
		{command.SetQuota(w, 1, 1), `user anna does not have the "settings" permission`},
		{command.ForgetArchive("s3"), `user anna does not have the "settings" permission`},
		{command.ReportArchive(&pb.Archive{}), `user anna does not have the "archive" permission`},
		{command.GrantLease(1000), ""},
		{command.OpenSession(), ""},
		{command.Configure(&pb.Settings{}), `user anna does not have the "settings" permission`},
		{command.SetPassword("anna", "new"), ""},
		{command.SetPassword("ben", "new"), "user anna may not manage users and roles: that requires the role root"},
		{command.GrantRole("anna", Root), "user anna may not manage users and roles: that requires the role root"},
		{command.Enforce(false), "user anna may not manage users and roles: that requires the role root"},
		{token(1, pb.Token_KIND_PROGRAM), ""},
		{token(2, pb.Token_KIND_PROGRAM), "user anna may not manage users and roles: that requires the role root"},
		{token(1, pb.Token_KIND_JOIN), `user anna does not have the "members" permission`},
		{command.RevokeTokens(4, 99), ""},
		{command.RevokeTokens(4, 3), "user anna may not revoke the token 3, which belongs to another user"},
		{command.UseToken(4, 1), "user anna may not manage users and roles: that requires the role root"},
		{command.StageBackup(1, 0, nil), `user anna does not have the "backup" permission`},
		{command.RestoreBackup(1, 1, false), `user anna does not have the "backup" permission`},
		{command.RestoreBackup(1, 1, true), "user anna may not manage users and roles: that requires the role root"},
		{command.RemoveMember("n1", 0, true), "user anna may not run a command that is reserved for nodes"},
		{command.SetMinVersion(9), "user anna may not run a command that is reserved for nodes"},
	} {
		err := rules.Check(anna, test.c)
		if got := fmt.Sprint(err); err == nil && test.says != "" || err != nil && (got != test.says || !errors.As(err, new(*DeniedError))) {
			t.Errorf("%v gave %v, want %q", test.c, err, test.says)
		}
	}
}

// The hash covers every field, including future ones, and all of them survive a round trip through
// the records.
func TestHashCoversEveryField(t *testing.T) {
	seen := map[uint64]string{}
	for _, m := range []proto.Message{&pb.User{}, &pb.Role{}, &pb.Permission{}, &pb.Token{}} {
		fields := m.ProtoReflect().Descriptor().Fields()
		for i := -1; i < fields.Len(); i++ {
			one, name := proto.Clone(m), string(m.ProtoReflect().Descriptor().Name())
			if i >= 0 {
				name += "." + string(fields.Get(i).Name())
				set(t, one.ProtoReflect(), fields.Get(i))
			}
			var hash uint64
			switch one := one.(type) {
			case *pb.User:
				hash = hashUser(one)
			case *pb.Role:
				hash = hashRole(one)
			case *pb.Permission:
				hash = hashRole(&pb.Role{Name: "of one", Permissions: []*pb.Permission{one}})
			case *pb.Token:
				hash = hashToken(one)
			}
			if other, taken := seen[hash]; taken {
				t.Errorf("a change of %s has the hash of %s", name, other)
			}
			seen[hash] = name
		}
	}
}

func set(t *testing.T, m protoreflect.Message, f protoreflect.FieldDescriptor) {
	values := map[protoreflect.Kind]protoreflect.Value{
		protoreflect.StringKind: protoreflect.ValueOfString("y"), protoreflect.BytesKind: protoreflect.ValueOfBytes([]byte("y")),
		protoreflect.BoolKind: protoreflect.ValueOfBool(true), protoreflect.Uint64Kind: protoreflect.ValueOfUint64(9),
		protoreflect.Int64Kind: protoreflect.ValueOfInt64(9), protoreflect.EnumKind: protoreflect.ValueOfEnum(1),
	}
	value, known := values[f.Kind()]
	switch {
	case f.IsList() && f.Message() != nil:
		m.Mutable(f).List().AppendMutable()
	case !known:
		t.Fatalf("the field %s has a kind that no test makes", f.FullName())
	case f.IsList():
		m.Mutable(f).List().Append(value)
	default:
		m.Set(f, value)
	}
}

func TestLoad(t *testing.T) {
	want := base(t)
	got, err := Load(want.Records(), 5)
	if err != nil || got.Hash() != want.Hash() || !got.Enforced() {
		t.Fatalf("loaded, the rules are %v, %v", got, err)
	}
	if u, found := got.UserByID(2); !found || !u.MayRead([]byte("app/x")) || u.MayRead([]byte("b")) {
		t.Error("loaded, a user may do something else")
	}
	root := &pb.User{Id: 1, Name: "root", Roles: []string{Root}}
	for name, bad := range map[string]Records{
		"a user of the future":       {Users: []*pb.User{{Id: 9, Name: "a"}}},
		"a user without id":          {Users: []*pb.User{{Name: "a"}}},
		"users out of order":         {Users: []*pb.User{{Id: 1, Name: "b"}, {Id: 2, Name: "a"}}},
		"two users of one id":        {Users: []*pb.User{{Id: 1, Name: "a"}, {Id: 1, Name: "b"}}},
		"a role that is not there":   {Users: []*pb.User{{Id: 1, Name: "a", Roles: []string{"r"}}}},
		"a role called root":         {Roles: []*pb.Role{{Name: Root}}},
		"tokens out of order":        {Users: []*pb.User{root}, Tokens: []*pb.Token{{Id: 3, User: 1}, {Id: 2, User: 1}}},
		"nobody who can change them": {Enforced: true},
	} {
		if rules, err := Load(bad, 5); err == nil {
			t.Errorf("%s: it made %+v", name, rules)
		}
	}
}
