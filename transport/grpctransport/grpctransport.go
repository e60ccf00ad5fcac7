package grpctransport

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/flow"
	"github.com/forkbikash/keyval/transport/internal/options"
	"github.com/forkbikash/keyval/transport/internal/peering"
	"github.com/forkbikash/keyval/transport/internal/standby"
	"github.com/forkbikash/keyval/transport/internal/throttle"
	"github.com/forkbikash/keyval/transport/resolve"
)

var (
	_ rafttransport.PeerWatcher = (*network)(nil)
	_ rafttransport.Opener      = Open
	_ raft.WithPreVote          = (*network)(nil)
	_ raft.WithClose            = (*network)(nil)
)

// closeLimit bounds how long Close waits for the heartbeat handler. The handler runs in
// Raft and may be blocked on a hung disk, which must not block shutdown.
const closeLimit = 10 * time.Second

// Open listens on c.Bind and returns once peers can connect. Closing the transport closes
// every connection and waits for its goroutines.
func Open(c rafttransport.Config) (rafttransport.Transport, error) {
	s, err := parse(c.Arg)
	if err != nil {
		return nil, fmt.Errorf("grpc transport: %w", err)
	}
	addr, err := peering.Advertised(c.Bind, c.Advertise)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(peering.CheckID("cluster", c.ClusterID), peering.CheckID("node", c.ID)); err != nil {
		return nil, fmt.Errorf("grpc transport: %w", err)
	}
	conf, err := peering.TLSConfig(c.TLS)
	if err != nil {
		return nil, fmt.Errorf("grpc transport: %w", err)
	}
	log := c.Logger
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	n := &network{
		settings: s,
		addr:     raft.ServerAddress(addr),
		self:     peering.Node{Cluster: c.ClusterID, ID: c.ID},
		creds:    newCreds(conf, c.Peers),
		claims:   c.Claims,
		contact:  peering.Contact(addr, c.HTTPAddr),
		warnings: throttle.New(log),
		names:    resolve.Dialer{Net: net.Dialer{KeepAliveConfig: standby.KeepAlive}, Logger: log},
		requests: make(chan raft.RPC),
		peers:    map[raft.ServerID]*remote{},
	}
	n.ctx, n.stop = context.WithCancelCause(context.Background())
	if err := n.listen(c.Bind); err != nil {
		return nil, err
	}
	return n, nil
}

// network is a node's transport: the server for incoming connections and the client for
// outgoing ones.
type network struct {
	settings settings
	addr     raft.ServerAddress
	contact  string // see [peering.Contact]
	self     peering.Node
	creds    creds
	claims   rafttransport.ClaimObserver // may be nil
	warnings *throttle.Warnings
	names    resolve.Dialer
	uplink   flow.Uplink

	requests  chan raft.RPC
	heartbeat atomic.Pointer[func(raft.RPC)]
	listener  *listener
	server    *grpc.Server

	ctx      context.Context // done once Close has begun
	stop     context.CancelCauseFunc
	loops    sync.WaitGroup // the server, a reader for each pipeline, and the upkeep of connections
	close    sync.Once
	closeErr error

	mu      sync.Mutex
	closed  bool
	peers   map[raft.ServerID]*remote
	standby standby.Tasks
}

// Consumer implements raft.Transport.
func (n *network) Consumer() <-chan raft.RPC { return n.requests }

// LocalAddr implements raft.Transport. It is the advertised address.
func (n *network) LocalAddr() raft.ServerAddress { return n.addr }

// EncodePeer implements raft.Transport.
func (n *network) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

// DecodePeer implements raft.Transport.
func (n *network) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// SetHeartbeatHandler implements raft.Transport.
func (n *network) SetHeartbeatHandler(handle func(raft.RPC)) { n.heartbeat.Store(&handle) }

// WatchPeers implements rafttransport.PeerWatcher.
func (n *network) WatchPeers(lost func(raft.ServerID)) { n.listener.present.Watch(lost) }

// Close implements io.Closer.
func (n *network) Close() error {
	n.close.Do(func() {
		n.mu.Lock()
		n.closed = true
		n.stop(raft.ErrTransportShutdown)
		n.mu.Unlock()
		n.listener.close()
		for _, p := range n.peers {
			p.close()
		}
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			n.server.Stop()
			n.loops.Wait()
			n.names.Close()
		}()
		limit := time.NewTimer(closeLimit)
		defer limit.Stop()
		select {
		case <-stopped:
		case <-limit.C:
			n.closeErr = fmt.Errorf("peer requests are still being handled after %v", closeLimit)
		}
	})
	return n.closeErr
}

// run starts loop on a goroutine that Close waits for.
func (n *network) run(loop func()) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return raft.ErrTransportShutdown
	}
	n.loops.Go(loop)
	return nil
}

// settings are the parsed options of rafttransport.Config.Arg.
type settings struct {
	timeout  time.Duration
	inflight int // 0 follows the round trip
	message  int64
}

const usage = "timeout=DURATION (such as 10s), inflight=N (1 to 1024; 1 turns pipelining off), message=SIZE (64MiB to 1GiB)"

// parse uses the same defaults as package tcp, for the same reasons.
func parse(arg string) (settings, error) {
	s := settings{timeout: 10 * time.Second, message: 1 << 30}
	err := options.Parse(arg, usage, map[string]options.Set{
		"timeout":  options.Duration(&s.timeout),
		"inflight": options.Int(&s.inflight, 1, 1024),
		"message":  options.Size(&s.message, 64<<20, 1<<30),
	})
	return s, err
}
