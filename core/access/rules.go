package access

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// How many there can be. Each change copies a list of them.
const (
	maxUsers       = 10_000
	maxRoles       = 1_000
	maxPermissions = 1_000 // of a role
	maxTokens      = 10_000
	maxLogins      = 100 // of a user; the oldest makes room
)

// Rules say who may do what. They never change: [Rules.Change] returns others. Records that
// they return must not be written to. The zero value lets everybody do everything.
type Rules struct {
	enforced bool
	changes  uint64
	users    []*User     // ascending by name
	byID     []*User     // the same
	roles    []*pb.Role  // ascending by name, without root
	tokens   []*pb.Token // ascending by id
	sum      uint64      // of the hashes of users, roles and tokens
}

// Enforced says whether somebody who asks must be a user who may do so.
func (r *Rules) Enforced() bool { return r.enforced }

// Changes counts the changes, so that who remembers something of the rules knows when to look
// again. To note when a token was used is none.
func (r *Rules) Changes() uint64 { return r.changes }

// User finds one by name.
func (r *Rules) User(name string) (*User, bool) {
	at, found := r.findUser(name)
	if !found {
		return nil, false
	}
	return r.users[at], true
}

// UserByID finds one by id.
func (r *Rules) UserByID(id uint64) (*User, bool) {
	at, found := r.findID(id)
	if !found {
		return nil, false
	}
	return r.byID[at], true
}

// Users returns all, ascending by name.
func (r *Rules) Users() []*User { return slices.Clone(r.users) }

// Role finds one by name. The role root always exists, and has no permissions.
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

// Roles returns all but root, ascending by name.
func (r *Rules) Roles() []*pb.Role { return slices.Clone(r.roles) }

// Token finds one by id, also one that has ended.
func (r *Rules) Token(id uint64) (*pb.Token, bool) {
	at, found := findToken(r.tokens, id)
	if !found {
		return nil, false
	}
	return r.tokens[at], true
}

// Tokens returns all, ascending by id.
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

// hasRoot says whether somebody can manage users.
func (r *Rules) hasRoot() bool { return slices.ContainsFunc(r.users, (*User).IsRoot) }

// Records are what rules are kept as.
type Records struct {
	Enforced bool
	Changes  uint64
	// Each ascending, by name or id.
	Roles  []*pb.Role
	Users  []*pb.User
	Tokens []*pb.Token
}

// Records returns what [Load] makes the same rules of. They must not be written to.
func (r *Rules) Records() Records {
	users := make([]*pb.User, len(r.users))
	for i, u := range r.users {
		users[i] = u.record
	}
	return Records{r.enforced, r.changes, r.roles, users, r.tokens}
}

// After returns the same users, roles and tokens as those of a cluster that had others before.
// Whether they are enforced is the cluster's, and stays.
func (r *Rules) After(before *Rules) (*Rules, error) {
	n := *r
	n.enforced, n.changes = before.enforced, max(r.changes, before.changes)+1
	if n.enforced && !n.hasRoot() {
		return nil, ErrNoRoot
	}
	return &n, nil
}

var errRecords = errors.New("its users, roles or tokens are inconsistent")

// Load makes rules of records, which belong to it from then on. No id is above the newest.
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
		r.users = append(r.users, userWith(u, r.roles))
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

// Hash is the same on all replicas that have the same rules, of whichever release they are. So
// how records are laid out for it is a promise, which the encoding of protobuf is not: every
// field is there, each with its length.
func (r *Rules) Hash() uint64 {
	enforced := uint64(0)
	if r.enforced {
		enforced = 1
	}
	return xxhash.Sum64(numbers(nil, 'r', enforced, r.changes, r.sum))
}

func hashUser(u *pb.User) uint64 {
	b := text(numbers(nil, 'u', u.GetId()), u.GetName(), u.GetPassword())
	return xxhash.Sum64(text(numbers(b, 'r', uint64(len(u.GetRoles()))), u.GetRoles()...))
}

func hashRole(r *pb.Role) uint64 {
	b := text(numbers(nil, 'o', uint64(len(r.GetPermissions())), uint64(len(r.GetRights()))), r.GetName())
	for _, p := range r.GetPermissions() {
		may := uint64(0)
		if p.GetRead() {
			may++
		}
		if p.GetWrite() {
			may += 2
		}
		b = numbers(text(b, string(p.GetFrom()), string(p.GetTo())), 'p', may)
	}
	for _, right := range r.GetRights() {
		b = numbers(b, 'i', uint64(right))
	}
	return xxhash.Sum64(b)
}

func hashToken(t *pb.Token) uint64 {
	b := numbers(nil, 't', t.GetId(), t.GetUser(), uint64(t.GetKind()),
		uint64(t.GetCreatedMs()), uint64(t.GetEndsMs()), uint64(t.GetUsedMs()))
	return xxhash.Sum64(text(b, t.GetName(), string(t.GetSecretHash())))
}

func numbers(b []byte, kind byte, values ...uint64) []byte {
	b = append(b, kind)
	for _, v := range values {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return b
}

func text(b []byte, values ...string) []byte {
	for _, v := range values {
		b = append(binary.AppendUvarint(b, uint64(len(v))), v...)
	}
	return b
}
