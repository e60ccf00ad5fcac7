package etcdapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdsnap"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/service"
)

// passwordHashes returns the hashes to store for a password, or for a hash made by etcd. If both
// are empty, the user cannot log in with a password. forEtcd lets the password work in an etcd that
// is restored from a snapshot.
func passwordHashes(ctx context.Context, password, hashed string) (hash, forEtcd string, err error) {
	switch {
	case password != "":
		if hash, err = credentials.Hash(ctx, password); err != nil {
			return "", "", err
		}
		forEtcd, err = credentials.HashForEtcd(ctx, password)
		return hash, forEtcd, err
	case hashed == "":
		return "", "", nil
	}
	given, err := base64.StdEncoding.DecodeString(hashed)
	if err != nil {
		return "", "", credentials.ErrHash
	}
	return string(given), "", credentials.CheckHash(string(given))
}

// UserAdd implements pb.AuthServer.
func (s *Server) UserAdd(ctx context.Context, r *pb.AuthUserAddRequest) (*pb.AuthUserAddResponse, error) {
	if r.Name == "" {
		return nil, rpctypes.ErrGRPCUserEmpty
	}
	if err := s.requireLeadership(); err != nil {
		return nil, err
	}
	u := &commandpb.User{Name: r.Name, NoPassword: r.Options.GetNoPassword()}
	if !u.NoPassword {
		var err error
		if u.Password, u.EtcdPassword, err = passwordHashes(ctx, r.Password, r.HashedPassword); err != nil {
			return nil, err
		}
	}
	header, err := s.changeAccess(ctx, command.AddUser(u))
	return &pb.AuthUserAddResponse{Header: header}, err
}

// UserChangePassword implements pb.AuthServer. As in etcd, it succeeds for a user who was added without
// a password, and sets none.
func (s *Server) UserChangePassword(ctx context.Context, r *pb.AuthUserChangePasswordRequest) (*pb.AuthUserChangePasswordResponse, error) {
	if err := s.requireLeadership(); err != nil {
		return nil, err
	}
	hash, forEtcd, err := passwordHashes(ctx, r.Password, r.HashedPassword)
	if err != nil {
		return nil, err
	}
	c := command.SetEtcdPassword(r.Name, hash, forEtcd)
	c.GetChangeAccess().GetSetPassword().AsEtcd = true
	header, err := s.changeAccess(ctx, c)
	return &pb.AuthUserChangePasswordResponse{Header: header}, err
}

// UserDelete implements pb.AuthServer.
func (s *Server) UserDelete(ctx context.Context, r *pb.AuthUserDeleteRequest) (*pb.AuthUserDeleteResponse, error) {
	c := command.DeleteUser(r.Name)
	c.GetChangeAccess().RevokeDerived = true // no change of the password could end them later
	header, err := s.changeAccess(ctx, c)
	return &pb.AuthUserDeleteResponse{Header: header}, err
}

// UserGet implements pb.AuthServer. Users may read their own record, and root may read all.
func (s *Server) UserGet(ctx context.Context, r *pb.AuthUserGetRequest) (*pb.AuthUserGetResponse, error) {
	rules, header, err := s.currentRules(ctx)
	if err != nil {
		return nil, err
	}
	if err := callerIn(ctx).Allow(ctx, service.ToReadUser(r.Name)); err != nil {
		return nil, err
	}
	u, found := rules.User(r.Name)
	if !found {
		return nil, access.ErrNoUser
	}
	return &pb.AuthUserGetResponse{Header: header, Roles: u.Roles()}, nil
}

// UserList implements pb.AuthServer.
func (s *Server) UserList(ctx context.Context, _ *pb.AuthUserListRequest) (*pb.AuthUserListResponse, error) {
	rules, header, err := s.currentRules(ctx)
	if err != nil {
		return nil, err
	}
	if err := callerIn(ctx).Allow(ctx, access.NeedsRoot.Check); err != nil { // by rules as new as the list
		return nil, err
	}
	answer := &pb.AuthUserListResponse{Header: header}
	for _, u := range rules.Users() {
		answer.Users = append(answer.Users, u.Name())
	}
	return answer, nil
}

// UserGrantRole implements pb.AuthServer.
func (s *Server) UserGrantRole(ctx context.Context, r *pb.AuthUserGrantRoleRequest) (*pb.AuthUserGrantRoleResponse, error) {
	header, err := s.changeAccess(ctx, command.GrantRole(r.User, r.Role))
	return &pb.AuthUserGrantRoleResponse{Header: header}, err
}

// UserRevokeRole implements pb.AuthServer.
func (s *Server) UserRevokeRole(ctx context.Context, r *pb.AuthUserRevokeRoleRequest) (*pb.AuthUserRevokeRoleResponse, error) {
	header, err := s.changeAccess(ctx, command.RevokeRole(r.Name, r.Role))
	if errors.Is(err, access.ErrNoRole) {
		return nil, rpctypes.ErrGRPCRoleNotGranted
	}
	return &pb.AuthUserRevokeRoleResponse{Header: header}, err
}

// allFrom is etcd's smallest key. As a range end, it means no upper bound.
var allFrom = []byte{0}

