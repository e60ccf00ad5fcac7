package accessdiff

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/httpapi"
)

// A grant is one thing that a subject has.
type grant struct {
	text string
	id   string // tells credentials with the same text apart
}

// The texts of the grants that describe rewords.
const (
	password = "password"
	login    = "login"
)

func grantsOf(r client.AccessRules) map[Subject][]grant {
	all, allowed := map[Subject][]grant{}, map[string][]grant{}
	for _, role := range r.Roles {
		if role.Name != access.Root {
			allowed[role.Name] = permissions(role)
			all[Role(role.Name)] = append([]grant{{text: "definition"}}, allowed[role.Name]...)
		}
	}
	for _, u := range r.Users {
		has := []grant{{text: "account"}} // which is enough for a client certificate
		for _, role := range u.Roles {
			has = append(append(has, grant{text: Role(role).String()}), allowed[role]...)
		}
		if u.HasPassword {
			has = append(has, grant{password, r.PasswordIDs[u.Name]})
		}
		all[User(u.Name)] = has
	}
	for _, t := range r.Tokens {
		if t.Ends == nil || t.Ends.After(time.Now()) {
			owner := User(cmp.Or(t.User, "-")) // a join token may have none
			all[owner] = append(all[owner], tokenGrant(t))
		}
	}
	return all
}

func permissions(role api.Role) (all []grant) {
	for _, p := range role.Permissions {
		if p.Access != api.AccessWrite {
			all = append(all, grant{text: "read " + Keys(p)})
		}
		if p.Access != api.AccessRead {
			all = append(all, grant{text: "write " + Keys(p)})
		}
	}
	for _, right := range slices.Concat(role.Rights, role.MoreRights) {
		all = append(all, grant{text: "permission " + right})
	}
	return all
}

// tokenGrant identifies a token by its creation time too, because all clusters assign the same ids.
func tokenGrant(t api.Token) grant {
	g := grant{"token " + t.ID, fmt.Sprint(t.ID, " ", t.Created.UnixMilli())}
	switch {
	case t.Name != "":
		g.text += " (" + quoted(t.Name) + ")"
	case t.Kind == api.TokenLogin:
		g.text = login
	}
	if t.Kind == api.TokenJoin {
		g.text = "join " + g.text
	}
	return g
}

// Survives reports whether the token with an id in before is also in after.
func Survives(id uint64, before, after client.AccessRules) bool {
	at := slices.IndexFunc(before.Tokens, func(t api.Token) bool { return t.ID == strconv.FormatUint(id, 10) })
	return at >= 0 && slices.ContainsFunc(after.Tokens, func(t api.Token) bool { return tokenGrant(t) == tokenGrant(before.Tokens[at]) })
}

// Keys describes the keys that a permission covers.
func Keys(p api.Permission) string {
	switch {
	case p.From == "" && p.To == "":
		return "all keys"
	case p == api.OneKey(p.Access, p.From):
		return quoted(p.From)
	case p == api.WithPrefix(p.Access, p.From):
		return quoted(p.From) + "*"
	case p.To == "":
		return quoted(p.From) + " and after"
	}
	return quoted(p.From) + " up to " + quoted(p.To) + " (exclusive)"
}

// quoted quotes a name or a key that would be ambiguous or unprintable.
func quoted(text string) string {
	special := func(r rune) bool { return r == ' ' || r == '*' || !unicode.IsPrint(r) }
	if text == "" || text[0] == '"' || !utf8.ValidString(text) || strings.ContainsFunc(text, special) {
		return strconv.Quote(text)
	}
	return text
}

// FromRecords returns stored rules as a cluster would report them.
func FromRecords(stored access.Records) client.AccessRules {
	r := client.AccessRules{Enforced: stored.Enforced, PasswordIDs: map[string]string{}}
	for _, role := range stored.Roles {
		r.Roles = append(r.Roles, httpapi.RoleOf(role))
	}
	names := map[uint64]string{}
	for _, u := range stored.Users {
		names[u.GetId()], r.PasswordIDs[u.GetName()] = u.GetName(), access.PasswordID(u.GetPassword())
		r.Users = append(r.Users, api.User{Name: u.GetName(), Roles: u.GetRoles(), HasPassword: u.GetPassword() != ""})
	}
	kinds := map[pb.Token_Kind]string{pb.Token_KIND_PROGRAM: api.TokenProgram, pb.Token_KIND_LOGIN: api.TokenLogin, pb.Token_KIND_JOIN: api.TokenJoin}
	for _, t := range stored.Tokens {
		token := api.Token{
			ID: strconv.FormatUint(t.GetId(), 10), User: names[t.GetUser()], Kind: kinds[t.GetKind()], Name: t.GetName(), Created: time.UnixMilli(t.GetCreatedMs()),
		}
		if t.GetEndsMs() != 0 {
			token.Ends = new(time.UnixMilli(t.GetEndsMs()))
		}
		r.Tokens = append(r.Tokens, token)
	}
	return r
}

// Restored returns what a restore takes of r: all but the join tokens.
func Restored(r client.AccessRules) client.AccessRules {
	r.Tokens = slices.DeleteFunc(slices.Clone(r.Tokens), func(t api.Token) bool { return t.Kind == api.TokenJoin })
	return r
}
