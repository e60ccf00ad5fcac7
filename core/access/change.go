package access

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// Change returns the rules after applying c, or one of the package's errors. A new user or token
// gets the id next, and then given is true.
func (r *Rules) Change(c *pb.ChangeAccess, next uint64) (changed *Rules, given bool, err error) {
	n := *r
	n.changes++
	switch change := c.GetChange().(type) {
	case *pb.ChangeAccess_AddUser:
		given, err = true, n.addUser(change.AddUser, next)
	case *pb.ChangeAccess_DeleteUser:
		err = n.deleteUser(change.DeleteUser, c.GetRevokeDerived())
	case *pb.ChangeAccess_SetPassword:
		err = n.setPassword(change.SetPassword)
	case *pb.ChangeAccess_GrantRole:
		err = n.grantRole(change.GrantRole)
	case *pb.ChangeAccess_RevokeRole:
		err = n.revokeRole(change.RevokeRole)
	case *pb.ChangeAccess_AddRole:
		err = n.addRole(change.AddRole)
	case *pb.ChangeAccess_DeleteRole:
		err = n.deleteRole(change.DeleteRole)
	case *pb.ChangeAccess_Grant:
		err = n.grant(change.Grant)
	case *pb.ChangeAccess_Revoke:
		err = n.revoke(change.Revoke)
	case *pb.ChangeAccess_AddToken:
		given, err = true, n.addToken(change.AddToken, next)
	case *pb.ChangeAccess_RevokeTokens:
		n.dropTokens(func(t *pb.Token) bool { return slices.Contains(change.RevokeTokens.GetIds(), t.GetId()) })
	case *pb.ChangeAccess_UseToken:
		n.changes--
		n.useToken(change.UseToken)
	case *pb.ChangeAccess_Enforce:
		n.enforced = change.Enforce.GetOn()
	default:
		err = fmt.Errorf("%w: the change is empty", ErrPermission)
	}
	if err == nil && n.enforced && !n.hasRoot() {
		err = ErrNoRoot
	}
	if err != nil {
		return r, false, err
	}
	return &n, given, nil
}

// CheckName validates the name of a user, role or token. Names appear in logs and on terminals,
// where they must be unambiguous. The state machine also refuses colons before version 5.
func CheckName(name string) error {
	if name == "" || len(name) > 256 || !utf8.ValidString(name) || strings.TrimSpace(name) != name ||
		strings.ContainsFunc(name, func(c rune) bool { return !unicode.IsPrint(c) }) {
		return fmt.Errorf("%w, got %s", ErrName, quote(name))
	}
	return nil
}

func (r *Rules) addUser(u *pb.User, id uint64) error {
	if err := CheckName(u.GetName()); err != nil {
		return err
	}
	if _, found := r.findUser(u.GetName()); found {
		return fmt.Errorf("%w: %s", ErrUserExists, u.GetName())
	}
	if len(r.users) >= maxUsers {
		return fmt.Errorf("%w: %d users", ErrTooMany, maxUsers)
	}
	record := proto.CloneOf(u)
	record.Id = id
	slices.Sort(record.Roles)
	record.Roles = slices.Compact(record.Roles)
	for _, role := range record.GetRoles() {
		if _, found := r.Role(role); !found {
			return fmt.Errorf("%w: %s", ErrNoRole, role)
		}
	}
	r.putUser(record)
	return nil
}

// putUser adds a user, or replaces the one of that name and id.
func (r *Rules) putUser(record *pb.User) {
	u := newUser(record, r.roles)
	at, replaces := r.findUser(record.GetName())
	atID, _ := r.findID(record.GetId())
	if replaces {
		r.sum -= hashUser(r.users[at].record)
		r.users, r.byID = slices.Clone(r.users), slices.Clone(r.byID)
		r.users[at], r.byID[atID] = u, u
	} else {
		r.users = slices.Insert(slices.Clone(r.users), at, u)
		r.byID = slices.Insert(slices.Clone(r.byID), atID, u)
	}
	r.sum += hashUser(record)
}

