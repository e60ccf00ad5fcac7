package etcdapi

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdsnap"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/audit"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/node"
)

// withPasswords enables login with passwords.
func withPasswords(n *node.Node, o *testOptions) {
	o.Credentials = credentials.NewChecker(credentials.Config{Rules: n.Access})
}

// Connections between nodes use source ports below the ephemeral range (32768 and up on Linux, 49152
// elsewhere).
const (
	firstNodePort = 16_384
	lastNodePort  = 32_767
)

// withCertificates simulates node certificates: nodes recognize each other by their source ports.
func withCertificates() func(*node.Node, *testOptions) {
	return func(_ *node.Node, o *testOptions) {
		o.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			for {
				port := firstNodePort + rand.IntN(lastNodePort-firstNodePort+1)
				d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port}}
				conn, err := d.DialContext(ctx, network, addr)
				if !errors.Is(err, syscall.EADDRINUSE) && !errors.Is(err, syscall.EADDRNOTAVAIL) {
					return conn, err
				}
			}
		}
		o.PeerNode = func(r *http.Request) (string, bool) {
			from, err := netip.ParseAddrPort(r.RemoteAddr)
			return "a node", err == nil && from.Port() <= lastNodePort
		}
	}
}

// must returns a function that fails the test on an error, and otherwise returns the call's result.
func must[T any](t *testing.T) func(T, error) T {
	return func(answer T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return answer
	}
}

// hashed hashes a password as etcd does, but at the lowest cost.
func hashed(t *testing.T, password string) string {
	t.Helper()
	return base64.StdEncoding.EncodeToString(must[[]byte](t)(bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)))
}

// addUser adds a user, with a role that may read and write the keys that begin with the user's name.
func addUser(t *testing.T, n *testNode, name, password string) {
	t.Helper()
	ctx := t.Context()
	must[any](t)(n.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: name}))
	if name != "root" {
		must[any](t)(n.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: name, Perm: &authpb.Permission{
			Key: []byte(name), RangeEnd: append([]byte(name), 0xff), PermType: authpb.Permission_READWRITE,
		}}))
	}
	user := &pb.AuthUserAddRequest{Name: name}
	if password != "" {
		user.HashedPassword = hashed(t, password)
	}
	must[any](t)(n.UserAdd(ctx, user))
	must[any](t)(n.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: name}))
}

// as logs a user in at a node, and returns a context that carries the token.
func as(t *testing.T, n *testNode, name, password string) context.Context {
	t.Helper()
	token := must[*pb.AuthenticateResponse](t)(n.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: name, Password: password})).Token
	return metadata.AppendToOutgoingContext(t.Context(), rpctypes.TokenFieldNameGRPC, token)
}

func wantError(t *testing.T, what string, err, want error) {
	t.Helper()
	if !sameStatus(err, want) {
		t.Errorf("%s: got %v, want %v", what, err, want)
	}
}

