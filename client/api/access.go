package api

import (
	"errors"
	"time"
)

// The types here are about who may do what. Names of users and roles stand in paths escaped.

// HeaderUser is the id of the user for whom a node passes on a request. Nobody but a node of
// the cluster can send it.
const HeaderUser = "Keyval-User"

// HeaderLoginKey is the key that decrypts a login cookie. POST /login returns it with the cookie,
// and the cookie authenticates only requests that send it back.
const HeaderLoginKey = "Keyval-Login-Key"

// Access answers GET /access. The body of PATCH /access has Enforced alone.
type Access struct {
	// Enforced says whether whoever asks must log in, and have the right to it.
	Enforced bool `json:"enforced"`
}

// User answers GET /users/{name}.
type User struct {
	Name  string   `json:"name"`
	Roles []string `json:"roles"`
	// HasPassword is false for a user who has tokens or a certificate alone.
	HasPassword bool `json:"has_password"`
}

// Users answers GET /users.
type Users struct {
	Users []User `json:"users"`
}

// NewUser is the body of POST /users.
type NewUser struct {
	Name string `json:"name"`
	// Password may be empty: such a user cannot log in with one.
	Password string `json:"password,omitempty"`
	// PasswordHash is in place of Password for who knows no more: argon2id or bcrypt, as other
	// programs keep it.
	PasswordHash string   `json:"password_hash,omitempty"`
	Roles        []string `json:"roles,omitempty"`
}

// Password is the body of PUT /users/{name}/password. Whoever changes their own sends the
// present one too, unless they have the role root.
type Password struct {
	Password string `json:"password,omitempty"`
	// PasswordHash is as in [NewUser]. It takes the role root.
	PasswordHash string `json:"password_hash,omitempty"`
	Current      string `json:"current,omitempty"`
}

// What a [Permission] allows.
const (
	AccessRead      = "read"
	AccessWrite     = "write"
	AccessReadWrite = "readwrite"
)

// Permission is what a role may do with some keys. Its JSON is one of
//
//	{"access","key"}
//	{"access","prefix"}
//	{"access","from","to"}
//
// with "encoding" as [Base64] says. A "prefix" that is empty is all keys; so is "from" with
// "to" that are both empty. An empty "to" means all keys that follow.
type Permission struct {
	// Access is AccessRead, AccessWrite or AccessReadWrite.
	Access string
	// From and To are the first key, and the one behind the last.
	From, To string
}

type jsonPermission struct {
	Access   string  `json:"access"`
	Key      *string `json:"key,omitempty"`
	Prefix   *string `json:"prefix,omitempty"`
	From     *string `json:"from,omitempty"`
	To       *string `json:"to,omitempty"`
	Encoding string  `json:"encoding,omitempty"`
}

// OneKey is the permission for a single key.
func OneKey(access, key string) Permission { return Permission{access, key, key + "\x00"} }

// WithPrefix is the permission for all keys that begin with a prefix.
func WithPrefix(access, prefix string) Permission { return Permission{access, prefix, behind(prefix)} }

// behind is the first key behind all that begin with a prefix; empty if none is.
func behind(prefix string) string {
	for n := len(prefix); n > 0; n-- {
		if last := prefix[n-1]; last < 0xff {
			return prefix[:n-1] + string([]byte{last + 1})
		}
	}
	return ""
}

// MarshalJSON implements [json.Marshaler].
func (p Permission) MarshalJSON() ([]byte, error) {
	j := jsonPermission{Access: p.Access}
	switch {
	case p.To == p.From+"\x00":
		j.Key = &p.From
	case p.To == behind(p.From):
		j.Prefix = &p.From
	default:
		j.From, j.To = &p.From, &p.To
	}
	j.Encoding = encode(j.Key, j.Prefix, j.From, j.To)
	return marshal(j)
}

