package tcp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/transport"
	"github.com/forkbikash/keyval/transport/internal/hostport"
	"github.com/forkbikash/keyval/transport/internal/identity"
	"github.com/forkbikash/keyval/transport/internal/options"
	"github.com/forkbikash/keyval/transport/internal/secure"
)

var (
	_ transport.Opener = Open
	_ transport.Opener = OpenTLS
	_ raft.WithPreVote = (*network)(nil)
	_ raft.WithClose   = (*network)(nil)
)

// closeLimit bounds how long Close waits for request handlers. They run in Raft and may
// be blocked on a hung disk, which must not block shutdown.
const closeLimit = 10 * time.Second

// Open listens on c.Bind and returns once peers can connect. Closing the transport closes
// every connection and waits for its goroutines.
func Open(c transport.Config) (transport.Transport, error) {
	o, err := parse(c.Arg)
	if err != nil {
		return nil, fmt.Errorf("tcp transport: %w", err)
	}
	addr, err := hostport.Advertised(c.Bind, c.Advertise)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(identity.Check("cluster", c.ClusterID), identity.Check("node", c.ID), identity.Check("HTTP", c.HTTPAddr)); err != nil {
		return nil, fmt.Errorf("tcp transport: %w", err)
	}
	conf, err := secure.Config(c.TLS)
	if err != nil {
		return nil, fmt.Errorf("tcp transport: %w", err)
	}
	log := c.Logger
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	l, err := listen(c, advertised(addr), o, transport.Encryption{TLS: conf}, log)
	if err != nil {
		return nil, err
	}
	n := &network{layer: l, bridge: bridge{log: log}, pipelines: map[*pipeline]struct{}{}}
	n.NetworkTransport = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:          l,
		Logger:          n.bridge.logger(),
		MaxPool:         o.pool,
		MaxRPCsInFlight: o.inflight,
		Timeout:         o.timeout,
	})
	return n, nil
}

// OpenTLS is like Open, but fails without certificates, so that plain text is never sent
// by mistake.
func OpenTLS(c transport.Config) (transport.Transport, error) {
	if c.TLS == nil {
		return nil, errors.New("there are no certificates to encrypt with: give them with -raft-ca, -raft-cert and -raft-key; keyval cert makes them")
	}
	return Open(c)
}

// network is Raft's network transport, fixed where it falls short of the
// [transport.Transport] contract.
type network struct {
	*raft.NetworkTransport
	layer  *layer
	bridge bridge

	close    sync.Once
	closeErr error

	mu        sync.Mutex
	closed    bool
	pipelines map[*pipeline]struct{}
	readers   sync.WaitGroup // of the pipelines
}

// Close implements io.Closer. raft's own Close leaves accepted and pooled
// connections open, and pipelines waiting; here they all end.
func (n *network) Close() error {
	n.close.Do(func() {
		n.bridge.closing.Store(true)
		// Raft tells its handlers to stop and then closes the layer, which unblocks them.
		// Only then is it safe to wait for the rest.
		err := n.NetworkTransport.Close()
		n.closePipelines()
		n.readers.Wait()
		n.CloseStreams()
		n.closeErr = errors.Join(err, n.layer.drain(closeLimit))
	})
	return n.closeErr
}

// exactReader reads left more bytes of r; an earlier end is an error.
type exactReader struct {
	r    io.Reader
	left int64
}

func (e *exactReader) Read(p []byte) (int, error) {
	if e.left <= 0 {
		return 0, io.EOF
	}
	if int64(len(p)) > e.left {
		p = p[:e.left]
	}
	n, err := e.r.Read(p)
	e.left -= int64(n)
	if errors.Is(err, io.EOF) && e.left > 0 {
		err = fmt.Errorf("the snapshot ends %d bytes early: %w", e.left, io.ErrUnexpectedEOF)
	}
	return n, err
}

// settings are the parsed options of transport.Config.Arg.
type settings struct {
	pool     int
	timeout  time.Duration
	inflight int
	message  int64
}

// defaults returns the values that hashicorp/raft's users commonly run with. Three pooled
// connections cover what one peer needs at once: a heartbeat, a vote, and the request
// that follows a pipeline. Ten seconds outlasts a slow disk sync on the peer; heartbeats,
// not this timeout, detect a dead one. Two requests in flight overlap sending with
// waiting; more only queue up, and were measured to slow commits under load
// (hashicorp/raft#541). BenchmarkOptions finds no faster values, although one in flight
// is as fast when round trips are free. A request has at most 64 entries, and 1 GiB is
// twice the size of 64 of the largest writes that keyval accepts.
func defaults() settings {
	return settings{pool: 3, timeout: 10 * time.Second, inflight: raft.DefaultMaxRPCsInFlight, message: 1 << 30}
}

