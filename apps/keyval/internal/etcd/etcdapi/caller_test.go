package etcdapi

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
)

// enforced returns a follower of a cluster with authentication enabled. The users anna and ben may use
// the keys that begin with their names.
func enforced(t *testing.T) *testNode {
	t.Helper()
	nodes := startNodes(t, 2, withPasswords, withCertificates())
	for _, name := range []string{"root", "anna", "ben"} {
		addUser(t, nodes[0], name, "pw")
	}
	must[any](t)(nodes[0].AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
	return nodes[1]
}

// Only a lease's creator and root can see, renew or revoke it.
func TestLeaseIsPrivateToItsCreator(t *testing.T) {
	n := enforced(t)
	anna, ben, root := as(t, n, "anna", "pw"), as(t, n, "ben", "pw"), as(t, n, "root", "pw")
	id := must[*pb.LeaseGrantResponse](t)(n.LeaseGrant(anna, &pb.LeaseGrantRequest{TTL: 60})).ID
	asked := &pb.LeaseTimeToLiveRequest{ID: id}
	must[any](t)(n.LeaseTimeToLive(anna, asked))
	must[any](t)(n.LeaseTimeToLive(root, asked))
	_, err := n.LeaseTimeToLive(ben, asked)
	wantError(t, "ben reads its TTL", err, rpctypes.ErrGRPCPermissionDenied)
	_, err = n.LeaseRevoke(ben, &pb.LeaseRevokeRequest{ID: id})
	wantError(t, "ben revokes it", err, rpctypes.ErrGRPCPermissionDenied)
	stream := must[pb.Lease_LeaseKeepAliveClient](t)(n.LeaseKeepAlive(ben))
	_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) // Recv reports the error
	_, err = stream.Recv()
	wantError(t, "ben renews it", err, rpctypes.ErrGRPCPermissionDenied)
	stream = must[pb.Lease_LeaseKeepAliveClient](t)(n.LeaseKeepAlive(anna))
	for range 2 { // the first renewal goes through the log, the second does not
		if r := renewOne(t, stream, id); r.TTL != 60 {
			t.Errorf("anna renews it: got %v", r)
		}
	}
	for who, want := range map[string]int{"anna": 1, "ben": 0, "root": 1} {
		if r := must[*pb.LeaseLeasesResponse](t)(n.LeaseLeases(as(t, n, who, "pw"), &pb.LeaseLeasesRequest{})); len(r.Leases) != want {
			t.Errorf("%s sees %v", who, r.Leases)
		}
	}
	_, err = n.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 60})
	wantError(t, "anonymous client", err, rpctypes.ErrGRPCUserEmpty)
	locks := v3lockpb.NewLockClient(n.conn)
	must[any](t)(locks.Lock(anna, &v3lockpb.LockRequest{Name: []byte("anna/l"), Lease: id}))
	if _, err = locks.Lock(anna, &v3lockpb.LockRequest{Name: []byte("ben/l"), Lease: id}); status.Code(err) != codes.Unknown || status.Convert(err).Message() != "etcdserver: permission denied" {
		t.Errorf("a lock under ben's prefix: got %v", err)
	}
}

// JSON clients log in, and then send the bare token in the Authorization header.
func TestJSONAuthentication(t *testing.T) {
	n := enforced(t)
	_, said := doHTTP(t, n, "POST", "/v3/auth/authenticate", `{"name":"anna","password":"pw"}`)
	var login struct{ Token string }
	if err := json.Unmarshal([]byte(said), &login); err != nil || login.Token == "" {
		t.Fatalf("got %s, %v", said, err)
	}
	for _, c := range []struct {
		token, key string
		status     int
		want       string
	}{
		{login.Token, "anna1", http.StatusOK, `{}`},
		{login.Token, "ben1", http.StatusForbidden, `{"code":7,"message":"etcdserver: permission denied","error":"etcdserver: permission denied"}`},
		{"", "anna1", http.StatusBadRequest, `{"code":3,"message":"etcdserver: user name is empty","error":"etcdserver: user name is empty"}`},
		{"wrong.1", "anna1", http.StatusUnauthorized, `{"code":16,"message":"etcdserver: invalid auth token","error":"etcdserver: invalid auth token"}`},
	} {
		var headers []string
		if c.token != "" {
			headers = []string{"Authorization", c.token}
		}
		if status, got := doHTTP(t, n, "POST", "/v3/kv/put", `{"key":"`+b64(c.key)+`"}`, headers...); status != c.status || got != c.want {
			t.Errorf("%s with %q: got %d %s, want %d %s", c.key, c.token, status, got, c.status, c.want)
		}
	}
	if status, got := doHTTP(t, n, "GET", "/health", ""); status != http.StatusOK {
		t.Errorf("a probe: got %d %s", status, got)
	}
}

