package api

import (
	"errors"
	"time"
)

// The types for authentication and authorization. User and role names are escaped in paths.

// HeaderUser is the id of the user on whose behalf a node forwards a request. Only nodes of
// the cluster can send it.
const HeaderUser = "Keyval-User"

// HeaderLoginKey is the key that decrypts a login cookie. POST /login returns it with the cookie,
// and the cookie authenticates only requests that send it back.
const HeaderLoginKey = "Keyval-Login-Key"

// Access is the response to GET /access and the body of PATCH /access.
type Access struct {
	// Enforced reports whether clients must authenticate and have permission for their
	// requests.
	Enforced bool `json:"enforced"`
}

// User is the response to GET /users/{name}.
type User struct {
	Name  string   `json:"name"`
	Roles []string `json:"roles"`
	// HasPassword is false for a user who has only tokens or a certificate.
	HasPassword bool `json:"has_password"`
}

// Users is the response to GET /users.
type Users struct {
	Users []User `json:"users"`
	// PasswordIDs has an opaque value for each user with a password, which changes whenever that is set.
	PasswordIDs map[string]string `json:"password_ids,omitempty"`
}

// NewUser is the body of POST /users.
type NewUser struct {
	Name string `json:"name"`
	// Password may be empty; the user then cannot log in with a password.
	Password string `json:"password,omitempty"`
	// PasswordHash replaces Password when only a hash is known: argon2id or bcrypt, in the
	// form that other programs store.
	PasswordHash string   `json:"password_hash,omitempty"`
	Roles        []string `json:"roles,omitempty"`
}

// Password is the body of PUT /users/{name}/password. Users who change their own password must
// also send the current one, unless they have the root role.
type Password struct {
	Password string `json:"password,omitempty"`
	// PasswordHash is as in [NewUser]. It requires the root role.
	PasswordHash string `json:"password_hash,omitempty"`
	Current      string `json:"current,omitempty"`
}

// Values of [Permission.Access].
const (
	AccessRead      = "read"
	AccessWrite     = "write"
	AccessReadWrite = "readwrite"
)

// Permission gives a role access to a range of keys. Its JSON is one of
//
//	{"access","key"}
//	{"access","prefix"}
//	{"access","from","to"}
//
// with "encoding" as described at [Base64]. An empty "prefix" means all keys, as do an empty
// "from" and "to" together. An empty "to" means no upper bound.
type Permission struct {
	// Access is AccessRead, AccessWrite or AccessReadWrite.
	Access string
	// From and To delimit the keys as [From, To).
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

// OneKey returns the permission for a single key.
func OneKey(access, key string) Permission { return Permission{access, key, key + "\x00"} }

// WithPrefix returns the permission for all keys that begin with prefix.
func WithPrefix(access, prefix string) Permission {
	return Permission{access, prefix, PrefixEnd(prefix)}
}

// PrefixEnd returns the first key after all keys with the prefix, or "" if there is none.
func PrefixEnd(prefix string) string {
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
	case p.To == PrefixEnd(p.From):
		j.Prefix = &p.From
	default:
		j.From, j.To = &p.From, &p.To
	}
	j.Encoding = encode(j.Key, j.Prefix, j.From, j.To)
	return marshal(j)
}

// UnmarshalJSON implements [json.Unmarshaler]. It rejects what no server would accept.
func (p *Permission) UnmarshalJSON(b []byte) error {
	var j jsonPermission
	if err := UnmarshalRequest(b, &j); err != nil {
		return err
	}
	if j.Access != AccessRead && j.Access != AccessWrite && j.Access != AccessReadWrite {
		return errors.New("access must be read, write or readwrite")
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
		return errors.New("a permission needs a non-empty key, a prefix, or a range from one key to a later one")
	}
	return nil
}

// Rights cover operations other than reading and writing keys.
const (
	// RightMembers allows adding nodes to the cluster and removing them.
	RightMembers = "members"
	// RightSettings allows changing the cluster's settings.
	RightSettings = "settings"
	// RightBackup allows backing up and restoring all data.
	RightBackup = "backup"
	// RightArchive allows reading backups and the log, and reporting about archives, but no restore.
	// RightBackup allows the same.
	RightArchive = "archive"
	// RightMetrics allows reading the status of nodes, but no keys.
	RightMetrics = "metrics"
)

// Role is the response to GET /roles/{name} and the body of POST /roles. The root role may do
// everything, and lists neither permissions nor rights.
type Role struct {
	Name        string       `json:"name"`
	Permissions []Permission `json:"permissions"`
	Rights      []string     `json:"rights"`
	// MoreRights holds [RightArchive] and any later ones. Clients may rely on Rights having only the first four.
	MoreRights []string `json:"more_rights,omitempty"`
}

// Roles is the response to GET /roles.
type Roles struct {
	Roles []Role `json:"roles"`
}

// Grant is the body of POST /roles/{name}/grant and POST /roles/{name}/revoke: a permission, a
// right, or both. A permission is identified by its keys: granting one for the same keys
// replaces it, and revoking ignores its Access.
type Grant struct {
	Permission *Permission `json:"permission,omitempty"`
	Right      string      `json:"right,omitempty"`
}

// Kinds of a [Token].
const (
	// TokenProgram is a token for a program.
	TokenProgram = "program"
	// TokenLogin is a token created by logging in.
	TokenLogin = "login"
	// TokenJoin only lets machines join the cluster.
	TokenJoin = "join"
)

// Token is the response to POST /tokens and POST /login, and an item of [Tokens].
type Token struct {
	ID   string `json:"id"`
	User string `json:"user,omitempty"`
	Kind string `json:"kind"`
	Name string `json:"name,omitempty"`
	// Secret is sent as Authorization: Bearer SECRET. It appears only in the response that
	// creates the token.
	Secret  string     `json:"secret,omitempty"`
	Created time.Time  `json:"created"`
	Ends    *time.Time `json:"ends,omitempty"` // absent if it never expires
	Used    *time.Time `json:"used,omitempty"` // last use, to the hour; absent if never used
}

// Tokens is the response to GET /tokens: the caller's tokens, or with ?all=true those of all
// users.
type Tokens struct {
	Tokens []Token `json:"tokens"`
}

// NewToken is the body of POST /tokens.
type NewToken struct {
	Name string `json:"name,omitempty"`
	// User is the token's owner; empty means the caller.
	User string `json:"user,omitempty"`
	// Kind is TokenProgram (the default) or TokenJoin.
	Kind string `json:"kind,omitempty"`
	// TTL is the token's lifetime in seconds. Zero means no expiry, or one hour for TokenJoin.
	TTL uint64 `json:"ttl,omitempty"`
}

// Login is the body of POST /login. The response is a [Token], which a browser keeps as a
// cookie that needs [HeaderLoginKey]. DELETE /login ends the login.
type Login struct {
	Name     string `json:"name"`
	Password string `json:"password"`
	// Token is an existing token, used instead of a name and a password. The browser keeps
	// that token, and the response does not repeat its secret. DELETE /login makes the browser
	// forget it, but does not revoke it.
	Token string `json:"token,omitempty"`
	// TTL is the login's lifetime in seconds. Zero means 30 days.
	TTL uint64 `json:"ttl,omitempty"`
}

// Self is the response to GET /login: the caller's identity as the node sees it.
type Self struct {
	// Name is empty while access is not enforced.
	Name     string `json:"name,omitempty"`
	Enforced bool   `json:"enforced"`
	// Roles are the user's roles.
	Roles []string `json:"roles,omitempty"`
	// Rights are the rights that those roles grant.
	Rights []string `json:"rights,omitempty"`
}