// changeUser applies change to a copy of a user's record.
func (r *Rules) changeUser(name string, change func(*pb.User) error) error {
	u, found := r.User(name)
	if !found {
		return fmt.Errorf("%w: %s", ErrNoUser, quote(name))
	}
	record := proto.CloneOf(u.record)
	if err := change(record); err != nil {
		return err
	}
	r.putUser(record)
	return nil
}

func (r *Rules) deleteUser(name string, revokeDerived bool) error {
	at, found := r.findUser(name)
	if !found {
		return fmt.Errorf("%w: %s", ErrNoUser, quote(name))
	}
	u := r.users[at]
	atID, _ := r.findID(u.ID())
	r.users = slices.Delete(slices.Clone(r.users), at, at+1)
	r.byID = slices.Delete(slices.Clone(r.byID), atID, atID+1)
	r.sum -= hashUser(u.record)
	r.dropTokens(func(t *pb.Token) bool { return t.GetUser() == u.ID() || revokeDerived && t.GetPasswordUser() == u.ID() })
	return nil
}

// setPassword also revokes the user's logins, which locks out clients that knew the old password.
// etcd's clients cannot see other tokens, so a change through its API revokes all that derive from a
// password of the user. That includes earlier ones: a thief may have changed it too.
func (r *Rules) setPassword(p *pb.SetPassword) error {
	return r.changeUser(p.GetUser(), func(u *pb.User) error {
		if u.NoPassword = u.GetNoPassword() && p.GetAsEtcd(); !u.GetNoPassword() {
			u.Password, u.EtcdPassword = p.GetPassword(), p.GetEtcdPassword()
		}
		r.dropTokens(func(t *pb.Token) bool {
			return t.GetUser() == u.GetId() && t.GetKind() == pb.Token_KIND_LOGIN || p.GetAsEtcd() && t.GetPasswordUser() == u.GetId()
		})
		return nil
	})
}

func (r *Rules) grantRole(g *pb.UserRole) error {
	if _, found := r.Role(g.GetRole()); !found {
		return fmt.Errorf("%w: %s", ErrNoRole, quote(g.GetRole()))
	}
	return r.changeUser(g.GetUser(), func(u *pb.User) error {
		if at, has := slices.BinarySearch(u.Roles, g.GetRole()); !has {
			u.Roles = slices.Insert(u.Roles, at, g.GetRole())
		}
		return nil
	})
}

func (r *Rules) revokeRole(g *pb.UserRole) error {
	return r.changeUser(g.GetUser(), func(u *pb.User) error {
		at, has := slices.BinarySearch(u.Roles, g.GetRole())
		if !has {
			return fmt.Errorf("%w as %s of user %s", ErrNoRole, quote(g.GetRole()), g.GetUser())
		}
		u.Roles = slices.Delete(u.Roles, at, at+1)
		return nil
	})
}

func (r *Rules) addRole(role *pb.Role) error {
	if err := CheckName(role.GetName()); err != nil {
		return err
	}
	if _, found := r.Role(role.GetName()); found {
		return fmt.Errorf("%w: %s", ErrRoleExists, role.GetName())
	}
	if len(r.roles) >= maxRoles {
		return fmt.Errorf("%w: %d roles", ErrTooMany, maxRoles)
	}
	record := &pb.Role{Name: role.GetName()}
	for _, p := range role.GetPermissions() {
		if err := grantPermission(record, p); err != nil {
			return err
		}
	}
	for _, right := range role.GetRights() {
		grantRight(record, right)
	}
	at, _ := findRole(r.roles, record.GetName())
	r.roles = slices.Insert(slices.Clone(r.roles), at, record)
	r.sum += hashRole(record)
	return nil
}

// deleteRole also revokes the role from all users.
func (r *Rules) deleteRole(name string) error {
	if name == Root {
		return ErrRootRole
	}
	at, found := findRole(r.roles, name)
	if !found {
		return fmt.Errorf("%w: %s", ErrNoRole, quote(name))
	}
	r.sum -= hashRole(r.roles[at])
	r.roles = slices.Delete(slices.Clone(r.roles), at, at+1)
	for _, u := range r.users { // putUser replaces r.users with a copy, so this is safe
		if has, found := slices.BinarySearch(u.record.GetRoles(), name); found {
			record := proto.CloneOf(u.record)
			record.Roles = slices.Delete(record.Roles, has, has+1)
			r.putUser(record)
		}
	}
	return nil
}