// session is anna's login at a follower, in a cluster of three in virtual time. She may use the
// keys that begin with her name.
type session struct {
	*virtualCluster
	at    *virtualNode
	token string
	ctx   context.Context // carries the token
}

func inSession(t *testing.T, test func(t *testing.T, s *session)) {
	synctest.Test(t, func(t *testing.T) {
		w := &virtualCluster{t: t, secured: true}
		for i := range 3 {
			w.start("n"+strconv.Itoa(i), i == 0)
		}
		admin := &testNode{AuthClient: pb.NewAuthClient(w.leader().conn)}
		addUser(t, admin, "root", "secret")
		addUser(t, admin, "anna", "pw")
		must[any](t)(admin.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
		s := &session{virtualCluster: w, at: w.follower()}
		s.token = must[*pb.AuthenticateResponse](t)(s.logIn()).Token
		s.ctx = metadata.AppendToOutgoingContext(t.Context(), rpctypes.TokenFieldNameGRPC, s.token)
		test(t, s)
	})
}

func (s *session) logIn() (*pb.AuthenticateResponse, error) {
	return pb.NewAuthClient(s.at.conn).Authenticate(s.t.Context(), &pb.AuthenticateRequest{Name: "anna", Password: "pw"})
}

func (s *session) change(c *commandpb.Command) {
	s.t.Helper()
	if r, err := s.leader().Propose(s.t.Context(), c); err != nil || r.Err != nil {
		s.t.Fatal(err, r.Err)
	}
}

func (s *session) revoke() {
	id, _, _ := credentials.ParseToken(s.token)
	s.change(command.RevokeTokens(id))
}

func (w *virtualCluster) transport() *http.Transport {
	return &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return w.dial(ctx, addr) }}
}

const watchAnna = `{"create_request":{"key":"YW5uYQ=="}}`

// untilError returns the text of the error that ends a stream.
func untilError[T any](recv func() (T, error)) string {
	for {
		if _, err := recv(); err != nil {
			return err.Error()
		}
	}
}

// untilJSONError returns the first JSON message that ends a watch.
func untilJSONError(read func() ([]byte, error)) string {
	for {
		text, err := read()
		if strings.Contains(string(text), "etcdserver") || strings.Contains(string(text), `"error"`) {
			return string(text)
		}
		if err != nil {
			return err.Error()
		}
	}
}

// idleCalls are calls that block until the server ends them. Each returns the error that its client
// sees.
var idleCalls = map[string]func(s *session) string{
	"Watch": func(s *session) string {
		w := s.at.watch(s.t, s.ctx)
		w.create(key("anna"))
		for r := range w.got {
			if r.Canceled {
				return r.CancelReason
			}
		}
		return w.err.Error()
	},
	"LeaseKeepAlive": func(s *session) string {
		return untilError(must[pb.Lease_LeaseKeepAliveClient](s.t)(s.at.LeaseKeepAlive(s.ctx)).Recv)
	},
	"Observe": func(s *session) string {
		return untilError(must[v3electionpb.Election_ObserveClient](s.t)(s.at.elections.Observe(s.ctx, &v3electionpb.LeaderRequest{Name: []byte("anna/o")})).Recv)
	},
	"Lock": func(s *session) string { // the first call acquires the lock, and the second blocks
		return untilError(func() (any, error) { return s.at.locks.Lock(s.ctx, &v3lockpb.LockRequest{Name: []byte("anna/l")}) })
	},
	"Campaign": func(s *session) string {
		return untilError(func() (any, error) {
			return s.at.elections.Campaign(s.ctx, &v3electionpb.CampaignRequest{Name: []byte("anna/c")})
		})
	},
	"JSON": func(s *session) string {
		r := must[*http.Request](s.t)(http.NewRequestWithContext(s.ctx, http.MethodPost, "http://"+s.at.ID()+"/v3/watch", strings.NewReader(watchAnna)))
		r.Header.Set("Authorization", s.token)
		resp, err := s.transport().RoundTrip(r)
		if err != nil {
			return err.Error()
		}
		defer resp.Body.Close() //nolint:errcheck // read-only
		return untilJSONError(func() ([]byte, error) {
			text := make([]byte, 1000)
			n, err := resp.Body.Read(text)
			return text[:n], err
		})
	},
	"WebSocket": func(s *session) string {
		conn, _, err := websocket.Dial(s.ctx, "ws://"+s.at.ID()+"/v3/watch", &websocket.DialOptions{ //nolint:bodyclose // Dial closes it
			HTTPClient: &http.Client{Transport: s.transport()}, Subprotocols: []string{bearerProtocol, s.token},
		})
		if err != nil {
			return err.Error()
		}
		defer conn.CloseNow()                                           //nolint:errcheck // the test is over
		_ = conn.Write(s.ctx, websocket.MessageText, []byte(watchAnna)) // Read reports the error
		return untilJSONError(func() ([]byte, error) {
			_, text, err := conn.Read(s.ctx)
			return text, err
		})
	},
}