// A user created through one node can log in at any node, and has the same permissions there.
func TestUsersWorkAtEveryNode(t *testing.T) {
	nodes := startNodes(t, 2, withPasswords, withCertificates())
	leader, follower := nodes[0], nodes[1]
	addUser(t, follower, "root", "secret")
	addUser(t, leader, "anna", "pw")
	must[any](t)(follower.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
	const clients = 20
	tokens := make(chan string)
	for range clients {
		go func() {
			r, _ := follower.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "anna", Password: "pw"})
			tokens <- r.GetToken()
		}()
	}
	shared := map[string]bool{}
	for range clients {
		shared[<-tokens] = true
	}
	if len(shared) != 1 || shared[""] {
		t.Errorf("clients that log in together have the tokens %v", shared)
	}
	for _, n := range nodes {
		anna := as(t, n, "anna", "pw")
		for _, at := range nodes {
			must[any](t)(at.Put(anna, &pb.PutRequest{Key: []byte("anna1")}))
			must[any](t)(at.Range(anna, &pb.RangeRequest{Key: []byte("anna1")}))
			_, err := at.Put(anna, &pb.PutRequest{Key: []byte("b")})
			wantError(t, "another user's key", err, rpctypes.ErrGRPCPermissionDenied)
			_, err = at.Range(anna, &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b")})
			wantError(t, "a range beyond her permission", err, rpctypes.ErrGRPCPermissionDenied)
			_, err = at.Put(t.Context(), &pb.PutRequest{Key: []byte("anna1")})
			wantError(t, "anonymous client", err, rpctypes.ErrGRPCUserEmpty)
		}
		if again := as(t, n, "anna", "pw"); tokenIn(again) != tokenIn(anna) {
			t.Error("a repeated login created a new token, want the same one: tokens per user are limited")
		}
	}
	before := as(t, follower, "anna", "pw")
	root := as(t, follower, "root", "secret")
	must[any](t)(follower.UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: "anna", Password: "new"}))
	for _, n := range nodes {
		_, err := n.Range(before, &pb.RangeRequest{Key: []byte("anna1")})
		wantError(t, "a token for the old password", err, rpctypes.ErrGRPCInvalidAuthToken)
		_, err = n.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "anna", Password: "pw"})
		wantError(t, "the old password", err, rpctypes.ErrGRPCAuthFailed)
		must[any](t)(n.Range(as(t, n, "anna", "new"), &pb.RangeRequest{Key: []byte("anna1")}))
	}
	must[any](t)(follower.AuthDisable(root, &pb.AuthDisableRequest{}))
	must[any](t)(leader.Put(t.Context(), &pb.PutRequest{Key: []byte("b")}))
	_, err := leader.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "anna", Password: "new"})
	wantError(t, "login with authentication disabled", err, rpctypes.ErrGRPCAuthNotEnabled)
}

func tokenIn(ctx context.Context) string {
	all, _ := metadata.FromOutgoingContext(ctx)
	return all.Get(rpctypes.TokenFieldNameGRPC)[0]
}

// A single node allows authentication without TLS, as etcd does. A larger cluster does not, because its
// nodes could not trust the user named in a forwarded request.
func TestAuthEnable(t *testing.T) {
	for _, count := range []int{1, 2} {
		n := startNodes(t, count, withPasswords)[0]
		_, err := n.AuthEnable(t.Context(), &pb.AuthEnableRequest{})
		wantError(t, "without root", err, rpctypes.ErrGRPCRootUserNotExist)
		must[any](t)(n.UserAdd(t.Context(), &pb.AuthUserAddRequest{Name: "root", Password: "secret"}))
		_, err = n.AuthEnable(t.Context(), &pb.AuthEnableRequest{})
		wantError(t, "without the root role", err, rpctypes.ErrGRPCRootRoleNotExist)
		must[any](t)(n.UserGrantRole(t.Context(), &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))
		_, err = n.AuthEnable(t.Context(), &pb.AuthEnableRequest{})
		if count > 1 {
			if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "keyval secure") {
				t.Errorf("two nodes in plain text: got %v", err)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.addr+"/join", strings.NewReader(`{"id":"n2","addr":"n2"}`))
		if err != nil {
			t.Fatal(err)
		}
		r.SetBasicAuth("root", "secret")
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if resp.StatusCode != http.StatusConflict {
			t.Errorf("another node joins: %s", resp.Status)
		}
	}
}

