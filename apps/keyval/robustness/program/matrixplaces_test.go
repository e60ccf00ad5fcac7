//go:build long

package program_test

import (
	"bufio"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	own "github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// abilities are what a credential can do. A place grants access to a credential that has all the
// abilities that it needs, and refuses every other.
type abilities uint

const (
	canStatus   abilities = 1 << iota // GET /status
	canEnter                          // what every user can do
	canRead                           // the keys of the credential
	canWrite                          // the same keys
	canEtcd                           // etcd's API knows this kind of credential
	canLogIn                          // POST /login accepts it
	canJoin                           // POST /join for the node of the credential
	canAdmit                          // POST /join for any node
	canEnroll                         // get the certificate of a new node
	canPeer                           // routes for nodes only
	canRaft                           // Raft's port
	canRenew                          // its own certificate, with the same key
	canFetchKey                       // the authority's key
	impossible                        // no credential has it

	everything = impossible - 1
	nothing    = abilities(0)
)

func (a abilities) include(needs abilities) bool { return a&needs == needs }

// A request is a place where a credential is used once.
type request struct {
	name  string
	needs abilities
	try   func(ctx context.Context, v *visitor) error
}

// errInapplicable is returned by a place that has no field for the credential.
var errInapplicable = errors.New("the credential cannot be presented here")

var matrixRequests = []request{
	{"GET /status", canStatus, plainGet("/status")},
	{"GET /cluster", canEnter, plainGet("/cluster")},
	{"stale read", canRead, keyCall(http.MethodGet, "/key/%s")},
	{"linearizable read", canRead, keyCall(http.MethodGet, "/key/%s?consistency=linearizable")},
	{"write", canWrite, keyCall(http.MethodPut, "/key/%s-written")},
	{"watch", canRead, keyCall(http.MethodGet, "/watch?key=%s&wait=1ms")},
	{"read on /stream", canRead, keyOperation(http.MethodGet, "/key/%s")},
	{"write on /stream", canWrite, keyOperation(http.MethodPut, "/key/%s-written")},

	{"web page", canEnter, loadPage},
	{"POST /login", canLogIn, logIn},

	{"etcd Authenticate", canLogIn, etcdAuthenticate},
	{"etcd Range over gRPC", canEtcd | canRead, etcdRange(overGRPC)},
	{"etcd Range over JSON", canEtcd | canRead, etcdRange(overJSON)},
	{"etcd Put over gRPC", canEtcd | canWrite, etcdPut(overGRPC)},
	{"etcd Put over JSON", canEtcd | canWrite, etcdPut(overJSON)},
	{"etcd Put over WebSocket", canEtcd | canWrite, etcdPut(overWebSocket)},

	{"join", canJoin, joinAs(sameNode)},
	{"join as another node", canAdmit, joinAs(otherNode)},
	{"join as another incarnation", canAdmit, joinAs(otherIncarnation)},
	{"certificate for a new node", canEnroll, certificateFor(otherNode, otherKey)},
	{"certificate for another incarnation", canEnroll, certificateFor(otherIncarnation, sameKey)},
	{"renewal", canRenew, certificateFor(sameNode, sameKey)},
	{"renewal with another key", impossible, certificateFor(sameNode, otherKey)},
	{"key exchange", canFetchKey, fetchKey},
	{"route for nodes", canPeer, plainGet("/checksums")},
	{"reset of root's password", canPeer, resetPassword},
	{"Raft's port", canRaft, func(ctx context.Context, v *visitor) error { _, err := v.dialRaft(ctx); return err }},
}

// A stream is a place where a credential stays in use while nothing happens.
type stream struct {
	name   string
	needs  abilities
	method string // of etcd's API; empty for others
	silent bool   // the only sign that it is open is that it does not end
	// run returns when the stream ends. It calls opened once the node has accepted it.
	run func(ctx context.Context, v *visitor, opened func()) error
}

var matrixStreams = []stream{
	{name: "/watch over HTTP/1.1", needs: canRead, run: watchEvents(http1)},
	{name: "/watch over HTTP/2", needs: canRead, run: watchEvents(http2)},
	{name: "shared watch over HTTP/1.1", needs: canRead, run: sharedWatchEvents(http1)},
	{name: "shared watch over HTTP/2", needs: canRead, run: sharedWatchEvents(http2)},
	{name: "long poll", needs: canRead, silent: true, run: longPoll},
	{name: "/stream over HTTP/1.1", needs: canEnter, run: idleOperations(http1)},
	{name: "/stream over HTTP/2", needs: canEnter, run: idleOperations(http2)},

	etcdStream("gRPC", overGRPC, etcdpb.Watch_Watch_FullMethodName, canRead, watchRequest),
	etcdStream("JSON", overJSON, etcdpb.Watch_Watch_FullMethodName, canRead, watchRequest),
	etcdStream("WebSocket", overWebSocket, etcdpb.Watch_Watch_FullMethodName, canRead, watchRequest),
	etcdStream("gRPC", overGRPC, etcdpb.Lease_LeaseKeepAlive_FullMethodName, canEnter, func(*visitor) proto.Message {
		return &etcdpb.LeaseKeepAliveRequest{ID: 1} // an unknown lease gets a response too
	}),
	etcdStream("gRPC", overGRPC, v3electionpb.Election_Observe_FullMethodName, canRead, func(v *visitor) proto.Message {
		return &v3electionpb.LeaderRequest{Name: []byte(v.queue())}
	}),
	etcdStream("JSON", overJSON, v3electionpb.Election_Campaign_FullMethodName, canRead|canWrite, func(v *visitor) proto.Message {
		return &v3electionpb.CampaignRequest{Name: []byte(v.queue())}
	}),
	etcdStream("gRPC", overGRPC, v3lockpb.Lock_Lock_FullMethodName, canRead|canWrite, func(v *visitor) proto.Message {
		return &v3lockpb.LockRequest{Name: []byte(v.queue())}
	}),

	{name: "connection to Raft's port", needs: canRaft, run: idleRaft},
}

// queue names a lock and an election. Its key is first in both, so that other clients wait.
func (c *credential) queue() string { return c.prefix + "queue" }

// key exists, and does not change.
func (c *credential) key() string { return c.queue() + "/first" }

func http1(v *visitor) *http.Transport { return v.http1 }
func http2(v *visitor) *http.Transport { return v.http2 }

func plainGet(path string) func(context.Context, *visitor) error {
	return func(ctx context.Context, v *visitor) error {
		return v.call(ctx, v.http1, http.MethodGet, path, nil, nil, nil)
	}
}

func keyCall(method, format string) func(context.Context, *visitor) error {
	return func(ctx context.Context, v *visitor) error {
		return v.call(ctx, v.http1, method, fmt.Sprintf(format, v.key()), v.asUser(), nil, nil)
	}
}

func keyOperation(method, format string) func(context.Context, *visitor) error {
	return func(ctx context.Context, v *visitor) error {
		return v.operate(ctx, method, fmt.Sprintf(format, v.key()))
	}
}

// loadPage sends the request with which the web page's script finds the logged-in user.
func loadPage(ctx context.Context, v *visitor) error {
	browser := http.Header{"Sec-Fetch-Site": {"same-origin"}, "Sec-Fetch-Mode": {"cors"}, "Sec-Fetch-Dest": {"empty"}}
	return v.call(ctx, v.http2, http.MethodGet, "/login", browser, nil, nil)
}

func logIn(ctx context.Context, v *visitor) error {
	if v.login == (api.Login{}) {
		return errInapplicable
	}
	return v.call(ctx, v.http1, http.MethodPost, "/login", nil, v.login, nil)
}

func ignoreResponse(proto.Message) error { return nil }

func etcdAuthenticate(ctx context.Context, v *visitor) error {
	if v.login.Password == "" {
		return errInapplicable
	}
	r := &etcdpb.AuthenticateRequest{Name: v.login.Name, Password: v.login.Password}
	return overGRPC(ctx, v, etcdpb.Auth_Authenticate_FullMethodName, r, ignoreResponse)
}

func etcdRange(over etcdWire) func(context.Context, *visitor) error {
	return func(ctx context.Context, v *visitor) error {
		return over(ctx, v, etcdpb.KV_Range_FullMethodName, &etcdpb.RangeRequest{Key: []byte(v.key()), Serializable: true}, ignoreResponse)
	}
}

func etcdPut(over etcdWire) func(context.Context, *visitor) error {
	return func(ctx context.Context, v *visitor) error {
		return over(ctx, v, etcdpb.KV_Put_FullMethodName, &etcdpb.PutRequest{Key: []byte(v.key() + "-written")}, ignoreResponse)
	}
}

func sameNode(v *visitor) nodecert.Node { return v.node }
func otherNode(*visitor) nodecert.Node  { return nodecert.Node{ID: "stranger", Incarnation: 1} }

func otherIncarnation(v *visitor) nodecert.Node {
	return nodecert.Node{ID: v.node.ID, Incarnation: v.node.Incarnation + 1}
}

func sameKey(v *visitor) crypto.Signer  { return v.nodeKey }
func otherKey(v *visitor) crypto.Signer { return v.m.spareKey }

// joinAs names another cluster. The leader refuses that only after it has accepted the credential, so
// the membership does not change.
func joinAs(who func(*visitor) nodecert.Node) func(context.Context, *visitor) error {
	return func(ctx context.Context, v *visitor) error {
		n := who(v)
		r := api.JoinRequest{ID: n.ID, Incarnation: fmt.Sprintf("%x", n.Incarnation), Addr: v.m.vacant, ClusterID: "another"}
		return except("other_cluster", v.call(ctx, v.http1, http.MethodPost, "/join", nil, r, nil))
	}
}

func certificateFor(who func(*visitor) nodecert.Node, key func(*visitor) crypto.Signer) func(context.Context, *visitor) error {
	return func(ctx context.Context, v *visitor) error {
		_, err := v.requestCertificate(ctx, who(v), key(v))
		return err
	}
}

func (v *visitor) requestCertificate(ctx context.Context, n nodecert.Node, key crypto.Signer) (issued own.Answer, err error) {
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{URIs: []*url.URL{n.URI()}}, key)
	if err != nil {
		return issued, err
	}
	r := own.Request{Request: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}))}
	err = v.call(ctx, v.http1, http.MethodPost, own.CertificatePath, nil, r, &issued)
	return issued, err
}

