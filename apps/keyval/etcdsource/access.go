package etcdsource

import (
	"context"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/client/api"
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
		r.Permissions = append(r.Permissions, permission(p))
	}
	a.Roles = append(a.Roles, r)
}

func permission(p *authpb.Permission) api.Permission {
	access := map[authpb.Permission_Type]string{
		authpb.Permission_READ: api.AccessRead, authpb.Permission_WRITE: api.AccessWrite, authpb.Permission_READWRITE: api.AccessReadWrite,
	}[p.GetPermType()]
	from, to := string(p.GetKey()), string(p.GetRangeEnd())
	switch {
	case to == "":
		return api.OneKey(access, from)
	case !slices.Equal(p.GetRangeEnd(), end):
		return api.Permission{Access: access, From: from, To: to}
	case from == to:
		from = "" // all keys
	}
	return api.Permission{Access: access, From: from}
}
