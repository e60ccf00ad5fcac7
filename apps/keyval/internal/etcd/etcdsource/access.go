package etcdsource

import (
	"context"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
)

// roleRoot may do everything, in etcd as in keyval.
const roleRoot = "root"

// Access implements [Source]. A server does not reveal password hashes.
func (s *server) Access(ctx context.Context) (a Access, err error) {
	return a, s.try(ctx, func(ctx context.Context) error {
		a = Access{}
		switch auth, err := s.auth.AuthStatus(ctx, &pb.AuthStatusRequest{}); {
		case status.Code(err) == codes.Unimplemented: // before etcd 3.5
			a.Enforced = s.loginRequired()
		case err != nil:
			return err
		default:
			a.Enforced = auth.GetEnabled()
		}
		roles, err := s.auth.RoleList(ctx, &pb.AuthRoleListRequest{})
		if err != nil {
			return err
		}
		for _, name := range roles.GetRoles() {
			r, err := s.auth.RoleGet(ctx, &pb.AuthRoleGetRequest{Role: name})
			if err != nil {
				return err
			}
			a.add(name, r.GetPerm())
		}
		users, err := s.auth.UserList(ctx, &pb.AuthUserListRequest{})
		if err != nil {
			return err
		}
		for _, name := range users.GetUsers() {
			u, err := s.auth.UserGet(ctx, &pb.AuthUserGetRequest{Name: name})
			if err != nil {
				return err
			}
			a.Users = append(a.Users, User{Name: name, Roles: u.GetRoles()})
		}
		return nil
	})
}

// add adds a role.
func (a *Access) add(name string, permissions []*authpb.Permission) {
	if name == roleRoot {
		return
	}
	r := api.Role{Name: name, Permissions: []api.Permission{}, Rights: []string{}}
	for _, p := range permissions {
		// etcd has stored permissions without a key or of an unknown type, which grant nothing there.
		if _, known := authpb.Permission_Type_name[int32(p.GetPermType())]; known && len(p.GetKey()) > 0 {
			r.Permissions = append(r.Permissions, permission(p))
		}
	}
	a.Roles = append(a.Roles, r)
}

func permission(p *authpb.Permission) api.Permission {
	kind := map[authpb.Permission_Type]string{
		authpb.Permission_READ: api.AccessRead, authpb.Permission_WRITE: api.AccessWrite, authpb.Permission_READWRITE: api.AccessReadWrite,
	}[p.GetPermType()]
	from, to := string(p.GetKey()), string(p.GetRangeEnd())
	switch {
	case to == "":
		return api.OneKey(kind, from)
	case !slices.Equal(p.GetRangeEnd(), end):
		return api.Permission{Access: kind, From: from, To: to}
	case from == to:
		from = "" // all keys
	}
	return api.Permission{Access: kind, From: from}
}

// Rules returns a as keyval's rules, and the highest id that they use. Users get the ids above lastID.
// It fails if keyval cannot hold one of the users or roles.
func (a Access) Rules(lastID uint64) (*access.Rules, uint64, error) {
	rules := new(access.Rules)
	apply := func(c *commandpb.Command) (err error) {
		var given bool
		if rules, given, err = rules.Change(c.GetChangeAccess(), lastID+1); given {
			lastID++
		}
		return err
	}
	for _, r := range a.Roles {
		role := &commandpb.Role{Name: r.Name}
		for _, p := range r.Permissions {
			if p.To == "" || p.From < p.To { // etcd once accepted empty ranges
				role.Permissions = append(role.Permissions, &commandpb.Permission{
					From: []byte(p.From), To: []byte(p.To), Read: p.Access != api.AccessWrite, Write: p.Access != api.AccessRead,
				})
			}
		}
		if err := apply(command.AddRole(role)); err != nil {
			return nil, 0, fmt.Errorf("role %q: %w", r.Name, err)
		}
	}
	for _, u := range a.Users {
		roles := slices.DeleteFunc(slices.Clone(u.Roles), func(name string) bool { _, found := rules.Role(name); return !found })
		if err := apply(command.AddUser(&commandpb.User{Name: u.Name, Roles: roles, Password: u.Hash, NoPassword: u.NoPassword})); err != nil {
			return nil, 0, fmt.Errorf("user %q: %w", u.Name, err)
		}
	}
	err := apply(command.Enforce(a.Enforced))
	return rules, lastID, err
}