func fetchKey(ctx context.Context, v *visitor) error {
	return v.call(ctx, v.http1, http.MethodPost, own.KeyPath, nil, struct{}{}, nil)
}

// resetPassword sends an empty password, which the leader refuses only after it has accepted the
// credential.
func resetPassword(ctx context.Context, v *visitor) error {
	return except("invalid_password", v.call(ctx, v.http1, http.MethodPut, "/users/root/password", nil, api.Password{}, nil))
}

func watchEvents(via func(*visitor) *http.Transport) func(context.Context, *visitor, func()) error {
	return func(ctx context.Context, v *visitor, opened func()) error {
		resp, err := v.open(ctx, via(v), http.MethodGet, "/watch?key="+v.key(), v.asUser(), nil)
		if err != nil {
			return err
		}
		defer resp.Body.Close() //nolint:errcheck // read-only
		return readEvents(resp.Body, opened)
	}
}

func longPoll(ctx context.Context, v *visitor, _ func()) error {
	return v.call(ctx, v.http2, http.MethodGet, "/watch?wait=10m&key="+v.key(), v.asUser(), nil, nil)
}

// openStream opens a stream at a path, and sends one GET on it.
func (v *visitor) openStream(ctx context.Context, via *http.Transport, path string, header http.Header, target string) (*http.Response, error) {
	// Go's HTTP/1.1 client reports a TLS alert only after the request body has ended.
	if v.certificate != nil {
		if err := plainGet("/healthz")(ctx, v); isAlert(err) || errors.Is(err, errClosed) {
			return nil, err
		}
	}
	first := &mux.Operation{Number: 1, Method: http.MethodGet, Target: target}
	return v.open(ctx, via, http.MethodPost, path, header, unending(ctx, first.Append(nil)))
}

