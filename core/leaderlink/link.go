package leaderlink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/internal/checkedstream"
	"github.com/forkbikash/keyval/core/internal/failover"
	"github.com/forkbikash/keyval/core/internal/inflight"
	"github.com/forkbikash/keyval/core/internal/inorder"
	"github.com/forkbikash/keyval/core/node"
)

const (
	dialTimeout = 2 * time.Second
	// openTimeout bounds the setup of a stream, until its first operation can be sent.
	openTimeout = 2 * dialTimeout
)

const (
	// PathCall is where the leader serves the calls of another API that followers forward.
	PathCall = "/call"
	// PathTokenUse is where followers report the use of tokens.
	PathTokenUse = "/token-use"
)

// HeaderCallError marks the result of a forwarded call whose body is an error of the call's API. A link
// also sends it when it opens a stream, because the last release's leaders use it only then.
const HeaderCallError = "Keyval-Call-Error"

// HeaderApplied marks the result of a tagged write that was applied, but whose answer the leader does not send.
// The follower has the same result once it has applied the write: see package inflight.
const HeaderApplied = "Keyval-Applied"

// Node is what a link needs from its node.
type Node interface {
	inflight.Owner
	ID() string
	Term() uint64
	// Leader reports false if no leader is known.
	Leader() (node.Peer, bool)
	LeaderChange() node.LeaderChange
	Revision() uint64
	ReadBarrier(ctx context.Context, o node.ReadOptions) (age time.Duration, err error)
}

// Dial connects to the HTTP address of another node.
type Dial = func(ctx context.Context, network, addr string) (net.Conn, error)

// PeerPort connects to the HTTP servers of other nodes through their Raft addresses.
type PeerPort interface {
	// InUse reports whether to use Dial, rather than the nodes' HTTP addresses.
	InUse() bool
	Dial(ctx context.Context, raftAddr string) (net.Conn, error)
}

// Link forwards operations to the current leader. They share one stream, which costs both nodes a
// fraction of what separate requests would, and lets the leader propose writes in batches. It is
// safe for concurrent use.
//
// A write must never reach the leader twice. A stream guarantees that: net/http cannot retry the
// request that carries it, because its body cannot be rewound.
type Link struct {
	node      Node
	peerPort  PeerPort                       // may be nil
	header    http.Header                    // identifies this node and its cluster
	transport atomic.Pointer[http.Transport] // replaced by Reconnect
	ctx       context.Context                // of all streams
	cancel    context.CancelFunc

	standbys sync.Map // a *mux.Conn for each standby; see Preconnect
	kept     sync.Map // the standbys that a task keeps open

	reads failover.Retrier

	loads   groupLoads
	bulk    bulkQueue
	stalled atomic.Pointer[time.Time] // when a stalled stream was last replaced

	mu     sync.Mutex
	newest [2]*stream // by lane
}

// New returns a link for n, a member of the given cluster. A nil dial means plain TCP.
func New(n Node, clusterID string, dial Dial) *Link {
	if dial == nil {
		dial = (&net.Dialer{Timeout: dialTimeout, KeepAlive: 15 * time.Second}).DialContext
	}
	l := &Link{
		node:   n,
		header: http.Header{api.HeaderForwardedBy: {n.ID()}, api.HeaderForwardedIn: {clusterID}, HeaderCallError: {"true"}},
		newest: [2]*stream{{}, {}},
	}
	l.reads.Node, l.reads.Electing = n, inflight.Of(n).Electing
	l.transport.Store(&http.Transport{
		Proxy: nil, // peers are reached directly, whatever the environment says
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if ctx.Value(peerPortKey{}) != nil {
				return l.peerPort.Dial(ctx, addr)
			}
			return dial(ctx, network, addr)
		},
		IdleConnTimeout:    time.Minute,
		DisableCompression: true,
	})
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// UsePeerPort makes l reach other nodes through p, unless that is nil. Call it before any other method.
func (l *Link) UsePeerPort(p PeerPort) { l.peerPort = p }

// Reconnect makes future operations use newly dialed connections. Operations in flight finish on
// the old ones.
func (l *Link) Reconnect() {
	l.mu.Lock()
	l.transport.Store(l.transport.Load().Clone()) // the standbys belong to the old one
	before := l.newest
	l.newest = [2]*stream{{}, {}}
	l.mu.Unlock()
	for _, s := range before {
		s.drain()
	}
}

// Close aborts the operations in flight.
func (l *Link) Close() { l.cancel() }

// Do sends o to the leader, at most once, and returns the result. A node that is no longer the
// leader does not forward it, and says so in the result. The error is a [*NotServedError] or, only
// for operations that may change something, wraps [node.ErrUnknownOutcome]. See also [WithGroup]
// and package inorder.
func (l *Link) Do(ctx context.Context, leader node.Peer, o *mux.Operation) (*mux.Result, error) {
	r, err := l.Start(ctx, leader, o).Wait(ctx)
	// The stream may end just before it is used. The writes behind an ordered one may be on the next stream already.
	if e, is := errors.AsType[*NotServedError](err); is && errors.Is(e.Cause, mux.ErrNotStarted) && inorder.FromContext(ctx) == nil {
		return l.Start(ctx, leader, o).Wait(ctx)
	}
	return r, err
}