func TestNamesWithColons(t *testing.T) {
	n := startNodes(t, 1, withPasswords)[0]
	const user, role = "system:node:1", "system:reader"
	addUser(t, n, "root", "secret")
	must[any](t)(n.UserAdd(t.Context(), &pb.AuthUserAddRequest{Name: user, HashedPassword: hashed(t, "pw")}))
	must[any](t)(n.RoleAdd(t.Context(), &pb.AuthRoleAddRequest{Name: role}))
	must[any](t)(n.UserGrantRole(t.Context(), &pb.AuthUserGrantRoleRequest{User: user, Role: role}))
	must[any](t)(n.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
	ctx := as(t, n, user, "pw")
	must[any](t)(n.RoleGet(ctx, &pb.AuthRoleGetRequest{Role: role}))

	c := must[*client.Client](t)(client.New([]string{"http://" + n.addr}, client.Options{Token: tokenIn(ctx)}))
	defer c.Close()
	if u, err := c.User(t.Context(), user); err != nil || len(u.Roles) != 1 || u.Roles[0] != role {
		t.Errorf("over HTTP the user is %+v, %v, want the role %s", u, err, role)
	}
	must[any](t)(c.Role(t.Context(), role))
}

// A call that etcd would deny is denied, whether or not its request is valid.
func TestEveryMethodChecksPermission(t *testing.T) {
	n := startNodes(t, 1, withPasswords)[0]
	addUser(t, n, "root", "secret")
	addUser(t, n, "anna", "pw")
	must[any](t)(n.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
	anna := as(t, n, "anna", "pw")
	for name, allowed := range map[string]string{
		"Auth/Authenticate": "all", "Auth/AuthStatus": "all",
		"Auth/UserGet": "users", "Auth/RoleGet": "users", "Cluster/MemberList": "users",
		"Maintenance/Status": "users", "Maintenance/Alarm": "users",
		"KV/Compact": "root", "Maintenance/Snapshot": "root",
	} {
		if needs := access.RequirementOf("/etcdserverpb." + name); (needs == access.NeedsNothing) != (allowed == "all") || (needs == access.NeedsUser) != (allowed == "users") {
			t.Errorf("%s: want it allowed for %s", name, allowed)
		}
	}
	for _, d := range n.server.services() {
		for _, m := range d.Streams {
			if name := "/" + d.ServiceName + "/" + m.StreamName; access.RequirementOf(name) == 0 {
				t.Errorf("the table of permissions lacks %s", name)
			}
		}
		for _, m := range d.Methods {
			name := "/" + d.ServiceName + "/" + m.MethodName
			needs := access.RequirementOf(name)
			if needs == 0 {
				t.Errorf("the table of permissions lacks %s", name)
			}
			if longLived[name] {
				continue
			}
			call := func(ctx context.Context) error {
				return n.conn.Invoke(ctx, name, &pb.AuthEnableRequest{}, n.server.methods[name].answer.New().Interface())
			}
			if needs == access.NeedsNothing {
				continue
			}
			if err := call(t.Context()); !sameStatus(err, rpctypes.ErrGRPCUserEmpty) {
				t.Errorf("%s by an anonymous client: %v", name, err)
			}
			if err := call(anna); needs != access.NeedsUser && !sameStatus(err, rpctypes.ErrGRPCPermissionDenied) {
				t.Errorf("%s by anna: %v", name, err)
			}
		}
	}
	_, err := n.Alarm(anna, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE})
	wantError(t, "anna clears an alarm", err, rpctypes.ErrGRPCPermissionDenied)
	_, err = n.UserGet(anna, &pb.AuthUserGetRequest{Name: "root"})
	wantError(t, "anna reads the user root", err, rpctypes.ErrGRPCPermissionDenied)
	_, err = n.RoleGet(anna, &pb.AuthRoleGetRequest{Role: "root"})
	wantError(t, "anna reads the role root", err, rpctypes.ErrGRPCPermissionDenied)
	if r, err := n.UserGet(anna, &pb.AuthUserGetRequest{Name: "anna"}); err != nil || !slices.Equal(r.Roles, []string{"anna"}) {
		t.Errorf("anna reads her own user: %v, %v", r, err)
	}
}

// The errors of the Auth service match etcd's exactly.
func TestAuthErrorsMatchEtcd(t *testing.T) {
	n := startNodes(t, 1, withPasswords)[0]
	addUser(t, n, "root", "secret")
	addUser(t, n, "anna", "pw")
	must[any](t)(n.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
	ctx := as(t, n, "root", "secret")
	perm := &authpb.Permission{Key: []byte("k")}
	for name, c := range map[string]struct {
		call func() (any, error)
		want error
	}{
		"a user without a name": {func() (any, error) { return n.UserAdd(ctx, &pb.AuthUserAddRequest{}) }, rpctypes.ErrGRPCUserEmpty},
		"a user twice":          {func() (any, error) { return n.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "anna"}) }, rpctypes.ErrGRPCUserAlreadyExist},
		"delete unknown user":   {func() (any, error) { return n.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: "x"}) }, rpctypes.ErrGRPCUserNotFound},
		"get unknown user":      {func() (any, error) { return n.UserGet(ctx, &pb.AuthUserGetRequest{Name: "x"}) }, rpctypes.ErrGRPCUserNotFound},
		"password of unknown user": {func() (any, error) {
			return n.UserChangePassword(ctx, &pb.AuthUserChangePasswordRequest{Name: "x", Password: "y"})
		}, rpctypes.ErrGRPCUserNotFound},
		"root deleted": {func() (any, error) { return n.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: "root"}) }, rpctypes.ErrGRPCInvalidAuthMgmt},
		"root without its role": {func() (any, error) {
			return n.UserRevokeRole(ctx, &pb.AuthUserRevokeRoleRequest{Name: "root", Role: "root"})
		}, rpctypes.ErrGRPCInvalidAuthMgmt},
		"a role that is not granted": {func() (any, error) {
			return n.UserRevokeRole(ctx, &pb.AuthUserRevokeRoleRequest{Name: "anna", Role: "x"})
		}, rpctypes.ErrGRPCRoleNotGranted},
		"an unknown role": {func() (any, error) {
			return n.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "anna", Role: "x"})
		}, rpctypes.ErrGRPCRoleNotFound},
		"a role without a name": {func() (any, error) { return n.RoleAdd(ctx, &pb.AuthRoleAddRequest{}) }, rpctypes.ErrGRPCRoleEmpty},
		"a role twice":          {func() (any, error) { return n.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "anna"}) }, rpctypes.ErrGRPCRoleAlreadyExist},
		"no role":               {func() (any, error) { return n.RoleGet(ctx, &pb.AuthRoleGetRequest{Role: "x"}) }, rpctypes.ErrGRPCRoleNotFound},
		"the role root deleted": {func() (any, error) { return n.RoleDelete(ctx, &pb.AuthRoleDeleteRequest{Role: "root"}) }, rpctypes.ErrGRPCInvalidAuthMgmt},
		"no permission": {func() (any, error) {
			return n.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "anna"})
		}, rpctypes.ErrGRPCPermissionNotGiven},
		"a permission without a key": {func() (any, error) {
			return n.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "anna", Perm: &authpb.Permission{}})
		}, rpctypes.ErrGRPCInvalidAuthMgmt},
		"a permission for an empty range": {func() (any, error) {
			return n.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "anna", Perm: &authpb.Permission{Key: []byte("b"), RangeEnd: []byte("a")}})
		}, rpctypes.ErrGRPCInvalidAuthMgmt},
		"a permission for an unknown role": {func() (any, error) {
			return n.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "x", Perm: perm})
		}, rpctypes.ErrGRPCRoleNotFound},
		"a permission that was not granted": {func() (any, error) {
			return n.RoleRevokePermission(ctx, &pb.AuthRoleRevokePermissionRequest{Role: "anna", Key: []byte("k")})
		}, rpctypes.ErrGRPCPermissionNotGranted},
		"a wrong password": {func() (any, error) {
			return n.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "anna", Password: "x"})
		}, rpctypes.ErrGRPCAuthFailed},
		"a wrong token": {func() (any, error) {
			return n.UserList(metadata.AppendToOutgoingContext(t.Context(), rpctypes.TokenFieldNameGRPC, "x.1"), &pb.AuthUserListRequest{})
		}, rpctypes.ErrGRPCInvalidAuthToken},
	} {
		_, err := c.call()
		wantError(t, name, err, c.want)
	}
}

