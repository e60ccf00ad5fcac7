package etcdapi

import (
	"context"
	"encoding/base64"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
)

// passwordHash is what is kept of a password, or of a hash of it that an etcd has made. Without either
// nobody logs in with one.
func passwordHash(ctx context.Context, password, hashed string) (string, error) {
	switch {
	case password != "":
		return credentials.Hash(ctx, password)
	case hashed == "":
		return "", nil
	}
	hash, err := base64.StdEncoding.DecodeString(hashed)
	if err != nil {
		return "", credentials.ErrHash
	}
	return string(hash), credentials.CheckHash(string(hash))
}

// UserAdd implements pb.AuthServer.
func (s *Server) UserAdd(ctx context.Context, r *pb.AuthUserAddRequest) (*pb.AuthUserAddResponse, error) {
	if r.Name == "" {
		return nil, rpctypes.ErrGRPCUserEmpty
	}
	if err := s.leads(); err != nil {
		return nil, err
	}
	u := &commandpb.User{Name: r.Name}
	if !r.Options.GetNoPassword() {
		var err error
		if u.Password, err = passwordHash(ctx, r.Password, r.HashedPassword); err != nil {
			return nil, err
		}
	}
	header, err := s.changeAccess(ctx, command.AddUser(u))
	return &pb.AuthUserAddResponse{Header: header}, err
}

// UserChangePassword implements pb.AuthServer.
func (s *Server) UserChangePassword(ctx context.Context, r *pb.AuthUserChangePasswordRequest) (*pb.AuthUserChangePasswordResponse, error) {
	if err := s.leads(); err != nil {
		return nil, err
	}
	hash, err := passwordHash(ctx, r.Password, r.HashedPassword)
	if err != nil {
		return nil, err
	}
	header, err := s.changeAccess(ctx, command.SetPassword(r.Name, hash))
	return &pb.AuthUserChangePasswordResponse{Header: header}, err
}

// UserDelete implements pb.AuthServer.
func (s *Server) UserDelete(ctx context.Context, r *pb.AuthUserDeleteRequest) (*pb.AuthUserDeleteResponse, error) {
	header, err := s.changeAccess(ctx, command.DeleteUser(r.Name))
	return &pb.AuthUserDeleteResponse{Header: header}, err
}

// UserGet implements pb.AuthServer. It tells users of themselves, and root of all.
func (s *Server) UserGet(ctx context.Context, r *pb.AuthUserGetRequest) (*pb.AuthUserGetResponse, error) {
	rules, header, err := s.currentRules(ctx)
	if err != nil {
		return nil, err
	}
	err = callerIn(ctx).Allow(ctx, func(u *access.User) error {
		if u.Name() == r.Name {
			return nil
		}
		return u.CheckRoot()
	})
	if err != nil {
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
	if err := root.check(ctx, callerIn(ctx)); err != nil { // by rules as new as the list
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
