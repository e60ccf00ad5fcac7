package opstream

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// IdleTimeout is how long the next operation of a stream may take to come.
const IdleTimeout = 3 * time.Minute

var (
	// ErrEnded ends the streams of a node that stops. Operations without a result were
	// not begun.
	ErrEnded = errors.New("the node is shutting down")
	// ErrIdle ends a stream on which no operation came for [IdleTimeout].
	ErrIdle = errors.New("no operation received for " + IdleTimeout.String())
)

// RefusedError says that the state machine refused a command, at a revision.
type RefusedError struct {
	Err      error // one of package fsm
	Revision uint64
}

func (e *RefusedError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *RefusedError) Unwrap() error { return e.Err }

// NoKeyError says that there is no such key.
type NoKeyError struct{ Key string }

func (e *NoKeyError) Error() string { return "there is no such key" }

// Node is what operations on one key need of a node.
type Node interface {
	Limits() fsm.Limits
	Term() uint64
	Get(key []byte) node.Read
	ReadBarrier(ctx context.Context, o node.ReadOptions) (age time.Duration, err error)
	ProposeAll(ctx context.Context, commands []*commandpb.Command) ([]fsm.Result, error)
}

// API serves what a stream carries. The numbers of results are the stream's to set.
type API interface {
	// Serve serves an operation by itself. If it panics, the stream ends. For a large
	// result it may hold some of the server's memory, which the stream gives back.
	Serve(ctx context.Context, o *mux.Operation) (r *mux.Result, held int64)
	// Fail is the answer to an operation on one key that failed, or tells why the stream
	// ends. Beside errors of package node, and of a context, the cause is a
	// [*RefusedError], a [*NoKeyError], [ErrEnded], [ErrIdle], [mux.ErrMalformed], or
	// wraps the reason that [Revocable] gave.
	Fail(err error, with mux.Fields) *mux.Result
}

// Users is what an [API] implements where not everybody may do everything.
type Users interface {
	// User tells by its fields which user asks for an operation, and returns the fields without
	// what tells so. It is false if the API is to look at the operation itself.
	User(fields mux.Fields) (id uint64, rest mux.Fields, ok bool)
	// MayRead says whether a user may read a key now. If not, the API is to answer.
	MayRead(user uint64, key string) bool
}

// Revocable is what an [API] implements whose clients can lose access while a stream is open.
type Revocable interface {
	// AfterRevoked calls end once the client has lost access, and never after stop has returned.
	// The stream then ends, and why is for Fail.
	AfterRevoked(end func(why error)) (stop func())
}

// revokedError ends the stream of a client that has lost access.
type revokedError struct{ error }

func (e revokedError) Unwrap() error { return e.error }

// Quota is what an [API] implements that bounds how many operations each client sends.
type Quota interface {
	// Begin counts an operation. An error, which is for Fail, is why it is not served.
	Begin() error
	// End is told of operations that have their results, also of those that were not served.
	End(count int)
}

// everybody is for an API without users and quotas.
type everybody struct{}

func (everybody) Begin() error { return nil }
func (everybody) End(int)      {}

func (everybody) User(fields mux.Fields) (uint64, mux.Fields, bool) { return 0, fields, true }
func (everybody) MayRead(uint64, string) bool                       { return true }

// Conn is the connection of a stream.
type Conn interface {
	io.Reader
	SetReadDeadline(t time.Time) error
	// Send returns when results are out. It fails if the client does not take them.
	Send(results []byte) error
	// AfterGone calls leave once the client has left, which will send no more.
	AfterGone(ctx context.Context, leave func()) (stop func() bool)
}

// Config is what all streams of a server share.
type Config struct {
	Node Node
	// ReadBarrier is the node's, for reads that may have to wait for the leader.
	ReadBarrier func(ctx context.Context, o node.ReadOptions) (age time.Duration, err error)
	Consistency node.Consistency // of reads that do not say
	Timeout     time.Duration    // of writes

	MaxBody func() int          // of an operation
	Memory  *semaphore.Weighted // for their bodies and results, in bytes
}

// Server serves streams.
type Server struct {
	Config
	ctx context.Context
	end context.CancelFunc

	writes, reads atomic.Uint64 // that were served together
}

// NewServer returns a server. End it when the node stops.
func NewServer(c Config) *Server {
	s := &Server{Config: c}
	s.ctx, s.end = context.WithCancel(context.Background())
	return s
}

// Together is how many writes and reads were served without [API.Serve] so far.
func (s *Server) Together() (writes, reads uint64) { return s.writes.Load(), s.reads.Load() }

// End ends all streams, each once the operations are served that had come.
func (s *Server) End() { s.end() }
