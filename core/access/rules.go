package access

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// Limits on the size of the rules. Each change copies one of these lists.
const (
	maxUsers       = 10_000
	maxRoles       = 1_000
	maxPermissions = 1_000 // per role
	maxTokens      = 10_000

	// MaxLogins is how many logins a user can have. A further one evicts the oldest.
	MaxLogins = 100
)

// Rules holds the users, roles and tokens. It is immutable: [Rules.Change] returns a new value, and
// the records that its methods return must not be modified. The zero value allows everything.
type Rules struct {
	enforced bool
	changes  uint64
	users    []*User     // ascending by name
	byID     []*User     // the same
	roles    []*pb.Role  // ascending by name, without root
	tokens   []*pb.Token // ascending by id
	sum      uint64      // of the hashes of users, roles and tokens
}

// Enforced reports whether access control is enabled.
func (r *Rules) Enforced() bool { return r.enforced }

// Changes returns the number of changes so far, which callers use to invalidate caches. Recording
// the use of a token does not count.
func (r *Rules) Changes() uint64 { return r.changes }

// User looks up a user by name.
func (r *Rules) User(name string) (*User, bool) {
	at, found := r.findUser(name)
	if !found {
		return nil, false
	}
	return r.users[at], true
}

// UserByID looks up a user by id.
func (r *Rules) UserByID(id uint64) (*User, bool) {
	at, found := r.findID(id)
	if !found {
		return nil, false
	}
	return r.byID[at], true
}

// Users returns all users, sorted by name.
func (r *Rules) Users() []*User { return slices.Clone(r.users) }

// Role looks up a role by name. The role root always exists, and has no explicit permissions.
func (r *Rules) Role(name string) (*pb.Role, bool) {
	if name == Root {
		return &pb.Role{Name: Root}, true
	}
	at, found := findRole(r.roles, name)
	if !found {
		return nil, false
	}
	return r.roles[at], true
}

// Roles returns all roles except root, sorted by name.
func (r *Rules) Roles() []*pb.Role { return slices.Clone(r.roles) }

// Token looks up a token by id, even if it has expired.
func (r *Rules) Token(id uint64) (*pb.Token, bool) {
	at, found := findToken(r.tokens, id)
	if !found {
		return nil, false
	}
	return r.tokens[at], true
}

// Tokens returns all tokens, sorted by id.
func (r *Rules) Tokens() []*pb.Token { return slices.Clone(r.tokens) }

func (r *Rules) findUser(name string) (at int, found bool) {
	return slices.BinarySearchFunc(r.users, name, func(u *User, name string) int { return cmp.Compare(u.Name(), name) })
}

func (r *Rules) findID(id uint64) (at int, found bool) {
	return slices.BinarySearchFunc(r.byID, id, func(u *User, id uint64) int { return cmp.Compare(u.ID(), id) })
}

func findRole(roles []*pb.Role, name string) (at int, found bool) {
	return slices.BinarySearchFunc(roles, name, func(r *pb.Role, name string) int { return cmp.Compare(r.GetName(), name) })
}

func findToken(tokens []*pb.Token, id uint64) (at int, found bool) {
	return slices.BinarySearchFunc(tokens, id, func(t *pb.Token, id uint64) int { return cmp.Compare(t.GetId(), id) })
}

func (r *Rules) sortIDs() {
	r.byID = slices.Clone(r.users)
	slices.SortFunc(r.byID, func(a, b *User) int { return cmp.Compare(a.ID(), b.ID()) })
}

// hasRoot reports whether any user has the role root.
func (r *Rules) hasRoot() bool { return slices.ContainsFunc(r.users, (*User).IsRoot) }

// Records is the stored form of the rules.
type Records struct {
	Enforced bool
	Changes  uint64
	// Each is sorted by name or id.
	Roles  []*pb.Role
	Users  []*pb.User
	Tokens []*pb.Token
}

// Records returns the records from which [Load] rebuilds r. They must not be modified.
func (r *Rules) Records() Records {
	users := make([]*pb.User, len(r.users))
	for i, u := range r.users {
		users[i] = u.record
	}
	return Records{r.enforced, r.changes, r.roles, users, r.tokens}
}