// A permission is reported in the form in which it was granted.
func TestPermissionsRoundTrip(t *testing.T) {
	for _, p := range []*authpb.Permission{
		{Key: []byte("k")},
		{Key: []byte("k"), RangeEnd: []byte("l"), PermType: authpb.Permission_WRITE},
		{Key: []byte("k"), RangeEnd: []byte{0}, PermType: authpb.Permission_READWRITE},
		{Key: []byte{0}, RangeEnd: []byte{0}},
		{Key: []byte{0}, RangeEnd: []byte("b")},
		{Key: []byte{0}},
	} {
		if got := etcdsnap.Permission(permissionOf(p.Key, p.RangeEnd, p.PermType)); got.String() != p.String() {
			t.Errorf("%v became %v", p, got)
		}
	}
	if all := permissionOf([]byte{0}, []byte{0}, authpb.Permission_READ); len(all.From)+len(all.To) > 0 {
		t.Errorf("all keys: got %v, want empty bounds as in the HTTP API", all)
	}
}

// A user can be created with a password hash from etcd instead of a password.
func TestHashedPasswords(t *testing.T) {
	n := startNodes(t, 1, withPasswords)[0]
	addUser(t, n, "root", "secret")
	must[any](t)(n.UserAdd(t.Context(), &pb.AuthUserAddRequest{Name: "anna", HashedPassword: hashed(t, "pw")}))
	must[any](t)(n.UserAdd(t.Context(), &pb.AuthUserAddRequest{Name: "ben", Password: "pw", Options: &authpb.UserAddOptions{NoPassword: true}}))
	for _, wrong := range []string{"pw", base64.StdEncoding.EncodeToString([]byte("pw"))} {
		if _, err := n.UserAdd(t.Context(), &pb.AuthUserAddRequest{Name: "carl", HashedPassword: wrong}); status.Code(err) != codes.InvalidArgument {
			t.Errorf("invalid hash %s: got %v, want InvalidArgument", wrong, err)
		}
	}
	must[any](t)(n.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
	as(t, n, "anna", "pw")
	for _, password := range []string{"pw", ""} {
		_, err := n.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "ben", Password: password})
		wantError(t, "ben has no password", err, rpctypes.ErrGRPCAuthFailed)
	}
}

