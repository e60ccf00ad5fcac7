package httpapi

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"runtime/debug"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/httpapi/internal/opstream"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
	"github.com/forkbikash/keyval/core/watch"
)

// Options tune a [Handler]. Zero fields take the defaults.
type Options struct {
	Forward Forward // what a follower does with a request for the leader; default Proxy
	Version string  // shown by GET /status
	MaxBody int     // body limit in bytes; default 4 MiB, and always enough for the largest value

	// Consistency is the level of reads that name none. By default they are linearizable, or stale if
	// they have max_stale or min_revision.
	Consistency node.Consistency

	RequestTimeout time.Duration // of a read, write or removal, here or forwarded; default 10 s

	// MaxConns bounds the connections of a server, watches included, so that there are file
	// descriptors left for the rest of the process. 0 is no limit.
	MaxConns int

	// Checks adds conditions to the node's own for GET /readyz. It may be nil.
	Checks func() []node.Check

	// Shadow returns the field of that name in GET /status. If it is nil or returns nil, the field
	// is omitted.
	Shadow func() *api.Shadow

	// Usage does the same for the usage field.
	Usage func() *api.Usage

	// MemoryOf returns the [node.Config.MemoryBytes] of another member, or 0 if it does not answer
	// promptly. A restore that would exceed it is refused. If it is nil, only this node's limit counts.
	MemoryOf func(ctx context.Context, member node.Peer) uint64

	// Metrics serves GET /metrics. Nil disables the endpoint.
	Metrics http.Handler

	// Diagnose returns the response to GET /diagnostics, without the node id and timestamps. Nil
	// disables the endpoint.
	Diagnose func(ctx context.Context) api.Diagnostics

	// Overview returns the response to GET /overview. If all is true, the client may see metrics
	// and the data derived from them. Nil disables the endpoint.
	Overview func(ctx context.Context, all bool) api.Overview

	// Timeline returns the response to GET /timeline, without the node id and the time. The query's
	// period, points and limit are set. Hidden names what the client may not see. Nil disables the
	// endpoint.
	Timeline func(ctx context.Context, q api.TimelineQuery, hidden []string) api.Timeline

	// OnLostWrite is called with the problem code of each write that the cluster could not serve,
	// on the node that the client is connected to. Refused means that it was certainly not applied.
	// It must not block. It may be nil.
	OnLostWrite func(code string, refused bool)

	// Observe is called with the route (such as /key/{key}), status and duration of each request,
	// including the operations on streams. It may be nil.
	Observe func(route string, status int, took time.Duration)

	// Trace traces requests across the cluster. Nil disables tracing.
	Trace *Trace

	// PeerNode returns the cluster node that sent a request, according to its certificate. It is
	// nil if nodes have no certificates. Then access cannot be enforced without PeerPort, because a
	// forwarding node must be trusted to name the user. It is called for each request, and several
	// times a second for each open stream from a node, which ends when it returns false. It must not
	// block.
	PeerNode func(r *http.Request) (id string, ok bool)

	// PeerPort is set if nodes call each other at their Raft addresses.
	PeerPort PeerPort

	// CertificateUser returns the user that a client certificate names. It is nil if clients have
	// no certificates.
	CertificateUser func(r *http.Request) (name string, ok bool)

	// Encryption is set for a node whose encryption can change while it runs.
	Encryption Encryption

	// Logger receives panics and, at debug level, requests that failed on the server's side. Nil
	// discards them.
	Logger *slog.Logger

	Now func() time.Time // the clock; default time.Now
}

func (o Options) withDefaults() Options {
	setDefault(&o.MaxBody, 4<<20)
	setDefault(&o.RequestTimeout, 10*time.Second)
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

// ServiceConfig returns what the service of n must know about its HTTP API: how that recognizes nodes and
// users, and how it forwards and traces. The caller adds the rest.
func (o Options) ServiceConfig(n Node) service.Config {
	o = o.withDefaults()
	c := service.Config{
		Node: n, ClusterID: n.Status().ClusterID, PeerPort: o.PeerPort, CertificateUsers: o.CertificateUser != nil, Refer: o.Forward != Proxy,
		Secured: func() bool { return o.PeerNode != nil && (o.Encryption == nil || o.Encryption.Required()) },
		Logger:  o.Logger, Timeout: o.RequestTimeout, Now: o.Now,
	}
	if o.Trace != nil {
		c.TraceWait, c.TraceForward = o.Trace.Wait, o.Trace.PassOn
	}
	return c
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
	service *service.Service
	streams *opstream.Server
	chunks  *watch.Chunks // as Server-Sent Events
	memory  memory
	routes  routes
	origin  *http.CrossOriginProtection
	sender  sender

	readDeadline sharedDeadline // of linearizable reads

	accounts accounts
	restorer *restorer

	revisions *keptRevisions

	clusterID string
}

// New returns the handler of n, whose service was created from [Options.ServiceConfig]. Close it when its
// server is shut down, and then the service.
func New(n Node, s *service.Service, o Options) *Handler {
	h := &Handler{
		node: n, service: s, opts: o.withDefaults(),
		origin: http.NewCrossOriginProtection(), clusterID: n.Status().ClusterID,
	}
	h.sender = sender{n, []string{n.ID()}, []string{h.clusterID}}
	h.start = h.opts.Now()
	h.chunks = h.service.Watches().NewChunks(appendEvent)
	h.memory = newMemory(s.Budget())
	h.streams = opstream.NewServer(opstream.Config{
		Node: batchNode{n, h}, ReadBarrier: h.batchBarrier, Consistency: h.opts.Consistency, Timeout: h.opts.RequestTimeout,
		MaxBody: h.maxBody, Memory: h.memory.Free, Congested: n.Congested, Observe: h.observeBatched,
	})
	h.revisions = newKeptRevisions(n)
	h.accounts = accounts{n.Access, s}
	h.restorer = &restorer{node: n, service: s, catchUp: h.catchUp, memoryOf: h.opts.MemoryOf, timeout: h.opts.RequestTimeout, log: h.opts.Logger}
	h.routes = h.newRoutes()
	return h
}

// rules returns the current access rules.
func (h *Handler) rules() *access.Rules { return h.node.Access() }

// EndStreams ends all watches, which would otherwise last as long as their clients like, and
// refuses new ones. Streams of operations end after serving the operations already received.
// Register it with the server's RegisterOnShutdown, or a graceful shutdown would wait for them.
func (h *Handler) EndStreams() {
	h.service.Watches().End()
	h.streams.End()
}

// Close ends the streams of operations, and releases the revisions that listings have kept.
func (h *Handler) Close() {
	h.streams.End()
	h.revisions.close()
}

// recoverPanic responds with 500 to a panic in a handler. If the response has already started, it
// aborts the connection instead, so that the client cannot mistake a partial response for a
// complete one.
func (h *Handler) recoverPanic(w *response, r *http.Request) {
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
		status: http.StatusInternalServerError, code: api.CodeInternal, outcome: outcomeOf(r),
		detail: "this is a bug in keyval: its log has the details",
	})
}