// After returns r as a replacement for the rules before. It keeps the users, roles and tokens of r,
// but whether access is enforced does not change.
func (r *Rules) After(before *Rules) (*Rules, error) {
	n := *r
	n.enforced, n.changes = before.enforced, max(r.changes, before.changes)+1
	if n.enforced && !n.hasRoot() {
		return nil, ErrNoRoot
	}
	return &n, nil
}

var errRecords = errors.New("its users, roles or tokens are inconsistent")

// Load builds rules from records and takes ownership of them. No id may exceed newestID.
func Load(records Records, newestID uint64) (*Rules, error) {
	r := &Rules{enforced: records.Enforced, changes: records.Changes, roles: records.Roles, tokens: records.Tokens}
	for i, role := range records.Roles {
		if i > 0 && role.GetName() <= records.Roles[i-1].GetName() || CheckName(role.GetName()) != nil || role.GetName() == Root {
			return nil, errRecords
		}
		r.sum += hashRole(role)
	}
	for i, u := range records.Users {
		if i > 0 && u.GetName() <= records.Users[i-1].GetName() || CheckName(u.GetName()) != nil || u.GetId() == 0 || u.GetId() > newestID {
			return nil, errRecords
		}
		for _, role := range u.GetRoles() {
			if _, found := r.Role(role); !found {
				return nil, errRecords
			}
		}
		r.users = append(r.users, newUser(u, r.roles))
		r.sum += hashUser(u)
	}
	r.sortIDs()
	for i := 1; i < len(r.byID); i++ {
		if r.byID[i].ID() == r.byID[i-1].ID() {
			return nil, errRecords
		}
	}
	for i, t := range records.Tokens {
		if i > 0 && t.GetId() <= records.Tokens[i-1].GetId() || t.GetId() == 0 || t.GetId() > newestID {
			return nil, errRecords
		}
		r.sum += hashToken(t)
	}
	if r.enforced && !r.hasRoot() {
		return nil, errRecords
	}
	return r, nil
}

// Hash returns a value that is the same on all replicas with the same rules, whatever their
// release. Protobuf's encoding is not stable enough for that, so records are hashed in a fixed
// layout that must not change: every field is included, with its length.
func (r *Rules) Hash() uint64 {
	enforced := uint64(0)
	if r.enforced {
		enforced = 1
	}
	return xxhash.Sum64(appendNumbers(nil, 'r', enforced, r.changes, r.sum))
}

func hashUser(u *pb.User) uint64 {
	b := appendStrings(appendNumbers(nil, 'u', u.GetId()), u.GetName(), u.GetPassword())
	b = appendStrings(appendNumbers(b, 'r', uint64(len(u.GetRoles()))), u.GetRoles()...)
	if u.GetEtcdPassword() != "" { // the hashes of users from before this field stay the same
		b = appendStrings(b, u.GetEtcdPassword())
	}
	if u.GetNoPassword() { // likewise
		b = appendNumbers(b, 0)
	}
	return xxhash.Sum64(b)
}

func hashRole(r *pb.Role) uint64 {
	b := appendStrings(appendNumbers(nil, 'o', uint64(len(r.GetPermissions())), uint64(len(r.GetRights()))), r.GetName())
	for _, p := range r.GetPermissions() {
		may := uint64(0)
		if p.GetRead() {
			may++
		}
		if p.GetWrite() {
			may += 2
		}
		b = appendNumbers(appendStrings(b, string(p.GetFrom()), string(p.GetTo())), 'p', may)
	}
	for _, right := range r.GetRights() {
		b = appendNumbers(b, 'i', uint64(right))
	}
	return xxhash.Sum64(b)
}

func hashToken(t *pb.Token) uint64 {
	b := appendNumbers(nil, 't', t.GetId(), t.GetUser(), uint64(t.GetKind()),
		uint64(t.GetCreatedMs()), uint64(t.GetEndsMs()), uint64(t.GetUsedMs()))
	b = appendStrings(b, t.GetName(), string(t.GetSecretHash()))
	if t.GetPasswordUser() != 0 { // the hashes of tokens from before this field stay the same
		b = appendNumbers(b, 'p', t.GetPasswordUser())
	}
	return xxhash.Sum64(b)
}

func appendNumbers(b []byte, kind byte, values ...uint64) []byte {
	b = append(b, kind)
	for _, v := range values {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return b
}

func appendStrings(b []byte, values ...string) []byte {
	for _, v := range values {
		b = append(binary.AppendUvarint(b, uint64(len(v))), v...)
	}
	return b
}
