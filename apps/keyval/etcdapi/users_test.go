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

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/audit"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
)

// withPasswords lets people log in.
func withPasswords(n *node.Node, o *httpapi.Options) {
	o.Credentials = credentials.NewChecker(credentials.Config{Rules: n.Access})
}

// The ports of connections between nodes are below those that systems give to others (32768 and up on
// Linux, 49152 elsewhere).
const (
	firstNodePort = 16_384
	lastNodePort  = 32_767
)

// withCertificates has nodes know each other by their ports, as if by certificates.
func withCertificates() func(*node.Node, *httpapi.Options) {
	return func(_ *node.Node, o *httpapi.Options) {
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

// must fails the test if a call has an error.
func must[T any](t *testing.T) func(T, error) T {
	return func(answer T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return answer
	}
}

// hashed is the hash of a password, as etcd makes it, but at the lowest cost.
func hashed(t *testing.T, password string) string {
	t.Helper()
	return base64.StdEncoding.EncodeToString(must[[]byte](t)(bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)))
}

// addUser makes one who has a role with a permission for the keys that begin with its name.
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

// as is the context of a user who logs in at a node.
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

// Users made through one node log in at any, and do there what their roles allow.
func TestUsersOfACluster(t *testing.T) {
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
			wantError(t, "another's key", err, rpctypes.ErrGRPCPermissionDenied)
			_, err = at.Range(anna, &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b")})
			wantError(t, "more keys than hers", err, rpctypes.ErrGRPCPermissionDenied)
			_, err = at.Put(t.Context(), &pb.PutRequest{Key: []byte("anna1")})
			wantError(t, "a stranger", err, rpctypes.ErrGRPCUserEmpty)
		}
		if again := as(t, n, "anna", "pw"); tokenIn(again) != tokenIn(anna) {
			t.Error("each login makes a token, and a user has a bounded number")
		}
	}
	before := as(t, follower, "anna", "pw")
	root := as(t, follower, "root", "secret")
	must[any](t)(follower.UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: "anna", Password: "new"}))
	for _, n := range nodes {
		_, err := n.Range(before, &pb.RangeRequest{Key: []byte("anna1")})
		wantError(t, "a token of the password before", err, rpctypes.ErrGRPCInvalidAuthToken)
		_, err = n.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "anna", Password: "pw"})
		wantError(t, "the password before", err, rpctypes.ErrGRPCAuthFailed)
		must[any](t)(n.Range(as(t, n, "anna", "new"), &pb.RangeRequest{Key: []byte("anna1")}))
	}
	must[any](t)(follower.AuthDisable(root, &pb.AuthDisableRequest{}))
	must[any](t)(leader.Put(t.Context(), &pb.PutRequest{Key: []byte("b")}))
	_, err := leader.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "anna", Password: "new"})
	wantError(t, "a login that nobody needs", err, rpctypes.ErrGRPCAuthNotEnabled)
}

func tokenIn(ctx context.Context) string {
	all, _ := metadata.FromOutgoingContext(ctx)
	return all.Get(rpctypes.TokenFieldNameGRPC)[0]
}