// sharedWatchEvents starts one watch on POST /watch.
func sharedWatchEvents(via func(*visitor) *http.Transport) func(context.Context, *visitor, func()) error {
	return func(ctx context.Context, v *visitor, opened func()) error {
		resp, err := v.openStream(ctx, via(v), "/watch", v.asUser(), "/watch?key="+v.key())
		if err != nil {
			return err
		}
		defer resp.Body.Close() //nolint:errcheck // read-only
		return readEvents(&sharedEvents{results: bufio.NewReader(resp.Body)}, opened)
	}
}

// sharedEvents reads the events of the only watch of a stream. A refusal becomes an error event.
type sharedEvents struct {
	results *bufio.Reader
	unread  []byte
}

func (s *sharedEvents) Read(p []byte) (int, error) {
	if len(s.unread) == 0 {
		result, err := mux.ReadResult(s.results, 1<<20)
		if err != nil {
			return 0, err
		}
		if s.unread = result.Body; result.Status >= http.StatusBadRequest {
			s.unread = []byte("event: error\ndata: " + string(result.Body) + "\n")
		}
	}
	n := copy(p, s.unread)
	s.unread = s.unread[n:]
	return n, nil
}

// idleOperations sends one operation on /stream, and then nothing.
func idleOperations(via func(*visitor) *http.Transport) func(context.Context, *visitor, func()) error {
	return func(ctx context.Context, v *visitor, opened func()) error {
		resp, err := v.openStream(ctx, via(v), "/stream", http.Header{"Content-Type": {mux.Type}}, "/cluster")
		if err != nil {
			return err
		}
		defer resp.Body.Close() //nolint:errcheck // read-only
		for results := bufio.NewReader(resp.Body); ; opened() {
			result, err := mux.ReadResult(results, 1<<20)
			if err != nil {
				return networkVerdict(err)
			}
			if why := httpVerdict(result.Status, result.Body); why != nil {
				_, _ = io.Copy(io.Discard, results) // the stream must end, too
				return why
			}
		}
	}
}

