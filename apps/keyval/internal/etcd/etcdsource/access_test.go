package etcdsource

import (
	"context"
	"net"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// oldAuth has the users of an etcd before version 3.5, which lacks the call AuthStatus.
type oldAuth struct {
	fake
}

func (*oldAuth) RoleList(context.Context, *pb.AuthRoleListRequest) (*pb.AuthRoleListResponse, error) {
	return &pb.AuthRoleListResponse{Roles: []string{"app"}}, nil
}

func (*oldAuth) RoleGet(context.Context, *pb.AuthRoleGetRequest) (*pb.AuthRoleGetResponse, error) {
	return &pb.AuthRoleGetResponse{Perm: []*authpb.Permission{{PermType: authpb.READ, Key: []byte("a")}}}, nil
}

func (*oldAuth) UserList(context.Context, *pb.AuthUserListRequest) (*pb.AuthUserListResponse, error) {
	return &pb.AuthUserListResponse{Users: []string{"ann"}}, nil
}

func (*oldAuth) UserGet(context.Context, *pb.AuthUserGetRequest) (*pb.AuthUserGetResponse, error) {
	return &pb.AuthUserGetResponse{Roles: []string{"app"}}, nil
}

func TestUsersOfOldServers(t *testing.T) {
	for _, password := range []string{"", "secret"} {
		l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server := grpc.NewServer()
		pb.RegisterAuthServer(server, &oldAuth{fake{password: password}})
		go server.Serve(l) //nolint:errcheck // returns after Stop
		t.Cleanup(server.Stop)
		c := Config{Addresses: []string{l.Addr().String()}, RetryTimeout: time.Minute}
		if password != "" {
			c.User, c.Password = "root", password
		}
		a, err := dial(t, c).Access(t.Context())
		if err != nil || len(a.Users) != 1 || a.Users[0].Name != "ann" || len(a.Roles) != 1 || a.Enforced != (password != "") {
			t.Errorf("with the password %q: got %+v, %v, want ann with the role app, and that a login is required only with a password", password, a, err)
		}
	}
}
