package leaderlink

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/node"
)

const (
	dialTimeout = 2 * time.Second
	// openTimeout bounds all that comes before the first operation can be sent.
	openTimeout = 2 * dialTimeout
)

// Node is what a link needs of the node that it belongs to.
type Node interface {
	ID() string
	Term() uint64
	// Leader is false when no leader is known.
	Leader() (node.Peer, bool)
	Revision() uint64
	ReadBarrier(ctx context.Context, o node.ReadOptions) (age time.Duration, err error)
}

// Dial connects to the HTTP address of another node.
type Dial = func(ctx context.Context, network, addr string) (net.Conn, error)

// Link reaches the leader, whoever that is. Operations share a stream: that costs both
// nodes a fraction of what a request of its own does, and the leader proposes writes
// together that come together. It is safe for concurrent use.
//
// A write must never reach the leader twice. What is written to a stream is written
// once: net/http cannot send the request again that carries it, since its body cannot
// be rewound.
type Link struct {
	node      Node
	header    http.Header // who sends, and for which cluster
	transport *http.Transport
	ctx       context.Context // of all streams
	cancel    context.CancelFunc

	mu     sync.Mutex
	newest *stream
}

// New returns the link of n, which is a member of a cluster. Nil dials plain TCP.
func New(n Node, clusterID string, dial Dial) *Link {
	if dial == nil {
		dial = (&net.Dialer{Timeout: dialTimeout, KeepAlive: 15 * time.Second}).DialContext
	}
	l := &Link{
		node:   n,
		header: http.Header{api.HeaderForwardedBy: {n.ID()}, api.HeaderForwardedIn: {clusterID}},
		transport: &http.Transport{
			Proxy:              nil, // peers are reached directly, whatever the environment says
			DialContext:        dial,
			IdleConnTimeout:    time.Minute,
			DisableCompression: true,
		},
		newest: &stream{},
	}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// Reconnect has all that is asked from now on travel on new connections, which are dialed as
// they are now. What is under way on those before is answered there.
func (l *Link) Reconnect() {
	l.mu.Lock()
	before := l.newest
	l.newest = &stream{}
	l.mu.Unlock()
	l.transport.CloseIdleConnections()
	if before.opened == nil { // there is none
		return
	}
	go func() {
		<-before.opened
		if before.conn != nil {
			before.conn.Close()
		}
	}()
}

// Close ends what is under way.
func (l *Link) Close() {
	l.cancel()
	l.transport.CloseIdleConnections()
}

// Do has the leader serve o, once at most, and returns the result. The leader does not
// pass it on if it leads no more: its result says so then. The error is a
// [*NotServedError] or wraps [node.ErrUnknownOutcome]; the latter only for what may
// change something.
func (l *Link) Do(ctx context.Context, leader node.Peer, o *mux.Operation) (*mux.Result, error) {
	if leader.HTTPAddr == "" {
		return nil, &NotServedError{Leader: leader, Reason: NoAddress}
	}
	if !o.Fits() {
		return nil, &NotServedError{Leader: leader, Reason: TooLong}
	}
	var err error
	for range 2 { // the stream may end just before it is used
		s := l.streamTo(leader)
		select {
		case <-s.opened:
		case <-ctx.Done():
			return nil, &NotServedError{leader, Unreachable, ctx.Err()}
		}
		if s.err != nil {
			return nil, s.err
		}
		var r mux.Result
		if r, err = s.conn.Do(ctx, o, time.Time{}); err == nil {
			return &r, nil
		}
		if !errors.Is(err, mux.ErrNotBegun) {
			return nil, l.unanswered(leader, o, err)
		}
	}
	return nil, &NotServedError{leader, Unreachable, err}
}

// unanswered is the error of an operation that was sent.
func (l *Link) unanswered(leader node.Peer, o *mux.Operation, err error) error {
	if o.Method == http.MethodGet || o.Method == http.MethodHead {
		return &NotServedError{leader, Unreachable, err}
	}
	if now, known := l.node.Leader(); known && now.ID != leader.ID {
		err = fmt.Errorf("%s is now the leader", now.ID)
	}
	return fmt.Errorf("%w: the leader, %s, did not answer (%v)", node.ErrUnknownOutcome, leader.ID, err)
}

// Reason is why a leader did not serve an operation.
type Reason int

const (
	// Unreachable is a leader that is gone, or did not answer a read. Another may lead soon.
	Unreachable Reason = iota
	// NoAddress is a leader that has not told its HTTP address here yet.
	NoAddress
	// OtherCluster is a node that lost its data and founded another cluster. The members
	// of this one elect another leader.
	OtherCluster
	// NotKeyval is something else at the leader's address.
	NotKeyval
	// TooLong is an operation that only fits into a request of its own.
	TooLong
)

// NotServedError says that the leader did not serve an operation, which has changed
// nothing and will not. Cause is not unwrapped: by itself it may say that the outcome is
// unknown.
type NotServedError struct {
	Leader node.Peer
	Reason Reason
	Cause  error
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
	return fmt.Sprintf("the leader, %s, cannot be reached at %s (%v); nothing was changed, try again soon", e.Leader.ID, e.Leader.HTTPAddr, e.Cause)
}

// RestoredError says that a revision was asked for which the cluster does not have.
type RestoredError struct {
	Asked, Newest uint64
}

func (e *RestoredError) Error() string {
	return fmt.Sprintf("the cluster is at revision %d and has no revision %d: it was restored from an older state, or is not the cluster that had that revision", e.Newest, e.Asked)
}
