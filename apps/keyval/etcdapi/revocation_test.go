package etcdapi

import (
	"context"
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

// session is anna's login at a follower, in a cluster of three in virtual time. She may use the
// keys that begin with her name.
type session struct {
	*world
	at    *virtualNode
	token string
	ctx   context.Context // has the token
}

func inSession(t *testing.T, test func(t *testing.T, s *session)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, secured: true}
		for i := range 3 {
			w.start("n"+strconv.Itoa(i), i == 0)
		}
		admin := &testNode{AuthClient: pb.NewAuthClient(w.leader().conn)}
		addUser(t, admin, "root", "secret")
		addUser(t, admin, "anna", "pw")
		must[any](t)(admin.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
		s := &session{world: w, at: w.follower()}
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

func (w *world) transport() *http.Transport {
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

// untilRefusal returns the first JSON message that ends a watch.
func untilRefusal(read func() ([]byte, error)) string {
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

// idleCalls wait until they are ended, and return what their client is told.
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
	"Lock": func(s *session) string { // the first one gets it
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
		defer resp.Body.Close() //nolint:errcheck // it was only read
		return untilRefusal(func() ([]byte, error) {
			text := make([]byte, 1000)
			n, err := resp.Body.Read(text)
			return text[:n], err
		})
	},
	"WebSocket": func(s *session) string {
		conn, _, err := websocket.Dial(s.ctx, "ws://"+s.at.ID()+"/v3/watch", &websocket.DialOptions{ //nolint:bodyclose // Dial does that
			HTTPClient: &http.Client{Transport: s.transport()}, Subprotocols: []string{bearerProtocol, s.token},
		})
		if err != nil {
			return err.Error()
		}
		defer conn.CloseNow()                                           //nolint:errcheck // the test is over
		_ = conn.Write(s.ctx, websocket.MessageText, []byte(watchAnna)) // reading tells
		return untilRefusal(func() ([]byte, error) {
			_, text, err := conn.Read(s.ctx)
			return text, err
		})
	},
}

// startIdleCalls returns what each has ended with, by its name.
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

// wantEnded checks that all calls have ended with a text, or are open if that is empty.
func wantEnded(t *testing.T, calls map[string]chan string, want string) {
	t.Helper()
	for name, ended := range calls {
		got := ""
		if len(ended) > 0 {
			got = <-ended
		}
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got the end %q, want %q", name, got, want)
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

func TestNewWaitsWithoutPermissionAreDenied(t *testing.T) {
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

// A revoked token leaves no place in the queue of a lock, which would block all behind it.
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

// A stream keeps the watches that its user may still have.
func TestOtherWatchesOfStreamGoOn(t *testing.T) {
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

func TestRangeStreamEndsWithAccess(t *testing.T) {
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

// A node in a minority serves what it has for 30 seconds. Then only diagnosis is left, and streams
// end with an error at which etcd's clients resume.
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

// A follower that has not caught up since its start does not vouch for a token at the leader, though
// it can reach it.
func TestFollowerThatIsBehindVouchesForNoToken(t *testing.T) {
	inSession(t, func(t *testing.T, s *session) {
		s.isolate(s.at) // Raft alone
		s.revoke()
		if _, err := s.at.Put(s.ctx, &pb.PutRequest{Key: []byte("anna")}); err == nil || s.leader().Get([]byte("anna")).Found {
			t.Errorf("a write with a revoked token: got %v, want an error and no key", err)
		}
	})
}

func TestIdleJSONWatchOverHTTP2(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, http2: true}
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
		defer resp.Body.Close() //nolint:errcheck // it was only read
		if text, err := io.ReadAll(resp.Body); ctx.Err() == nil {
			t.Errorf("the watch has ended with %s, %v, want it open", text, err)
		}
	})
}