// startIdleCalls starts all idleCalls, and returns a channel for the result of each, by name.
func (s *session) startIdleCalls() map[string]chan string {
	all := map[string]chan string{}
	for name, call := range idleCalls {
		ended := make(chan string, 1)
		all[name] = ended
		go func() { ended <- call(s) }()
	}
	time.Sleep(2 * time.Second)
	wantEnded(s.t, all, "")
	return all
}

// wantEnded checks that every call has ended with an error that contains want. If want is empty, it
// checks that all are still open.
func wantEnded(t *testing.T, calls map[string]chan string, want string) {
	t.Helper()
	for name, ended := range calls {
		got := ""
		if len(ended) > 0 {
			got = <-ended
		}
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: ended with %q, want %q", name, got, want)
		}
	}
}

// Idle calls at a follower end within a second of any loss of access, with etcd's errors.
func TestIdleCallsEndWithAccess(t *testing.T) {
	const invalid, denied = "etcdserver: invalid auth token", "etcdserver: permission denied"
	for name, c := range map[string]struct {
		lose *commandpb.Command // nil revokes the token
		want string
	}{
		"token revoked":    {nil, invalid},
		"password changed": {command.SetPassword("anna", ""), invalid},
		"user deleted":     {command.DeleteUser("anna"), invalid},
		"role revoked":     {command.RevokeRole("anna", "anna"), denied},
		"role deleted":     {command.DeleteRole("anna"), denied},
	} {
		t.Run(name, func(t *testing.T) {
			inSession(t, func(t *testing.T, s *session) {
				calls := s.startIdleCalls()
				if c.lose == nil {
					s.revoke()
				} else {
					s.change(c.lose)
				}
				time.Sleep(time.Second)
				if c.want == denied { // renewals need no permission
					wantEnded(t, map[string]chan string{"LeaseKeepAlive": calls["LeaseKeepAlive"]}, "")
					delete(calls, "LeaseKeepAlive")
				}
				wantEnded(t, calls, c.want)
			})
		})
	}
}

func TestBlockingCallsRequirePermission(t *testing.T) {
	inSession(t, func(t *testing.T, s *session) {
		s.change(command.RevokeRole("anna", "anna"))
		time.Sleep(time.Second)
		for _, name := range []string{"Observe", "Lock", "Campaign"} {
			if got := idleCalls[name](s); !strings.Contains(got, "etcdserver: permission denied") {
				t.Errorf("%s: got %q, want permission denied", name, got)
			}
		}
	})
}

// A waiter whose token is revoked leaves the lock's queue. Otherwise it would block all later waiters.
func TestRevokedWaiterLeavesQueue(t *testing.T) {
	inSession(t, func(t *testing.T, s *session) {
		go idleCalls["Lock"](s)
		time.Sleep(time.Second)
		s.revoke()
		time.Sleep(time.Second)
		if keys := s.leader().Status().Keys; keys != 1 {
			t.Errorf("got %d keys, want only the holder's", keys)
		}
	})
}