// changeRole applies change to a copy of a role, and updates the users who have it.
func (r *Rules) changeRole(name string, change func(*pb.Role) error) error {
	if name == Root {
		return ErrRootRole
	}
	at, found := findRole(r.roles, name)
	if !found {
		return fmt.Errorf("%w: %s", ErrNoRole, quote(name))
	}
	record := proto.CloneOf(r.roles[at])
	if err := change(record); err != nil {
		return err
	}
	r.sum += hashRole(record) - hashRole(r.roles[at])
	r.roles = slices.Clone(r.roles)
	r.roles[at] = record
	r.users, r.byID = slices.Clone(r.users), slices.Clone(r.byID)
	for i, u := range r.users {
		if _, has := slices.BinarySearch(u.record.GetRoles(), name); has {
			r.users[i] = newUser(u.record, r.roles)
			atID, _ := r.findID(u.ID())
			r.byID[atID] = r.users[i]
		}
	}
	return nil
}

func (r *Rules) grant(g *pb.RolePermission) error {
	return r.changeRole(g.GetRole(), func(role *pb.Role) error {
		grantRight(role, g.GetRight())
		if g.GetPermission() == nil && g.GetRight() != pb.Right_RIGHT_UNSPECIFIED {
			return nil
		}
		return grantPermission(role, g.GetPermission())
	})
}

func (r *Rules) revoke(g *pb.RolePermission) error {
	return r.changeRole(g.GetRole(), func(role *pb.Role) error {
		if right := g.GetRight(); right != pb.Right_RIGHT_UNSPECIFIED {
			at, has := slices.BinarySearch(role.Rights, right)
			if !has {
				return fmt.Errorf("%w: %s", ErrNotGranted, NameOf(right))
			}
			role.Rights = slices.Delete(role.Rights, at, at+1)
			if g.GetPermission() == nil {
				return nil
			}
		}
		at, has := slices.BinarySearchFunc(role.Permissions, g.GetPermission(), byKeys)
		if !has {
			return ErrNotGranted
		}
		role.Permissions = slices.Delete(role.Permissions, at, at+1)
		return nil
	})
}

func byKeys(a, b *pb.Permission) int {
	return cmp.Or(cmp.Compare(string(a.GetFrom()), string(b.GetFrom())), cmp.Compare(string(a.GetTo()), string(b.GetTo())))
}

// grantPermission adds p to the role, replacing any permission for the same range.
func grantPermission(role *pb.Role, p *pb.Permission) error {
	if !p.GetRead() && !p.GetWrite() || len(p.GetTo()) > 0 && string(p.GetTo()) <= string(p.GetFrom()) {
		return ErrPermission
	}
	at, has := slices.BinarySearchFunc(role.Permissions, p, byKeys)
	if has {
		role.Permissions[at] = proto.CloneOf(p)
		return nil
	}
	if len(role.Permissions) >= maxPermissions {
		return fmt.Errorf("%w: %d permissions in a role", ErrTooMany, maxPermissions)
	}
	role.Permissions = slices.Insert(role.Permissions, at, proto.CloneOf(p))
	return nil
}

func grantRight(role *pb.Role, right pb.Right) {
	if at, has := slices.BinarySearch(role.Rights, right); !has && right != pb.Right_RIGHT_UNSPECIFIED {
		role.Rights = slices.Insert(role.Rights, at, right)
	}
}