// A node that is alone has people log in in plain text, as an etcd does. Several could not know for whom
// the others ask.
func TestAuthEnable(t *testing.T) {
	for _, count := range []int{1, 2} {
		n := startNodes(t, count, withPasswords)[0]
		_, err := n.AuthEnable(t.Context(), &pb.AuthEnableRequest{})
		wantError(t, "without root", err, rpctypes.ErrGRPCRootUserNotExist)
		must[any](t)(n.UserAdd(t.Context(), &pb.AuthUserAddRequest{Name: "root", Password: "secret"}))
		_, err = n.AuthEnable(t.Context(), &pb.AuthEnableRequest{})
		wantError(t, "without rights", err, rpctypes.ErrGRPCRootRoleNotExist)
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

// A caller is refused everything that etcd would refuse, whether it would work or not.
func TestWhoMayCall(t *testing.T) {
	n := startNodes(t, 1, withPasswords)[0]
	addUser(t, n, "root", "secret")
	addUser(t, n, "anna", "pw")
	must[any](t)(n.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
	anna := as(t, n, "anna", "pw")
	for name, who := range map[string]string{
		"Auth/Authenticate": "anybody", "Auth/AuthStatus": "anybody",
		"Auth/UserGet": "users", "Auth/RoleGet": "users", "Cluster/MemberList": "users",
		"Maintenance/Status": "users", "Maintenance/Alarm": "users",
		"KV/Compact": "root", "Maintenance/Snapshot": "root",
	} {
		if needs := access.RequirementOf("/etcdserverpb." + name); (needs == access.NeedsNothing) != (who == "anybody") || (needs == access.NeedsUser) != (who == "users") {
			t.Errorf("%s is for others than %s", name, who)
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
				t.Errorf("%s by a stranger: %v", name, err)
			}
			if err := call(anna); needs != access.NeedsUser && !sameStatus(err, rpctypes.ErrGRPCPermissionDenied) {
				t.Errorf("%s by anna: %v", name, err)
			}
		}
	}
	_, err := n.Alarm(anna, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE})
	wantError(t, "she takes note of an alarm", err, rpctypes.ErrGRPCPermissionDenied)
	_, err = n.UserGet(anna, &pb.AuthUserGetRequest{Name: "root"})
	wantError(t, "she asks for root", err, rpctypes.ErrGRPCPermissionDenied)
	_, err = n.RoleGet(anna, &pb.AuthRoleGetRequest{Role: "root"})
	wantError(t, "she asks for what root may do", err, rpctypes.ErrGRPCPermissionDenied)
	if r, err := n.UserGet(anna, &pb.AuthUserGetRequest{Name: "anna"}); err != nil || !slices.Equal(r.Roles, []string{"anna"}) {
		t.Errorf("she asks for herself: %v, %v", r, err)
	}
}

// Refusals are those of etcd, to the letter.
func TestRefusedUsers(t *testing.T) {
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
		"nobody deleted":        {func() (any, error) { return n.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: "x"}) }, rpctypes.ErrGRPCUserNotFound},
		"nobody's roles":        {func() (any, error) { return n.UserGet(ctx, &pb.AuthUserGetRequest{Name: "x"}) }, rpctypes.ErrGRPCUserNotFound},
		"nobody's password": {func() (any, error) {
			return n.UserChangePassword(ctx, &pb.AuthUserChangePasswordRequest{Name: "x", Password: "y"})
		}, rpctypes.ErrGRPCUserNotFound},
		"root deleted": {func() (any, error) { return n.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: "root"}) }, rpctypes.ErrGRPCInvalidAuthMgmt},
		"root without its role": {func() (any, error) {
			return n.UserRevokeRole(ctx, &pb.AuthUserRevokeRoleRequest{Name: "root", Role: "root"})
		}, rpctypes.ErrGRPCInvalidAuthMgmt},
		"a role that she has not": {func() (any, error) {
			return n.UserRevokeRole(ctx, &pb.AuthUserRevokeRoleRequest{Name: "anna", Role: "x"})
		}, rpctypes.ErrGRPCRoleNotGranted},
		"a role that there is not": {func() (any, error) {
			return n.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "anna", Role: "x"})
		}, rpctypes.ErrGRPCRoleNotFound},
		"a role without a name": {func() (any, error) { return n.RoleAdd(ctx, &pb.AuthRoleAddRequest{}) }, rpctypes.ErrGRPCRoleEmpty},
		"a role twice":          {func() (any, error) { return n.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "anna"}) }, rpctypes.ErrGRPCRoleAlreadyExist},
		"no role":               {func() (any, error) { return n.RoleGet(ctx, &pb.AuthRoleGetRequest{Role: "x"}) }, rpctypes.ErrGRPCRoleNotFound},
		"the role root deleted": {func() (any, error) { return n.RoleDelete(ctx, &pb.AuthRoleDeleteRequest{Role: "root"}) }, rpctypes.ErrGRPCInvalidAuthMgmt},
		"no permission": {func() (any, error) {
			return n.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "anna"})
		}, rpctypes.ErrGRPCPermissionNotGiven},
		"one for no key": {func() (any, error) {
			return n.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "anna", Perm: &authpb.Permission{}})
		}, rpctypes.ErrGRPCInvalidAuthMgmt},
		"one for an empty range": {func() (any, error) {
			return n.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "anna", Perm: &authpb.Permission{Key: []byte("b"), RangeEnd: []byte("a")}})
		}, rpctypes.ErrGRPCInvalidAuthMgmt},
		"one for nobody": {func() (any, error) {
			return n.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "x", Perm: perm})
		}, rpctypes.ErrGRPCRoleNotFound},
		"one that was not granted": {func() (any, error) {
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

// Clients see permissions as they have granted them.
func TestPermissions(t *testing.T) {
	for _, p := range []*authpb.Permission{
		{Key: []byte("k")},
		{Key: []byte("k"), RangeEnd: []byte("l"), PermType: authpb.Permission_WRITE},
		{Key: []byte("k"), RangeEnd: []byte{0}, PermType: authpb.Permission_READWRITE},
		{Key: []byte{0}, RangeEnd: []byte{0}},
		{Key: []byte{0}, RangeEnd: []byte("b")},
		{Key: []byte{0}},
	} {
		if got := etcdPermission(permissionOf(p.Key, p.RangeEnd, p.PermType)); got.String() != p.String() {
			t.Errorf("%v became %v", p, got)
		}
	}
	if all := permissionOf([]byte{0}, []byte{0}, authpb.Permission_READ); len(all.From)+len(all.To) > 0 {
		t.Errorf("all keys are %v, and others than over HTTP", all)
	}
}

// A hash that an etcd has made is as good as the password.
func TestHashedPasswords(t *testing.T) {
	n := startNodes(t, 1, withPasswords)[0]
	addUser(t, n, "root", "secret")
	must[any](t)(n.UserAdd(t.Context(), &pb.AuthUserAddRequest{Name: "anna", HashedPassword: hashed(t, "pw")}))
	must[any](t)(n.UserAdd(t.Context(), &pb.AuthUserAddRequest{Name: "ben", Password: "pw", Options: &authpb.UserAddOptions{NoPassword: true}}))
	for _, wrong := range []string{"pw", base64.StdEncoding.EncodeToString([]byte("pw"))} {
		if _, err := n.UserAdd(t.Context(), &pb.AuthUserAddRequest{Name: "carl", HashedPassword: wrong}); status.Code(err) != codes.InvalidArgument {
			t.Errorf("%s is a hash: %v", wrong, err)
		}
	}
	must[any](t)(n.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
	as(t, n, "anna", "pw")
	for _, password := range []string{"pw", ""} {
		_, err := n.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "ben", Password: password})
		wantError(t, "ben has no password", err, rpctypes.ErrGRPCAuthFailed)
	}
}

// What is changed and refused is written down, at the node that the client talks to, and no password.
func TestAudit(t *testing.T) {
	var written [2]bytes.Buffer
	count := 0
	nodes := startNodes(t, 2, withPasswords, withCertificates(), func(_ *node.Node, o *httpapi.Options) {
		o.Audit = audit.New(slog.New(audit.NewJSON(&written[count])))
		count++
	})
	n := nodes[1]
	addUser(t, n, "root", "geheim")
	must[any](t)(n.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
	root := as(t, n, "root", "geheim")
	must[any](t)(n.UserAdd(root, &pb.AuthUserAddRequest{Name: "carl", Password: "geheim"}))
	must[any](t)(n.RoleAdd(root, &pb.AuthRoleAddRequest{Name: "r"}))
	must[any](t)(n.RoleGrantPermission(root, &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: &authpb.Permission{Key: []byte("k/")}}))
	must[any](t)(n.UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: "root", Password: "geheimer"}))
	_, _ = n.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "root", Password: "geheim"})
	_, _ = n.Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
	_, _ = n.MemberRemove(as(t, n, "root", "geheimer"), &pb.MemberRemoveRequest{ID: 7})
	log := written[1].String()
	for _, want := range []string{
		`"request":"gRPC /etcdserverpb.Auth/UserAdd","status":200,"details":{"name":"root"}`,
		`"request":"gRPC /etcdserverpb.Auth/UserAdd","status":200,"details":{"name":"carl"}`,
		`"event":"changed","user":"root","from":"127`,
		`"key":"k/"`,
		`"event":"login_failed","from":"127`,
		`"event":"refused","from":"127`,
		`"event":"not_changed","user":"root"`, `"code":"NotFound","details":{"ID":"7"}`,
	} {
		if !strings.Contains(log, want) {
			t.Errorf("there is no %s in\n%s", want, log)
		}
	}
	if strings.Contains(log, "geheim") || written[0].Len() > 0 {
		t.Errorf("it has a password, or another node wrote\n%s%s", log, &written[0])
	}
}

// An old password is worth nothing where the new one was set, from the answer on.
func TestOldPasswords(t *testing.T) {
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
func TestCertificates(t *testing.T) {
	named := "root"
	n := startNodes(t, 1, withPasswords, func(_ *node.Node, o *httpapi.Options) {
		o.CertificateUser = func(*http.Request) (string, bool) { return named, true }
	})[0]
	addUser(t, n, "root", "")
	must[any](t)(n.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
	must[any](t)(n.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}))
	named = "carl"
	_, err := n.Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
	wantError(t, "carl", err, rpctypes.ErrGRPCPermissionDenied)
}

// A range from the empty key on is not the one from "\x00" on.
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