// Revoking a role cancels only the watches that needed it. The stream's other watches continue.
func TestRevokingRoleCancelsOnlyAffectedWatches(t *testing.T) {
	inSession(t, func(t *testing.T, s *session) {
		s.change(command.AddRole(&commandpb.Role{Name: "b", Permissions: []*commandpb.Permission{{From: []byte("b"), To: []byte("c"), Read: true}}}))
		s.change(command.GrantRole("anna", "b"))
		w := s.at.watch(t, s.ctx)
		w.create(key("anna"))
		w.create(key("b"))
		w.want("at first", "0 at 1 created", "1 at 1 created")
		s.change(command.RevokeRole("anna", "b"))
		w.want("without the role", "1 at 1 canceled "+rpctypes.ErrGRPCPermissionDenied.Error())
		s.change(command.Write(command.Put([]byte("anna"), nil), command.Put([]byte("b"), nil)))
		w.want("after writes", "0 at 2, anna= 2/2 v1")
	})
}

func TestRangeStreamEndsWhenAccessIsLost(t *testing.T) {
	inSession(t, func(t *testing.T, s *session) {
		for i := range 3 * firstPart {
			s.change(command.Write(command.Put([]byte("anna"+strconv.Itoa(i)), make([]byte, 200<<10))))
		}
		stream := must[pb.KV_RangeStreamClient](t)(s.at.RangeStream(s.ctx, &pb.RangeRequest{Key: []byte("anna"), RangeEnd: []byte("anna\xff")}))
		time.Sleep(time.Second) // until flow control stops it
		s.change(command.RevokeRole("anna", "anna"))
		time.Sleep(time.Second)
		if got, want := untilError(stream.Recv), rpctypes.ErrGRPCPermissionDenied.Error(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

// A node in a minority partition serves stale data for 30 seconds. After that it serves only diagnostic
// calls, and ends streams with an error that makes etcd's clients retry.
func TestMinorityStopsServing(t *testing.T) {
	inSession(t, func(t *testing.T, s *session) {
		s.at.MarkCatchUp(0)
		calls := s.startIdleCalls()
		read := &pb.RangeRequest{Key: []byte("anna"), Serializable: true}
		s.isolate(s.at)
		time.Sleep(28 * time.Second)
		must[any](t)(s.at.Range(s.ctx, read))
		wantEnded(t, calls, "")
		time.Sleep(3 * time.Second)
		wantEnded(t, calls, "heard from no leader")

		_, rangeErr := s.at.Range(s.ctx, read)
		_, txnErr := s.at.Txn(s.ctx, &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: read}}}})
		_, streamErr := must[pb.KV_RangeStreamClient](t)(s.at.RangeStream(s.ctx, read)).Recv()
		_, loginErr := s.logIn()
		for name, err := range map[string]error{"Range": rangeErr, "Txn": txnErr, "RangeStream": streamErr, "Authenticate": loginErr} {
			if status.Code(err) != codes.Unavailable {
				t.Errorf("%s: got %v, want Unavailable", name, err)
			}
		}
		if got, want := idleCalls["Watch"](s), rpctypes.ErrGRPCTimeout.Error(); got != want {
			t.Errorf("a new watch: got %s, want %s", got, want)
		}
		must[any](t)(pb.NewMaintenanceClient(s.at.conn).Status(s.ctx, &pb.StatusRequest{}))
		must[any](t)(pb.NewClusterClient(s.at.conn).MemberList(s.ctx, &pb.MemberListRequest{}))
	})
}

// A follower that has not caught up since it started must not authenticate a token on the leader's
// behalf, even though it can reach the leader.
func TestLaggingFollowerRejectsRevokedToken(t *testing.T) {
	inSession(t, func(t *testing.T, s *session) {
		s.isolate(s.at) // only Raft traffic; forwarding still works
		s.revoke()
		if _, err := s.at.Put(s.ctx, &pb.PutRequest{Key: []byte("anna")}); err == nil || s.leader().Get([]byte("anna")).Found {
			t.Errorf("a write with a revoked token: got %v, want an error and no key", err)
		}
	})
}

func TestIdleJSONWatchStaysOpenOverHTTP2(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &virtualCluster{t: t, http2: true}
		w.start("n0", true)
		transport := w.transport()
		transport.Protocols = new(http.Protocols)
		transport.Protocols.SetUnencryptedHTTP2(true)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		resp, err := transport.RoundTrip(must[*http.Request](t)(http.NewRequestWithContext(ctx, http.MethodPost, "http://n0/v3/watch", strings.NewReader(watchAnna))))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close() //nolint:errcheck // read-only
		if text, err := io.ReadAll(resp.Body); ctx.Err() == nil {
			t.Errorf("the watch ended with %s, %v, want it open", text, err)
		}
	})
}
