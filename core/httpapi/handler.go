package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/audit"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/await"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/opstream"
	"github.com/forkbikash/keyval/core/ratelimit"
	"github.com/forkbikash/keyval/core/watch"
)

// Node is what the handlers need of a node.
type Node interface {
	ID() string
	// Leader is who leads, as far as the node knows: itself when the ids match.
	// It is false when no leader is known.
	Leader() (node.Peer, bool)
	Term() uint64

	// ReadBarrier comes before what reads the node's own state.
	ReadBarrier(ctx context.Context, o node.ReadOptions) (age time.Duration, err error)
	Get(key []byte) node.Read
	GetAt(key []byte, revision uint64) (node.Read, error)
	List(q fsm.Query) (fsm.Page, error)
	Count(r fsm.Range, revision uint64) (keys, at uint64, err error)
	ReadIndex(ctx context.Context) (uint64, error)
	Feed
	Leases() []node.Lease
	Lease(id uint64) (l node.Lease, keys []string, err error)
	Propose(ctx context.Context, c *commandpb.Command) (fsm.Result, error)
	ProposeAll(ctx context.Context, commands []*commandpb.Command) ([]fsm.Result, error)

	Limits() fsm.Limits
	Settings() *commandpb.Settings
	Status() node.Status
	Checksums() map[uint64]uint64
	Cluster() node.Cluster
	Ready() []node.Check
	Join(ctx context.Context, r node.JoinRequest) (node.JoinResult, error)
	Remove(ctx context.Context, id string, force bool) error
}

// Feed is what watches need of a node.
type Feed interface{ watch.Feed }

// newestKeys is what nodes offer since a later release. [Node] stays as it is for those that
// others have written.
type newestKeys interface {
	Newest(q fsm.Query, before uint64) (fsm.Page, error)
}

var _ interface {
	Node
	newestKeys
	hasRules
	knowsCurrent
	keepsRevisions
	indexForFollowers
	encrypts
	knowsSilent
} = (*node.Node)(nil)

// hasRules is what nodes offer since a later release.
type hasRules interface{ Access() *access.Rules }

// Options tune a [Handler]. Zero fields take the defaults.
type Options struct {
	Forward Forward // what a node that does not lead does with a request for the leader; default Proxy
	Version string  // shown by GET /status
	MaxBody int     // bytes of a request; default 4 MiB, and always enough for the largest value

	Consistency node.Consistency // of reads that do not say; default node.ReadStale

	RequestTimeout time.Duration // of a read, write or removal, here or forwarded; default 10 s
	JoinTimeout    time.Duration // of a join, which may wait for a snapshot to be sent; default 60 s

	MaxWatches int // at a time; default 10,000

	// MaxConns bounds the connections of a server, watches included, so that there are file
	// descriptors left for the rest of the process. 0 is no limit.
	MaxConns int

	// Memory bounds the bodies and answers that are under way, in bytes. Default 128 MiB,
	// and always enough for the largest body.
	Memory int64

	// Checks are conditions of GET /readyz beside the node's own. Nil for none.
	Checks func() []node.Check

	// Shadow is what GET /status shows under that name. Nil, and a nil result,
	// show nothing.
	Shadow func() *api.Shadow

	// Usage is what GET /status shows under that name, in the same way.
	Usage func() *api.Usage

	// Metrics serves GET /metrics. Nil: there are none.
	Metrics http.Handler

	// Diagnose is what GET /diagnostics answers, without who does and when. Nil: there is none.
	Diagnose func(ctx context.Context) api.Diagnostics

	// Overview is what GET /overview answers. All says whether who asks may see the metrics, and
	// what is only found in them. Nil: there is none.
	Overview func(ctx context.Context, all bool) api.Overview

	// Observe is told of each request, also those that a stream carries by themselves: its
	// route, such as /key/{key}, its status, and how long it took. Nil is nobody.
	Observe func(route string, status int, took time.Duration)

	// Trace follows requests through the cluster. Nil follows none.
	Trace *Trace

	// Dial connects to the HTTP address of another node. Nil is plain TCP.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	// Credentials finds the user of a password or a token. [New] has its Used note the use in
	// the log. Nil: nobody can log in, and access cannot be enforced.
	Credentials *credentials.Checker

	// PeerNode says which node of the cluster sent a request, as its certificate proves. Nil
	// where nodes have none: then access cannot be enforced, for a node must be able to say
	// for whom it passes on a request. It is asked for each request, and several times a second
	// for each open stream of a node, which ends when it refuses. It must not block.
	PeerNode func(r *http.Request) (id string, ok bool)

	// CertificateUser is the user whom the certificate of a client names. Nil where clients
	// have none.
	CertificateUser func(r *http.Request) (name string, ok bool)

	// Call serves what another API over the node has the leader do: see [Caller.AtLeader]. Nil:
	// there is none.
	Call func(ctx context.Context, from *Caller, name string, request []byte) (answer []byte, refused bool)

	// Command is the command that such a call stands for, and makes its answer. It is nil where Call
	// is to serve it. Those that come together are proposed together.
	Command func(name string, request []byte) (c *commandpb.Command, answer func(*fsm.Result) []byte)

	// Encryption is for a node whose encryption can change while it runs. Nil: it cannot.
	Encryption Encryption

	// Audit is told what is refused, and what changes users, roles, tokens, members and settings.
	// Nil tells nobody.
	Audit *audit.Trail

	// Logger receives panics, and at debug level what became of requests that
	// could not be answered well. Nil discards them.
	Logger *slog.Logger

	Now func() time.Time // the clock; default time.Now
}