// Pending is an operation that [Link.Start] has sent, or has failed to send.
type Pending struct {
	l      *Link
	method string
	load   load
	stream *stream
	call   mux.Call
	err    error
}

// Start is the first half of [Link.Do]. It waits only for a stream. Call [Pending.Wait] exactly once.
func (l *Link) Start(ctx context.Context, leader node.Peer, o *mux.Operation) (p Pending) {
	p.l, p.method = l, o.Method
	queued := inorder.FromContext(ctx)
	if group, isWrite := ctx.Value(groupKey{}).(string); isWrite && queued == nil {
		if p.load, p.err = l.admit(o, group); p.err != nil {
			return p
		}
	}
	in := p.load.lane
	if queued == nil && l.diverts(o) {
		in = bulkLane
	}
	if p.stream, p.err = l.awaitStream(ctx, leader, o, in); p.err != nil {
		return p
	}
	if p.call, p.err = p.stream.start(o, queued); p.err != nil {
		p.err = l.unreachable(leader, p.err)
	}
	return p
}

// awaitStream returns an open stream that can carry o.
func (l *Link) awaitStream(ctx context.Context, leader node.Peer, o *mux.Operation, in lane) (*stream, error) {
	if leader.HTTPAddr == "" && !l.usesPeerPort() {
		return nil, &NotServedError{Leader: leader, Reason: NoAddress}
	}
	if !o.Fits() {
		return nil, &NotServedError{Leader: leader, Reason: TooLong}
	}
	s := l.streamTo(leader, in)
	select {
	case <-s.opened:
		return s, s.err
	case <-ctx.Done():
		return nil, l.unreachable(leader, ctx.Err())
	}
}

// Err returns why the operation was not sent, or nil.
func (p Pending) Err() error { return p.err }

// Wait is the second half of [Link.Do].
func (p Pending) Wait(ctx context.Context) (_ *mux.Result, err error) {
	defer func() { p.l.release(p.load, err == nil) }()
	if p.err != nil {
		return nil, p.err
	}
	r, err := p.stream.wait(ctx, p.call)
	switch {
	case errors.Is(err, mux.ErrNotStarted):
		return nil, p.l.unreachable(p.stream.to, err)
	case err != nil:
		return nil, p.l.unanswered(p.stream.to, p.method, err)
	}
	return &r, nil
}

func (l *Link) unreachable(leader node.Peer, cause error) error {
	return &NotServedError{Leader: leader, Reason: Unreachable, Cause: cause, at: l.transportTo(leader).addr}
}

// unanswered returns the error for an operation that was sent but got no result.
func (l *Link) unanswered(leader node.Peer, method string, err error) error {
	if method == http.MethodGet || method == http.MethodHead {
		return l.unreachable(leader, err)
	}
	if errors.Is(err, checkedstream.ErrDamaged) {
		return fmt.Errorf("%w: the answer of the leader, %s, was rejected (%w)", node.ErrUnknownOutcome, leader.ID, checkedstream.ErrDamaged)
	}
	if now, known := l.node.Leader(); known && now.ID != leader.ID {
		err = fmt.Errorf("%s is now the leader", now.ID)
	}
	return fmt.Errorf("%w: the leader, %s, did not answer (%v)", node.ErrUnknownOutcome, leader.ID, err)
}

// Reason is why the leader did not serve an operation.
type Reason int

const (
	// Unreachable means that the leader is down or did not answer a read. Another node may be
	// elected soon.
	Unreachable Reason = iota
	// NoAddress means that this node does not know the leader's HTTP address yet.
	NoAddress
	// OtherCluster means that the leader lost its data and bootstrapped another cluster. The
	// members of this one will elect a new leader.
	OtherCluster
	// NotKeyval means that the server at the leader's address is not keyval.
	NotKeyval
	// TooLong means that the path and headers do not fit in a stream operation.
	TooLong
)

// NotServedError means that the leader did not serve an operation, which has had no effect and
// never will. It does not unwrap to Cause, which on its own may suggest an unknown outcome.
type NotServedError struct {
	Leader node.Peer
	Reason Reason
	Cause  error

	at string // where the leader was called; empty means its HTTP address
}

func (e *NotServedError) Error() string {
	switch e.Reason {
	case NoAddress:
		return fmt.Sprintf("the HTTP address of the leader, %s, is not known here yet; nothing was changed: try again soon, or send the request there", e.Leader.ID)
	case OtherCluster:
		return e.Cause.Error()
	case NotKeyval:
		return fmt.Sprintf("the server at %s, the HTTP address of the leader %s, is not keyval: start that node with the right -haddr-adv; nothing was changed", e.Leader.HTTPAddr, e.Leader.ID)
	case TooLong:
		return fmt.Sprintf("the path and the headers are too long to be forwarded to the leader, %s: send the request there", e.Leader.ID)
	}
	return fmt.Sprintf("the leader, %s, cannot be reached at %s (%v); nothing was changed, try again soon", e.Leader.ID, cmp.Or(e.at, e.Leader.HTTPAddr), e.Cause)
}

// RestoredError means that the requested revision is newer than the cluster's.
type RestoredError struct {
	Asked, Newest uint64
}

func (e *RestoredError) Error() string {
	return fmt.Sprintf("the cluster is at revision %d and has no revision %d: it was restored from an older state, or is not the cluster that had that revision", e.Newest, e.Asked)
}
