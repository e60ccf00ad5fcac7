package tcp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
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

// closeLimit bounds how long Close waits for handlers of peers' requests. They
// run in raft, which may sit on a disk that hangs; a process that ends must not.
const closeLimit = 10 * time.Second

// Open listens on c.Bind and returns once peers can connect. Closing what it
// returns cuts every connection, and waits for all that it started.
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

// OpenTLS is Open for those who must not send plain text by mistake: it refuses to
// without certificates. With them there is no difference.
func OpenTLS(c transport.Config) (transport.Transport, error) {
	if c.TLS == nil {
		return nil, errors.New("there are no certificates to encrypt with: give them with -raft-ca, -raft-cert and -raft-key; keyval cert makes them")
	}
	return Open(c)
}

// network is raft's network transport, mended where it falls short of what
// [transport.Transport] promises.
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
		// raft tells its handlers to stop, then closes the layer, which cuts
		// whatever they wait for. Only after that can the rest be waited for.
		err := n.NetworkTransport.Close()
		n.closePipelines()
		n.readers.Wait()
		n.CloseStreams()
		n.closeErr = errors.Join(err, n.layer.drain(closeLimit))
	})
	return n.closeErr
}

// exactly reads left more bytes of r; an earlier end is an error.
type exactly struct {
	r    io.Reader
	left int64
}

func (e *exactly) Read(p []byte) (int, error) {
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

// settings are what transport.Config.Arg says.
type settings struct {
	pool     int
	timeout  time.Duration
	inflight int
	message  int64
}

// defaults are those that hashicorp/raft's users run with. Three pooled
// connections cover what one peer needs at once: heartbeat, vote, and the request
// that follows a pipeline. Ten seconds outlasts a slow disk sync of the peer, and
// heartbeats, not this, detect a dead one. Two requests in flight overlap sending
// with waiting; more only queue, and were measured to slow commits under load
// (hashicorp/raft#541). BenchmarkOptions finds no others that are quicker, though one
// in flight is as quick where a round trip costs nothing. A request has at most 64
// entries, and 1 GiB is twice what those could be of the largest write that keyval
// takes.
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

// raft says with each request which node it is for and where that node is. Its
// network transport goes by the address alone, to dial and to find a connection
// in its pool, but one address may lead to a node that has another, or belong to
// another node tomorrow. A request that reaches the wrong node does harm: one
// disk would be counted as two, and a leader would take its own heartbeat for
// another leader's. So the address that raft's transport gets here begins with
// the id. Dial takes the two apart and checks who answers, and a connection is
// pooled for that node at that address only.

// idEnd is between the two: no id has it, see identity.Check.
const idEnd = "\x00"

// withID is the address under which raft's transport knows the node id at target.
// Without an id it is whoever answers there.
func withID(id raft.ServerID, target raft.ServerAddress) raft.ServerAddress {
	if id == "" {
		return target
	}
	return raft.ServerAddress(id) + idEnd + target
}

// splitID undoes withID. An id that has idEnd stays in one piece, for identity.Check.
func splitID(joined raft.ServerAddress) (id, address string) {
	s := string(joined)
	if i := strings.LastIndex(s, idEnd); i >= 0 {
		return s[:i], s[i+len(idEnd):]
	}
	return "", s
}

// AppendEntries implements raft.Transport. Heartbeats go through it too.
func (n *network) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return renewed(func() error {
		return n.NetworkTransport.AppendEntries(id, withID(id, target), args, resp)
	})
}

// RequestVote implements raft.Transport.
func (n *network) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return renewed(func() error {
		return n.NetworkTransport.RequestVote(id, withID(id, target), args, resp)
	})
}

// RequestPreVote implements raft.WithPreVote.
func (n *network) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return renewed(func() error {
		return n.NetworkTransport.RequestPreVote(id, withID(id, target), args, resp)
	})
}

// TimeoutNow implements raft.Transport.
func (n *network) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return renewed(func() error {
		return n.NetworkTransport.TimeoutNow(id, withID(id, target), args, resp)
	})
}

// InstallSnapshot sends exactly args.Size bytes of data. raft's own sends all
// that data has, which the peer would take for the next request, and waits for
// an answer that cannot come when data ends early.
func (n *network) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return renewed(func() error {
		return n.NetworkTransport.InstallSnapshot(id, withID(id, target), args, resp, &exactly{data, args.Size})
	})
}

// bridge hands what raft's network transport logs to slog.
type bridge struct {
	log *slog.Logger

	// closing turns everything to debug: the transport reports each connection
	// that Close cuts as an error.
	closing atomic.Bool
}

// logger returns the hclog face of b.
func (b *bridge) logger() hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Level: hclog.Off, Output: io.Discard})
	l.RegisterSink(b)
	return l
}

// Accept implements hclog.SinkAdapter.
func (b *bridge) Accept(_ string, level hclog.Level, msg string, args ...any) {
	to := slog.LevelDebug
	if !b.closing.Load() {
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