func (o Options) withDefaults() Options {
	setDefault(&o.MaxBody, 4<<20)
	setDefault(&o.RequestTimeout, 10*time.Second)
	setDefault(&o.JoinTimeout, time.Minute)
	setDefault(&o.MaxWatches, 10_000)
	setDefault(&o.Memory, 128<<20)
	if o.Checks == nil {
		o.Checks = func() []node.Check { return nil }
	}
	if o.Shadow == nil {
		o.Shadow = func() *api.Shadow { return nil }
	}
	if o.Usage == nil {
		o.Usage = func() *api.Usage { return nil }
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	return o
}

func setDefault[T ~int | ~int64](v *T, to T) {
	if *v == 0 {
		*v = to
	}
}

// Handler serves a node's HTTP interface.
type Handler struct {
	node    Node
	opts    Options
	start   time.Time
	leader  *leaderlink.Link
	streams *opstream.Server
	watches *watch.Hub
	chunks  *watch.Chunks // as Server-Sent Events
	memory  memory
	limiter ratelimit.Limiter
	routes  routes
	origin  *http.CrossOriginProtection
	nodeID  []string // as a header value, shared by all answers

	passed   passed
	backedUp atomic.Pointer[time.Time] // when a backup was last sent whole

	revisions *keptRevisions

	rules      func() *access.Rules // of the moment
	joining    sync.RWMutex         // read by nodes that join: see MayEnforce
	current    knowsCurrent         // whether the rules are
	recognized *recognized
	guards     *guards
	logins     atomic.Pointer[logins] // see wasEvicted
	newRights  *newRights
	behind     *background

	clusterID string
	inCluster []string // the same as a header value
}

// New returns the handler of n. Close it when its server is shut down.
func New(n Node, o Options) *Handler {
	h := &Handler{
		node: n, opts: o.withDefaults(), nodeID: []string{n.ID()},
		origin: http.NewCrossOriginProtection(), clusterID: n.Status().ClusterID,
	}
	h.inCluster = []string{h.clusterID}
	h.leader = leaderlink.New(n, h.clusterID, h.opts.Dial)
	h.start = h.opts.Now()
	h.rules = func() *access.Rules { return &access.Rules{} }
	if n, ok := n.(hasRules); ok {
		h.rules = n.Access
	}
	h.current = alwaysCurrent{}
	if n, ok := n.(knowsCurrent); ok {
		h.current = n
	}
	h.recognized, h.guards = newRecognized(), newGuards(h)
	h.behind = newBackground()
	h.newRights = &newRights{behind: h.behind, look: h.leader.ReadBarrier}
	if h.opts.Credentials != nil {
		h.opts.Credentials.Used = (&tokenUses{behind: h.behind, note: h.noteUses}).add
	}
	h.watches = watch.NewHub(n, h.opts.MaxWatches)
	h.chunks = h.watches.NewChunks(appendEvent)
	h.memory = newMemory(h.opts.Memory)
	h.streams = opstream.NewServer(opstream.Config{
		Node: n, ReadBarrier: h.leader.ReadBarrier, Consistency: h.opts.Consistency, Timeout: h.opts.RequestTimeout,
		MaxBody: h.maxBody, Memory: h.memory.free,
	})
	h.revisions = newKeptRevisions(n)
	h.routes = h.newRoutes()
	return h
}

// EndStreams ends the watches, which go on as long as their clients like, and
// refuses new ones. Streams of operations end once those are served that had come.
// A server that shuts down would wait for them: have its RegisterOnShutdown call it.
func (h *Handler) EndStreams() {
	h.watches.End()
	h.streams.End()
}

// Reconnect has all that this node asks the leader travel on new connections from now on. It is
// for when Options.Dial makes them otherwise than before.
func (h *Handler) Reconnect() { h.leader.Reconnect() }

// Close ends the watches, lets their clients know, and drops the connection to the
// leader.
func (h *Handler) Close() {
	h.streams.End()
	h.watches.Close()
	h.revisions.close()
	h.behind.close()
	h.leader.Close()
}

// ServeHTTP answers one request.
func (h *Handler) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	w := newAnswer(rw)
	defer w.release()
	defer h.memory.answered(w)
	if h.opts.Observe != nil {
		defer h.observe(w, time.Now())
	}
	if h.opts.Trace != nil {
		defer w.endTrace()
	}
	defer h.recoverPanic(w, r)
	if err := h.dispatch(w, r); err != nil {
		h.fail(w, r, err)
	}
	h.audit(w, r)
}