// addToken adds a token. If the user has too many logins, it evicts the oldest. If there are too
// many tokens, it evicts those that had expired when the new one was created.
func (r *Rules) addToken(t *pb.Token, id uint64) error {
	if t.GetName() != "" {
		if err := CheckName(t.GetName()); err != nil {
			return err
		}
	}
	_, known := r.UserByID(t.GetUser())
	// A node may create join tokens before any user exists.
	if !known && (t.GetUser() != 0 || t.GetKind() != pb.Token_KIND_JOIN) {
		return ErrNoUser
	}
	if len(t.GetSecretHash()) == 0 || t.GetKind() == pb.Token_KIND_UNSPECIFIED {
		return ErrNoToken
	}
	if t.GetKind() == pb.Token_KIND_LOGIN {
		r.dropOldestLogin(t.GetUser())
	}
	if len(r.tokens) >= maxTokens {
		r.dropTokens(func(old *pb.Token) bool { return old.GetEndsMs() != 0 && old.GetEndsMs() < t.GetCreatedMs() })
	}
	if len(r.tokens) >= maxTokens {
		return fmt.Errorf("%w: %d tokens; revoke unused ones", ErrTooMany, maxTokens)
	}
	record := proto.CloneOf(t)
	record.Id = id
	// Ids increase, so the new token goes last.
	r.tokens = append(slices.Clone(r.tokens), record)
	r.sum += hashToken(record)
	return nil
}

// Expired reports whether t has expired at now. It goes by the wall clock, the only one that nodes share.
func Expired(t *pb.Token, now time.Time) bool {
	return t.GetEndsMs() != 0 && now.UnixMilli() >= t.GetEndsMs() //nolint:forbidigo // see above
}

// MayJoin reports whether t is a join token whose owner still has the right to admit nodes. A token
// without an owner was created while every client had that right, and ends when access is enforced.
func (r *Rules) MayJoin(t *pb.Token) bool {
	if t.GetKind() != pb.Token_KIND_JOIN {
		return false
	}
	owner, found := r.UserByID(t.GetUser())
	return t.GetUser() == 0 && !r.enforced || found && owner.Has(pb.Right_RIGHT_MEMBERS)
}

// WithoutUnauthorizedJoins returns r without the join tokens that [Rules.MayJoin] refuses, so that
// granting the right again does not revive them.
func (r *Rules) WithoutUnauthorizedJoins() *Rules {
	return r.without(func(t *pb.Token) bool { return t.GetKind() == pb.Token_KIND_JOIN && !r.MayJoin(t) })
}

// WithoutJoins returns r without any join tokens.
func (r *Rules) WithoutJoins() *Rules {
	return r.without(func(t *pb.Token) bool { return t.GetKind() == pb.Token_KIND_JOIN })
}

func (r *Rules) without(ended func(*pb.Token) bool) *Rules {
	if !slices.ContainsFunc(r.tokens, ended) {
		return r
	}
	n := *r
	n.dropTokens(ended)
	return &n
}

// EvictedByLogin returns the token that a user's next login evicts, or nil.
func (r *Rules) EvictedByLogin(user uint64) (oldest *pb.Token) {
	logins := 0
	for _, t := range r.tokens {
		if t.GetUser() == user && t.GetKind() == pb.Token_KIND_LOGIN {
			if logins++; oldest == nil {
				oldest = t
			}
		}
	}
	if logins < MaxLogins {
		return nil
	}
	return oldest
}

func (r *Rules) dropOldestLogin(user uint64) {
	if oldest := r.EvictedByLogin(user); oldest != nil {
		r.dropTokens(func(t *pb.Token) bool { return t.GetId() == oldest.GetId() })
	}
}

func (r *Rules) dropTokens(drop func(*pb.Token) bool) {
	kept := make([]*pb.Token, 0, len(r.tokens)+1)
	for _, t := range r.tokens {
		if drop(t) {
			r.sum -= hashToken(t)
		} else {
			kept = append(kept, t)
		}
	}
	r.tokens = kept
}

func (r *Rules) useToken(use *pb.UseToken) {
	at, found := findToken(r.tokens, use.GetId())
	if !found || r.tokens[at].GetUsedMs() >= use.GetUsedMs() {
		return
	}
	record := proto.CloneOf(r.tokens[at])
	record.UsedMs = use.GetUsedMs()
	r.sum += hashToken(record) - hashToken(r.tokens[at])
	r.tokens = slices.Clone(r.tokens)
	r.tokens[at] = record
}