// permissionOf converts an etcd permission. etcd's "all keys" maps to the same range as over
// HTTP.
func permissionOf(key, end []byte, may authpb.Permission_Type) *commandpb.Permission {
	keys := rangeOf(key, end)
	if len(end) > 0 && bytes.Equal(key, allFrom) {
		keys.From = ""
	}
	return &commandpb.Permission{
		From: []byte(keys.From), To: []byte(keys.To),
		Read: may != authpb.Permission_WRITE, Write: may != authpb.Permission_READ,
	}
}

// RoleAdd implements pb.AuthServer. The root role always exists, but etcd's clients add it
// first.
func (s *Server) RoleAdd(ctx context.Context, r *pb.AuthRoleAddRequest) (*pb.AuthRoleAddResponse, error) {
	switch r.Name {
	case "":
		return nil, rpctypes.ErrGRPCRoleEmpty
	case access.Root:
		header, err := s.replayedHeader()
		return &pb.AuthRoleAddResponse{Header: header}, err
	}
	header, err := s.changeAccess(ctx, command.AddRole(&commandpb.Role{Name: r.Name}))
	return &pb.AuthRoleAddResponse{Header: header}, err
}

// RoleDelete implements pb.AuthServer.
func (s *Server) RoleDelete(ctx context.Context, r *pb.AuthRoleDeleteRequest) (*pb.AuthRoleDeleteResponse, error) {
	header, err := s.changeAccess(ctx, command.DeleteRole(r.Role))
	return &pb.AuthRoleDeleteResponse{Header: header}, err
}

// RoleGet implements pb.AuthServer. Users may read their own roles, and root may read all.
func (s *Server) RoleGet(ctx context.Context, r *pb.AuthRoleGetRequest) (*pb.AuthRoleGetResponse, error) {
	rules, header, err := s.currentRules(ctx)
	if err != nil {
		return nil, err
	}
	if err := callerIn(ctx).Allow(ctx, service.ToReadRole(r.Role)); err != nil {
		return nil, err
	}
	role, found := rules.Role(r.Role)
	if !found {
		return nil, access.ErrNoRole
	}
	answer := &pb.AuthRoleGetResponse{Header: header}
	if r.Role == access.Root {
		answer.Perm = []*authpb.Permission{{PermType: authpb.Permission_READWRITE, RangeEnd: allFrom}}
	}
	for _, p := range role.GetPermissions() {
		answer.Perm = append(answer.Perm, etcdsnap.Permission(p))
	}
	return answer, nil
}

// RoleList implements pb.AuthServer. It omits the root role, like an etcd to which that role
// was never added.
func (s *Server) RoleList(ctx context.Context, _ *pb.AuthRoleListRequest) (*pb.AuthRoleListResponse, error) {
	rules, header, err := s.currentRules(ctx)
	if err != nil {
		return nil, err
	}
	if err := callerIn(ctx).Allow(ctx, access.NeedsRoot.Check); err != nil { // by rules as new as the list
		return nil, err
	}
	answer := &pb.AuthRoleListResponse{Header: header}
	for _, role := range rules.Roles() {
		answer.Roles = append(answer.Roles, role.GetName())
	}
	return answer, nil
}

// RoleGrantPermission implements pb.AuthServer. Grants to the root role have no effect.
func (s *Server) RoleGrantPermission(ctx context.Context, r *pb.AuthRoleGrantPermissionRequest) (*pb.AuthRoleGrantPermissionResponse, error) {
	switch {
	case r.Perm == nil:
		return nil, rpctypes.ErrGRPCPermissionNotGiven
	case len(r.Perm.Key) == 0, authpb.Permission_Type_name[int32(r.Perm.PermType)] == "":
		return nil, rpctypes.ErrGRPCInvalidAuthMgmt
	case r.Name == access.Root:
		header, err := s.replayedHeader()
		return &pb.AuthRoleGrantPermissionResponse{Header: header}, err
	}
	header, err := s.changeAccess(ctx, command.Grant(&commandpb.RolePermission{
		Role: r.Name, Permission: permissionOf(r.Perm.Key, r.Perm.RangeEnd, r.Perm.PermType),
	}))
	return &pb.AuthRoleGrantPermissionResponse{Header: header}, err
}

// RoleRevokePermission implements pb.AuthServer.
func (s *Server) RoleRevokePermission(ctx context.Context, r *pb.AuthRoleRevokePermissionRequest) (*pb.AuthRoleRevokePermissionResponse, error) {
	if r.Role == access.Root {
		return nil, rpctypes.ErrGRPCPermissionNotGranted
	}
	if len(r.Key) == 0 { // it cannot have been granted, and must not be mistaken for the key "\x00"
		_, err := s.RoleGet(ctx, &pb.AuthRoleGetRequest{Role: r.Role})
		return nil, cmp.Or(err, rpctypes.ErrGRPCPermissionNotGranted)
	}
	header, err := s.changeAccess(ctx, command.Revoke(&commandpb.RolePermission{
		Role: r.Role, Permission: permissionOf(r.Key, r.RangeEnd, authpb.Permission_READWRITE),
	}))
	return &pb.AuthRoleRevokePermissionResponse{Header: header}, err
}