// recoverPanic answers 500 for a bug in a handler. When part of an answer is
// out already, the connection is cut instead: a client must not take half an
// answer for a whole one.
func (h *Handler) recoverPanic(w *answer, r *http.Request) {
	cause := recover()
	if cause == nil {
		return
	}
	if err, ok := cause.(error); ok && errors.Is(err, http.ErrAbortHandler) {
		panic(cause)
	}
	h.opts.Logger.Error("panic while serving a request", "method", r.Method, "path", r.URL.EscapedPath(),
		"panic", cause, "stack", string(debug.Stack()))
	if w.started {
		panic(http.ErrAbortHandler)
	}
	h.fail(w, r, &failure{
		status: http.StatusInternalServerError, code: codeInternal, outcome: outcomeOf(r),
		detail: "this is a bug in keyval: its log has the details",
	})
}

// answer is a ResponseWriter that knows whether an answer has begun.
type answer struct {
	http.ResponseWriter
	started  bool
	status   int       // once it has begun
	code     string    // of the problem that it is
	body     []byte    // of the request, if it is written down what that is for
	route    string    // of the request; empty if there is none
	rule     rule      // of the route, once the request is admitted
	question *question // to a client that may have left; nil for none
	held     int64     // of the handler's memory
	sender   *sender   // who is answered; nil until somebody needs to know
	place    ratelimit.Place
	followed func(TraceEnd) // is told how it ended; nil for nobody
}

var answers = sync.Pool{New: func() any { return new(answer) }}

func newAnswer(w http.ResponseWriter) *answer {
	a := answers.Get().(*answer)
	a.ResponseWriter = w
	return a
}

func (a *answer) release() {
	*a = answer{}
	answers.Put(a)
}

// isResult says whether it is the result of an operation on a stream.
func (a *answer) isResult() bool {
	_, is := a.ResponseWriter.(*recorder)
	return is
}

func (a *answer) WriteHeader(status int) {
	a.started, a.status = true, status
	if a.question != nil {
		a.question.end()
	}
	a.ResponseWriter.WriteHeader(status)
}

func (a *answer) Write(b []byte) (int, error) {
	a.started = true
	return a.ResponseWriter.Write(b)
}

// Unwrap lets http.ResponseController through.
func (a *answer) Unwrap() http.ResponseWriter { return a.ResponseWriter }

// Header values that all answers share, so that setting them costs nothing.
// Nobody may write to them; whoever adds to a header gets a copy.
var (
	typeJSON    = []string{"application/json"}
	typeProblem = []string{"application/problem+json"}
	typeBytes   = []string{"application/octet-stream"}
	noStore     = []string{"no-store"}
	noSniff     = []string{"nosniff"}
	base64Value = []string{"base64"}
	levels      = [...][]string{
		node.ReadStale:        {node.ReadStale.String()},
		node.ReadLeader:       {node.ReadLeader.String()},
		node.ReadLinearizable: {node.ReadLinearizable.String()},
		node.ReadStrong:       {node.ReadStrong.String()},
	}
)

// Keys of headers, as http.Header stores them.
const (
	contentType = "Content-Type"
	etag        = "Etag"
)

// chunkedAbove is a bit under the size at which net/http stops counting an
// answer's length by itself.
const chunkedAbove = 2000

// setCommon sets the headers that all answers have.
func (h *Handler) setCommon(header http.Header) {
	header["Cache-Control"] = noStore
	header["X-Content-Type-Options"] = noSniff
	if header[headerNode] == nil {
		header[headerNode] = h.nodeID
	}
	header[api.HeaderCluster] = h.inCluster
}

// send writes an answer. Its headers beyond the common ones are already set.
func (h *Handler) send(w *answer, status int, mediaType []string, body []byte) {
	header := w.Header()
	if mediaType != nil {
		header[contentType] = mediaType
	}
	h.setCommon(header)
	if len(body) > chunkedAbove {
		header["Content-Length"] = []string{strconv.Itoa(len(body))}
	}
	w.WriteHeader(status)
	if len(body) > 0 {
		_, _ = w.Write(body) // the client is gone, and nobody else to tell
	}
}

func (h *Handler) sendJSON(w *answer, status int, mediaType []string, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	h.send(w, status, mediaType, append(body, '\n'))
	return nil
}

// background is what goes on beside the requests, until the handler is closed.
type background struct {
	ctx     context.Context
	cancel  context.CancelFunc
	mu      sync.Mutex
	running sync.WaitGroup
}

func newBackground() *background {
	b := &background{}
	b.ctx, b.cancel = context.WithCancel(context.Background())
	return b
}

// after calls f in a while, unless it was closed before.
func (b *background) after(d time.Duration, f func(ctx context.Context)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ctx.Err() != nil {
		return
	}
	b.running.Go(func() {
		if await.Sleep(b.ctx, d) {
			f(b.ctx)
		}
	})
}

func (b *background) close() {
	b.mu.Lock()
	b.cancel()
	b.mu.Unlock()
	b.running.Wait()
}