const usage = "pool=N (1 to 256), timeout=DURATION (such as 10s), inflight=N (1 to 1024; 1 turns pipelining off), message=SIZE (64MiB to 64GiB)"

func parse(arg string) (settings, error) {
	s := defaults()
	err := options.Parse(arg, usage, map[string]options.Set{
		"pool":     options.Int(&s.pool, 1, 256),
		"timeout":  options.Duration(&s.timeout),
		"inflight": options.Int(&s.inflight, 1, 1024),
		"message":  options.Size(&s.message, 64<<20, 64<<30),
	})
	return s, err
}

// Raft passes both the node id and the address with each request. Its network transport
// uses only the address, both to dial and to find a pooled connection. But an address may
// be an alias of another node, or be reassigned later. A request that reaches the wrong
// node is harmful: one disk could count as two, and a leader could mistake its own
// heartbeat for another leader's. So the address passed to Raft's transport is prefixed
// with the id. Dial splits the two and verifies the peer, and connections are pooled per
// node and address.

// idEnd separates the id from the address. No valid id contains it; see identity.Check.
const idEnd = "\x00"

// withID returns the address that Raft's transport uses for the node id at target. An
// empty id matches any node.
func withID(id raft.ServerID, target raft.ServerAddress) raft.ServerAddress {
	if id == "" {
		return target
	}
	return raft.ServerAddress(id) + idEnd + target
}

// splitID undoes withID. An id that contains idEnd is kept intact, so that identity.Check
// rejects it.
func splitID(joined raft.ServerAddress) (id, address string) {
	s := string(joined)
	if i := strings.LastIndex(s, idEnd); i >= 0 {
		return s[:i], s[i+len(idEnd):]
	}
	return "", s
}

// AppendEntries implements raft.Transport. Heartbeats go through it too.
func (n *network) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return retryRetired(func() error {
		return n.NetworkTransport.AppendEntries(id, withID(id, target), args, resp)
	})
}

// RequestVote implements raft.Transport.
func (n *network) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return retryRetired(func() error {
		return n.NetworkTransport.RequestVote(id, withID(id, target), args, resp)
	})
}

// RequestPreVote implements raft.WithPreVote.
func (n *network) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return retryRetired(func() error {
		return n.NetworkTransport.RequestPreVote(id, withID(id, target), args, resp)
	})
}

// TimeoutNow implements raft.Transport.
func (n *network) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return retryRetired(func() error {
		return n.NetworkTransport.TimeoutNow(id, withID(id, target), args, resp)
	})
}

// InstallSnapshot sends exactly args.Size bytes of data. Raft's own version sends
// everything in data, so the peer would parse any excess as the next request; and if data
// ends early, it waits for a response that cannot come.
func (n *network) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return retryRetired(func() error {
		return n.NetworkTransport.InstallSnapshot(id, withID(id, target), args, resp, &exactReader{data, args.Size})
	})
}

// bridge forwards the log messages of Raft's network transport to slog.
type bridge struct {
	log *slog.Logger

	// closing demotes all messages to debug, because the transport logs an error for each
	// connection that Close closes.
	closing atomic.Bool
}

// logger returns an hclog.Logger that writes to b.
func (b *bridge) logger() hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Level: hclog.Off, Output: io.Discard})
	l.RegisterSink(b)
	return l
}

// Accept implements hclog.SinkAdapter.
func (b *bridge) Accept(_ string, level hclog.Level, msg string, args ...any) {
	to := slog.LevelDebug
	if !b.closing.Load() && !slices.ContainsFunc(args, closedHere) {
		switch {
		case level >= hclog.Error:
			to = slog.LevelError
		case level == hclog.Warn:
			to = slog.LevelWarn
		case level == hclog.Info:
			to = slog.LevelInfo
		}
	}
	b.log.Log(context.Background(), to, msg, args...)
}

// closedHere reports whether arg is the error of a connection that this node has closed on purpose.
func closedHere(arg any) bool {
	err, ok := arg.(error)
	return ok && errors.Is(err, net.ErrClosed)
}