// UnmarshalJSON implements [json.Unmarshaler]. It refuses what no server would take.
func (p *Permission) UnmarshalJSON(b []byte) error {
	var j jsonPermission
	if err := unmarshalRequest(b, &j); err != nil {
		return err
	}
	if j.Access != AccessRead && j.Access != AccessWrite && j.Access != AccessReadWrite {
		return errors.New("access is read, write or readwrite")
	}
	if err := decode(j.Encoding, j.Key, j.Prefix, j.From, j.To); err != nil {
		return err
	}
	switch {
	case j.Key != nil && j.Prefix == nil && j.From == nil && j.To == nil && *j.Key != "":
		*p = OneKey(j.Access, *j.Key)
	case j.Prefix != nil && j.Key == nil && j.From == nil && j.To == nil:
		*p = WithPrefix(j.Access, *j.Prefix)
	case j.From != nil && j.To != nil && j.Key == nil && j.Prefix == nil && (*j.To == "" || *j.From < *j.To):
		*p = Permission{j.Access, *j.From, *j.To}
	default:
		return errors.New("a permission is for a key, which is not empty, or for a prefix, or from one key to a later one")
	}
	return nil
}

// Rights for what is no key.
const (
	// RightMembers is to admit nodes to the cluster, and to remove them.
	RightMembers = "members"
	// RightSettings is to change the cluster's settings.
	RightSettings = "settings"
	// RightBackup is to read everything at once, and to put it back.
	RightBackup = "backup"
	// RightMetrics is to read how the nodes are, and no key.
	RightMetrics = "metrics"
)

// Role answers GET /roles/{name}, and is the body of POST /roles. The role root may do
// everything, and has neither permissions nor rights.
type Role struct {
	Name        string       `json:"name"`
	Permissions []Permission `json:"permissions"`
	Rights      []string     `json:"rights"`
}

// Roles answers GET /roles.
type Roles struct {
	Roles []Role `json:"roles"`
}

// Grant is the body of POST /roles/{name}/grant and of POST /roles/{name}/revoke: a
// permission, a right, or both. A permission is known by its keys: to grant one for the same
// keys replaces it, and its Access does not matter when it is revoked.
type Grant struct {
	Permission *Permission `json:"permission,omitempty"`
	Right      string      `json:"right,omitempty"`
}

// Kinds of a [Token].
const (
	// TokenProgram is made for a program.
	TokenProgram = "program"
	// TokenLogin is made by logging in.
	TokenLogin = "login"
	// TokenJoin is for machines that join the cluster, and nothing else.
	TokenJoin = "join"
)

// Token is in the answer to GET /tokens, and answers POST /tokens and POST /login.
type Token struct {
	ID   string `json:"id"`
	User string `json:"user,omitempty"`
	Kind string `json:"kind"`
	Name string `json:"name,omitempty"`
	// Secret is what the token is sent as: Authorization: Bearer SECRET. Only the answer
	// that makes a token has it.
	Secret  string     `json:"secret,omitempty"`
	Created time.Time  `json:"created"`
	Ends    *time.Time `json:"ends,omitempty"` // absent if it does not
	Used    *time.Time `json:"used,omitempty"` // to the hour; absent if it was not
}

// Tokens answers GET /tokens, which has one's own; GET /tokens?all=true has everybody's.
type Tokens struct {
	Tokens []Token `json:"tokens"`
}

// NewToken is the body of POST /tokens.
type NewToken struct {
	Name string `json:"name,omitempty"`
	// User is whom the token is for; empty for oneself.
	User string `json:"user,omitempty"`
	// Kind is TokenProgram, if it is empty, or TokenJoin.
	Kind string `json:"kind,omitempty"`
	// TTL is in how many seconds it ends; 0 is never, and an hour for TokenJoin.
	TTL uint64 `json:"ttl,omitempty"`
}

// Login is the body of POST /login. The answer is a [Token], and a browser keeps it as a
// cookie, which needs [HeaderLoginKey]. DELETE /login ends it.
type Login struct {
	Name     string `json:"name"`
	Password string `json:"password"`
	// Token is one that its user has, in place of a name and a password. The browser keeps that
	// one, and the answer does not repeat its secret. DELETE /login has it forgotten, not revoked.
	Token string `json:"token,omitempty"`
	// TTL is in how many seconds the login ends; 0 is after 30 days.
	TTL uint64 `json:"ttl,omitempty"`
}

// Self answers GET /login: who asks, as the node sees it.
type Self struct {
	// Name is empty while access is not enforced.
	Name     string `json:"name,omitempty"`
	Enforced bool   `json:"enforced"`
	// Roles are those of the user.
	Roles []string `json:"roles,omitempty"`
	// Rights are what they allow beside keys.
	Rights []string `json:"rights,omitempty"`
}
