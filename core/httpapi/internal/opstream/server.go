package opstream

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// IdleTimeout is how long a stream waits for its next operation.
const IdleTimeout = 3 * time.Minute

var (
	// ErrEnded ends the streams of a stopping node. Operations without a result were not started.
	ErrEnded = errors.New("the node is shutting down")
	// ErrIdle ends a stream that received no operation for [IdleTimeout].
	ErrIdle = errors.New("no operation received for " + IdleTimeout.String())
)

// RefusedError means that the state machine refused a command, at a revision.
type RefusedError struct {
	Err      error // an error of package fsm
	Revision uint64
}

func (e *RefusedError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *RefusedError) Unwrap() error { return e.Err }

// NoKeyError means that there is no such key.
type NoKeyError struct{ Key string }

func (e *NoKeyError) Error() string { return "there is no such key" }

// QuotaError wraps the error with which the quota has refused an operation.
type QuotaError struct {
	Method string // the operation's
	Err    error
}

func (e *QuotaError) Error() string { return e.Err.Error() }

func (e *QuotaError) Unwrap() error { return e.Err }

// Node is what single-key operations need from a node.
type Node interface {
	Limits() fsm.Limits
	Term() uint64
	Get(key []byte) node.Read
	ReadBarrier(ctx context.Context, o node.ReadOptions) (age time.Duration, err error)
	ProposeAll(ctx context.Context, commands []*commandpb.Command) ([]fsm.Result, error)
}

// API serves the operations of a stream. The stream sets the numbers of the results.
type API interface {
	// Serve serves one operation individually. If it panics, the stream ends. For a large result it
	// may reserve memory. The stream then calls release once it has taken the result.
	Serve(ctx context.Context, o *mux.Operation) (r *mux.Result, release func())
	// Fail returns the result for a failed single-key operation, or for the end of the stream. The
	// cause is an error of package node or of a context, a [*RefusedError], a [*NoKeyError],
	// [ErrEnded], [ErrIdle] or [mux.ErrMalformed], or it wraps the reason that AfterRevoked gave.
	Fail(err error, with mux.Fields) *mux.Result

	// Sender returns the user of an operation, the user's credential, and the fields without those
	// that name them. It reports false if Serve must serve the operation.
	Sender(fields mux.Fields) (id uint64, c access.Credential, rest mux.Fields, ok bool)
	// MayRead reports whether a user may read a key now. If not, Serve serves the operation.
	MayRead(user uint64, key string) bool
	// AfterRevoked calls end once the client has lost access, and never after stop has returned.
	// The stream then ends, and passes the reason to Fail.
	AfterRevoked(end func(why error)) (stop func())

	// Begin counts an operation against the client's rate limits. If it returns an error, the
	// operation is not served and the error is passed to Fail.
	Begin() error
	// End is called when operations have their results, including those that were not served.
	End(count int)

	// Order gives a batch of writes its place among the node's writes. They are proposed, or served one by
	// one, in the returned context, and then end is called.
	Order(ctx context.Context, commands []*commandpb.Command) (_ context.Context, end func())

	// Forward sends a batch of single-key writes that this node cannot propose to the leader. It returns their
	// outcomes, or nil if it has sent none.
	Forward(ctx context.Context, commands []*commandpb.Command, requests []mux.Operation) []Forwarded

	// Relays reports whether the stream comes from another node, and so carries the operations of
	// many clients.
	Relays() bool
	// Command returns the command for an operation that renews a lease or forwards the call of another
	// API, or nil if Serve must serve it. The command is batched.
	Command(o *mux.Operation) *Command
	// Alone reports whether to serve an operation individually so that it can be traced, and
	// returns the context to serve it in.
	Alone(ctx context.Context, o *mux.Operation) (context.Context, bool)
}

// revokedError ends the stream of a client that has lost access.
type revokedError struct{ error }

func (e revokedError) Unwrap() error { return e.error }

// Conn is the connection of a stream.
type Conn interface {
	io.Reader
	SetReadDeadline(t time.Time) error
	// Send returns when the results are sent. It fails if the client does not read them.
	Send(results []byte) error
	// AfterGone calls leave when the client disconnects. It is called after the client stops
	// sending.
	AfterGone(ctx context.Context, leave func()) (stop func() bool)
}

// Config is what all streams of a server share.
type Config struct {
	Node Node
	// ReadBarrier is the node's, for reads that may have to wait for the leader.
	ReadBarrier func(ctx context.Context, o node.ReadOptions) (age time.Duration, err error)
	Consistency node.Consistency // for reads that name none; see httpapi.Options
	Timeout     time.Duration    // of writes

	// Congested is [node.Node.Congested]. It may be nil.
	Congested func() bool

	// Observe is called for each operation that gets its result without [API.Serve]. It may be nil.
	Observe func(target string, status int, took time.Duration)

	MaxBody func() int          // of an operation
	Memory  *semaphore.Weighted // for operation bodies and results, in bytes
}

// Server serves streams.
type Server struct {
	Config
	ctx context.Context
	end context.CancelFunc

	writes, reads atomic.Uint64 // served in batches
}

// NewServer returns a server. End it when the node stops.
func NewServer(c Config) *Server {
	s := &Server{Config: c}
	s.ctx, s.end = context.WithCancel(context.Background())
	return s
}

// Batched returns how many writes and reads were served in batches, without [API.Serve].
func (s *Server) Batched() (writes, reads uint64) { return s.writes.Load(), s.reads.Load() }

func (s *Server) observe(o *mux.Operation, status int, began time.Time) {
	if s.Observe != nil {
		s.Observe(o.Target, status, time.Since(began))
	}
}

// End ends all streams. Each first serves the operations that it has received.
func (s *Server) End() { s.end() }
