//go:build long

package differential

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// compareRights gives users random permissions, and then sends requests as those users to all nodes of
// a secured cluster.
func compareRights(t *testing.T, etcd string, seed uint64) {
	r := newRun(t, seed, 1, startEtcd(t, etcd), startKeyval(t, true))
	defer r.report()
	r.leases = nil // in keyval, leases belong to their creators
	users := r.secure()
	root := users[1]
	for _, n := range r.keyval {
		n.token = root.keyval
	}
	for i := range *requests / 3 {
		by, to := oneOf(r.random, users), oneOf(r.random, r.keyval)
		switch {
		case r.oneIn(50):
			r.changeRights(root)
		case r.oneIn(20):
			r.watchAs(by, to)
		default:
			r.send(to, r.data(), r.oneIn(6), by)
		}
		if i%500 == 499 {
			r.compareState(root)
		}
	}
	r.compareState(root)
}

// secure adds users and roles with permissions, and enables authentication. It returns an anonymous
// client, root, and other users.
func (r *run) secure() []client {
	r.t.Helper()
	const password = "the password of all"
	leader := r.keyval[0]
	do := func(method string, q proto.Message) { r.send(leader, callOf(method, q), false, client{}) }
	users := []client{nobody, {name: "root"}, {name: "u1"}, {name: "u2"}, {name: "system:u3"}}
	for _, u := range users[1:] {
		do("Auth.UserAdd", &pb.AuthUserAddRequest{Name: u.name, Password: password})
	}
	for _, role := range []string{"root", "r1", "r2", "system:r3"} {
		do("Auth.RoleAdd", &pb.AuthRoleAddRequest{Name: role})
	}
	for _, g := range [][2]string{{"root", "root"}, {"u1", "r1"}, {"u2", "r2"}, {"u2", "system:r3"}, {"system:u3", "system:r3"}} {
		do("Auth.UserGrantRole", &pb.AuthUserGrantRoleRequest{User: g[0], Role: g[1]})
	}
	for range 14 {
		r.changeRights(client{})
	}
	do("Auth.AuthEnable", &pb.AuthEnableRequest{})
	for i := range users[1:] {
		u := &users[i+1]
		logIn := callOf("Auth.Authenticate", &pb.AuthenticateRequest{Name: u.name, Password: password})
		u.etcd, u.keyval = r.token(r.etcd, logIn), r.token(oneOf(r.random, r.keyval), logIn)
	}
	return users
}

func (r *run) token(n *node, logIn call) string {
	r.t.Helper()
	a := n.do(r.t.Context(), logIn, sender{})
	if a.err != nil {
		r.t.Fatalf("%s refuses a login: %v", n.ID, a.err)
	}
	return a.Message.(*pb.AuthenticateResponse).Token
}

// changeRights grants a permission to a role, or revokes one.
func (r *run) changeRights(by client) {
	r.t.Helper()
	to := oneOf(r.random, r.keyval)
	role := oneOf(r.random, []string{"r1", "r2", "system:r3"})
	g := r.grant(role)
	if len(g.Perm.Key) == 0 {
		return
	}
	if r.oneIn(4) {
		r.send(to, callOf("Auth.RoleRevokePermission", &pb.AuthRoleRevokePermissionRequest{Role: role, Key: g.Perm.Key, RangeEnd: g.Perm.RangeEnd}), false, by)
		return
	}
	r.send(to, callOf("Auth.RoleGrantPermission", g), false, by)
	r.send(to, callOf("Auth.RoleGet", &pb.AuthRoleGetRequest{Role: role}), false, by)
}