func watchRequest(v *visitor) proto.Message {
	create := &etcdpb.WatchCreateRequest{Key: []byte(v.key())}
	return &etcdpb.WatchRequest{RequestUnion: &etcdpb.WatchRequest_CreateRequest{CreateRequest: create}}
}

// etcdStream treats a canceled watch as the end of its stream, although a stream may carry other
// watches.
func etcdStream(wire string, over etcdWire, method string, needs abilities, first func(*visitor) proto.Message) stream {
	d := describeMethod(method)
	s := stream{name: fmt.Sprintf("etcd %s over %s", d.Name(), wire), needs: canEtcd | needs, method: method, silent: !d.IsStreamingServer()}
	s.run = func(ctx context.Context, v *visitor, opened func()) error {
		return over(ctx, v, method, first(v), func(response proto.Message) error {
			m, fields := response.ProtoReflect(), d.Output().Fields()
			if canceled := fields.ByName("canceled"); canceled != nil && m.Get(canceled).Bool() {
				return etcdVerdict(codes.Canceled, m.Get(fields.ByName("cancel_reason")).String())
			}
			opened()
			return nil
		})
	}
	return s
}

func idleRaft(ctx context.Context, v *visitor, opened func()) error {
	conn, err := v.dialRaft(ctx)
	if err != nil {
		return err
	}
	opened()
	_, err = io.Copy(io.Discard, conn)
	return networkVerdict(errors.Join(err, io.EOF))
}
