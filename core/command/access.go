package command

import (
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// As sets the user that c runs as, and returns c. The command is rejected if the user lacks
// permission when it is applied.
func As(c *pb.Command, user uint64) *pb.Command {
	c.User = user
	return c
}

func changeAccess(c *pb.ChangeAccess) *pb.Command {
	return &pb.Command{Op: &pb.Command_ChangeAccess{ChangeAccess: c}}
}

// AddUser returns a command that creates a user, optionally with roles and a password hash. The
// result holds the id.
func AddUser(u *pb.User) *pb.Command {
	return changeAccess(&pb.ChangeAccess{Change: &pb.ChangeAccess_AddUser{AddUser: u}})
}

// DeleteUser returns a command that deletes a user and the user's tokens.
func DeleteUser(name string) *pb.Command {
	return changeAccess(&pb.ChangeAccess{Change: &pb.ChangeAccess_DeleteUser{DeleteUser: name}})
}

// SetPassword returns a command that sets a user's password hash; an empty hash removes the
// password. It ends the user's logins.
func SetPassword(user, hash string) *pb.Command { return SetEtcdPassword(user, hash, "") }

// SetEtcdPassword is like [SetPassword], but also stores a bcrypt hash of the same password, which
// etcd can check. A cluster that does not use version 9 yet omits it.
func SetEtcdPassword(user, hash, bcrypt string) *pb.Command {
	return changeAccess(&pb.ChangeAccess{Change: &pb.ChangeAccess_SetPassword{SetPassword: &pb.SetPassword{User: user, Password: hash, EtcdPassword: bcrypt}}})
}

// GrantRole returns a command that gives a user a role.
func GrantRole(user, role string) *pb.Command {
	return changeAccess(&pb.ChangeAccess{Change: &pb.ChangeAccess_GrantRole{GrantRole: &pb.UserRole{User: user, Role: role}}})
}

// RevokeRole returns a command that takes a role from a user.
func RevokeRole(user, role string) *pb.Command {
	return changeAccess(&pb.ChangeAccess{Change: &pb.ChangeAccess_RevokeRole{RevokeRole: &pb.UserRole{User: user, Role: role}}})
}

// AddRole returns a command that creates a role.
func AddRole(r *pb.Role) *pb.Command {
	return changeAccess(&pb.ChangeAccess{Change: &pb.ChangeAccess_AddRole{AddRole: r}})
}

// DeleteRole returns a command that deletes a role and removes it from its users.
func DeleteRole(name string) *pb.Command {
	return changeAccess(&pb.ChangeAccess{Change: &pb.ChangeAccess_DeleteRole{DeleteRole: name}})
}

// Grant returns a command that gives a role a right or a permission. A permission replaces any
// other for the same keys.
func Grant(p *pb.RolePermission) *pb.Command {
	return changeAccess(&pb.ChangeAccess{Change: &pb.ChangeAccess_Grant{Grant: p}})
}

// Revoke returns a command that removes from a role a right, or the permission for the given keys.
func Revoke(p *pb.RolePermission) *pb.Command {
	return changeAccess(&pb.ChangeAccess{Change: &pb.ChangeAccess_Revoke{Revoke: p}})
}

// AddToken returns a command that creates a token. The result holds its id.
func AddToken(t *pb.Token) *pb.Command {
	return changeAccess(&pb.ChangeAccess{Change: &pb.ChangeAccess_AddToken{AddToken: t}})
}

// RevokeTokens returns a command that revokes tokens.
func RevokeTokens(ids ...uint64) *pb.Command {
	return changeAccess(&pb.ChangeAccess{Change: &pb.ChangeAccess_RevokeTokens{RevokeTokens: &pb.RevokeTokens{Ids: ids}}})
}

// UseToken returns a command that records when a token was used, in Unix milliseconds.
func UseToken(id uint64, usedMS int64) *pb.Command {
	return changeAccess(&pb.ChangeAccess{Change: &pb.ChangeAccess_UseToken{UseToken: &pb.UseToken{Id: id, UsedMs: usedMS}}})
}

// Enforce returns a command that enables or disables access control.
func Enforce(on bool) *pb.Command {
	return changeAccess(&pb.ChangeAccess{Change: &pb.ChangeAccess_Enforce{Enforce: &pb.Enforce{On: on}}})
}