// Changes and denied requests are audited at the node that the client is connected to. Passwords are
// never logged.
func TestAudit(t *testing.T) {
	var written [2]bytes.Buffer
	count := 0
	nodes := startNodes(t, 2, withPasswords, withCertificates(), func(_ *node.Node, o *testOptions) {
		o.Audit = audit.New(slog.New(audit.NewJSON(&written[count])))
		count++
	})
	n := nodes[1]
	addUser(t, n, "root", "hunter2")
	must[any](t)(n.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
	root := as(t, n, "root", "hunter2")
	must[any](t)(n.UserAdd(root, &pb.AuthUserAddRequest{Name: "carl", Password: "hunter2"}))
	must[any](t)(n.RoleAdd(root, &pb.AuthRoleAddRequest{Name: "r"}))
	must[any](t)(n.RoleGrantPermission(root, &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: &authpb.Permission{Key: []byte("k/")}}))
	must[any](t)(n.UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: "root", Password: "hunter22"}))
	_, _ = n.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "root", Password: "hunter2"})
	_, _ = n.Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
	_, _ = n.MemberRemove(as(t, n, "root", "hunter22"), &pb.MemberRemoveRequest{ID: 7})
	watch := must[pb.Watch_WatchClient](t)(n.Watch(as(t, n, "carl", "hunter2")))
	if err := watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}}); err != nil {
		t.Fatal(err)
	}
	must[any](t)(watch.Recv())
	log := written[1].String()
	for _, want := range []string{
		`"request":"gRPC /etcdserverpb.Auth/UserAdd","status":200,"details":{"name":"root"}`,
		`"request":"gRPC /etcdserverpb.Auth/UserAdd","status":200,"details":{"name":"carl"}`,
		`"event":"changed","user":"root","from":"127`,
		`"key":"k/"`,
		`"event":"login_failed","user":"root","from":"127`,
		`"event":"refused","user":"carl","from":"127`, `"request":"gRPC /etcdserverpb.Watch/Watch","status":403`,
		`"event":"refused","from":"127`,
		`"event":"not_changed","user":"root"`, `"code":"NotFound","details":{"ID":"7"}`,
	} {
		if !strings.Contains(log, want) {
			t.Errorf("there is no %s in\n%s", want, log)
		}
	}
	if strings.Contains(log, "hunter2") || written[0].Len() > 0 {
		t.Errorf("the audit log contains a password, or the other node logged too\n%s%s", log, &written[0])
	}
}

