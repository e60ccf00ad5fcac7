package accessdiff

import (
	"fmt"
	"testing"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

func example(change func(*access.Records)) client.AccessRules {
	r := access.Records{
		Roles:  []*pb.Role{{Name: "app", Permissions: []*pb.Permission{{From: []byte("app/"), To: []byte("app0"), Read: true}}}},
		Users:  []*pb.User{{Id: 1, Name: "anna", Roles: []string{"app"}, Password: "hash"}},
		Tokens: []*pb.Token{{Id: 2, User: 1, Kind: pb.Token_KIND_PROGRAM, Name: "ci", CreatedMs: 5}},
	}
	change(&r)
	return FromRecords(r)
}

func TestCompare(t *testing.T) {
	now := example(func(*access.Records) {})
	for _, test := range []struct {
		name                   string
		source                 func(*access.Records)
		taken, left, differing string
	}{
		{"a used token", func(r *access.Records) { r.Tokens[0].UsedMs = 9 }, "[]", "[]", "[]"},
		{"an expired token", func(r *access.Records) { r.Tokens = append(r.Tokens, &pb.Token{Id: 3, User: 1, EndsMs: 1}) }, "[]", "[]", "[]"},
		{
			"another password", func(r *access.Records) { r.Users[0].Password = "other" },
			"[user anna gains: the source's password user anna loses: its present password]",
			"[user anna keeps: its present password user anna does not get: the source's password]", "[user anna]",
		},
		{
			"another token with the same id", func(r *access.Records) { r.Tokens[0].CreatedMs++ },
			"[user anna gains: token 2 (ci) user anna loses: token 2 (ci)]",
			"[user anna keeps: token 2 (ci) user anna does not get: token 2 (ci)]", "[]",
		},
		{
			"a wider role", func(r *access.Records) { r.Roles[0].Permissions[0].Write = true },
			"[user anna gains: write app/* role app gains: write app/*]",
			"[user anna does not get: write app/* role app does not get: write app/*]", "[user anna role app]",
		},
		{
			"no user", func(r *access.Records) { r.Users, r.Tokens = nil, nil },
			"[user anna loses: account, role app, read app/*, its present password, token 2 (ci)]",
			"[user anna keeps: account, role app, read app/*, its present password, token 2 (ci)]", "[user anna]",
		},
		{
			"an unprintable name", func(r *access.Records) {
				r.Roles = append(r.Roles, &pb.Role{Name: "a\nb", Rights: []pb.Right{pb.Right_RIGHT_ARCHIVE}})
			},
			`[role "a\nb" gains: definition, permission archive]`, `[role "a\nb" does not get: definition, permission archive]`, `[role "a\nb"]`,
		},
	} {
		source := example(test.source)
		got := [3]string{fmt.Sprint(Compare(now, source, source)), fmt.Sprint(Compare(now, now, source)), fmt.Sprint(Differing(now, source))}
		if want := [3]string{test.taken, test.left, test.differing}; got != want {
			t.Errorf("%s: got %q, want %q", test.name, got, want)
		}
	}
}

// An older release reports no ids, so any password may change.
func TestUnknownPasswordIsNotEqual(t *testing.T) {
	now, source := example(func(*access.Records) {}), example(func(*access.Records) {})
	now.PasswordIDs = nil
	if got := Compare(now, source, source); len(got) != 2 {
		t.Errorf("got %v, want a gain and a loss", got)
	}
}

func TestCheckAnnounced(t *testing.T) {
	source := example(func(*access.Records) {})
	changes := Compare(example(func(r *access.Records) { r.Tokens = nil }), source, source)
	if err := CheckAnnounced(changes, changes); err != nil {
		t.Error(err)
	}
	if CheckAnnounced(nil, changes) == nil {
		t.Error("a token that was revoked after the announcement returns")
	}
	more := Compare(example(func(r *access.Records) { r.Tokens, r.Users[0].Roles = nil, nil }), source, source)
	if CheckAnnounced(changes, more) == nil {
		t.Error("a user who was announced to gain a token also gains a role")
	}
	if CheckAnnounced(changes, append(changes, Change{User("ben"), Gains, []string{"account"}})) == nil {
		t.Error("a gain passes behind one that was announced")
	}
}