// Once a node has acknowledged a password change, it rejects the old password.
func TestOldPasswordIsRejectedAfterChange(t *testing.T) {
	n := startNodes(t, 2, withPasswords, withCertificates())[1]
	addUser(t, n, "root", "0")
	must[any](t)(n.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
	for i := range 8 {
		root := as(t, n, "root", strconv.Itoa(i))
		must[any](t)(n.UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: "root", HashedPassword: hashed(t, strconv.Itoa(i+1))}))
		_, err := n.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "root", Password: strconv.Itoa(i)})
		wantError(t, "the old password", err, rpctypes.ErrGRPCAuthFailed)
	}
}

// A client with a certificate needs no password. A certificate that names no user is rejected
// with an error that does not make clients retry the login forever.
func TestClientCertificateAuthentication(t *testing.T) {
	named := "root"
	n := startNodes(t, 1, withPasswords, func(_ *node.Node, o *testOptions) {
		o.CertificateUser = func(*http.Request) (string, bool) { return named, true }
	})[0]
	addUser(t, n, "root", "")
	must[any](t)(n.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
	must[any](t)(n.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}))
	named = "carl"
	_, err := n.Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
	wantError(t, "carl", err, rpctypes.ErrGRPCPermissionDenied)
}

// etcdctl endpoint health lists the alarms. A certificate without a user may do that, and nothing more.
func TestHealthProbeNeedsNoUser(t *testing.T) {
	nodes := startNodes(t, 2, withPasswords, withCertificates(), func(_ *node.Node, o *testOptions) {
		o.CertificateUser = func(*http.Request) (string, bool) { return "monitor", true }
	})
	ctx := t.Context()
	addUser(t, nodes[0], "root", "pw")
	must[any](t)(nodes[1].AuthEnable(ctx, &pb.AuthEnableRequest{}))
	must[any](t)(nodes[0].Put(as(t, nodes[0], "root", "pw"), &pb.PutRequest{Key: []byte("k")}))
	nodes[0].server.refused.Store(1) // only the leader knows of this alarm
	for _, n := range nodes {
		m := pb.NewMaintenanceClient(n.conn)
		if r := must[*pb.AlarmResponse](t)(m.Alarm(ctx, &pb.AlarmRequest{})); len(r.Alarms) != 1 {
			t.Errorf("got the alarms %v, want the leader's", r.Alarms)
		}
		_, err := m.Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE})
		wantError(t, "alarm disarm", err, rpctypes.ErrGRPCPermissionDenied)
		_, err = m.Status(ctx, &pb.StatusRequest{})
		wantError(t, "endpoint status", err, rpctypes.ErrGRPCPermissionDenied)
	}
}

// A range that starts at the empty key differs from one that starts at "\x00".
func TestRevokeFromEmptyKey(t *testing.T) {
	n, ctx := startNodes(t, 1)[0], t.Context()
	must[any](t)(n.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "r"}))
	must[any](t)(n.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: &authpb.Permission{Key: []byte{0}, RangeEnd: []byte("b")}}))
	for role, want := range map[string]error{"r": rpctypes.ErrGRPCPermissionNotGranted, "missing": rpctypes.ErrGRPCRoleNotFound} {
		if _, err := n.RoleRevokePermission(ctx, &pb.AuthRoleRevokePermissionRequest{Role: role, RangeEnd: []byte("b")}); !errors.Is(err, want) {
			t.Errorf("role %s: got %v, want %v", role, err, want)
		}
	}
}
