package tcp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/flow"
	"github.com/forkbikash/keyval/transport/internal/options"
	"github.com/forkbikash/keyval/transport/internal/peering"
	"github.com/forkbikash/keyval/transport/internal/standby"
)

var (
	_ rafttransport.PeerWatcher = (*network)(nil)
	_ rafttransport.Opener      = Open
	_ rafttransport.Opener      = OpenTLS
	_ raft.WithPreVote          = (*network)(nil)
	_ raft.WithClose            = (*network)(nil)
)

// closeLimit bounds how long Close waits for request handlers. They run in Raft and may
// be blocked on a hung disk, which must not block shutdown.
const closeLimit = 10 * time.Second

// Open listens on c.Bind and returns once peers can connect. Closing the transport closes
// every connection and waits for its goroutines.
func Open(c rafttransport.Config) (rafttransport.Transport, error) {
	addr, err := peering.Advertised(c.Bind, c.Advertise)
	if err != nil {
		return nil, err
	}
	n, err := newNetwork(c, addr)
	if err != nil {
		return nil, err
	}
	config := net.ListenConfig{KeepAliveConfig: keepAlive}
	l, err := config.Listen(context.Background(), "tcp", c.Bind)
	if err != nil {
		return nil, peering.ListenError(c.Bind, err)
	}
	n.layer.start(l, n.layer.dialTCP, n.serve)
	return n, nil
}

// OpenOn is like [Open], but accepts connections from l and makes them with dial. That lets a program
// share one port between Raft and its own protocols. A [raft.StreamLayer] provides both. TLS, if
// c sets it, runs on top of these connections, which must support deadlines. A nil dial means TCP.
//
// The transport owns l: it closes l when it is closed, and when OpenOn fails. Closing l must end
// its Accept, and need not close the shared port. keyval opens a transport several times while a
// node starts, so a [rafttransport.Opener] must pass a new listener each time.
//
// Peers dial c.Advertise, or else c.Bind, or else l.Addr(). That address must be HOST:PORT only if
// l is a TCP listener.
func OpenOn(c rafttransport.Config, l net.Listener, dial func(ctx context.Context, address string) (net.Conn, error)) (rafttransport.Transport, error) {
	bind := cmp.Or(c.Bind, l.Addr().String())
	addr := cmp.Or(c.Advertise, bind)
	if strings.HasPrefix(l.Addr().Network(), "tcp") {
		if _, err := peering.Advertised(bind, c.Advertise); err != nil {
			return nil, errors.Join(fmt.Errorf("%w (in a program, that flag is Config.Advertise)", err), l.Close())
		}
	}
	n, err := newNetwork(c, addr)
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	if dial == nil {
		n.layer.start(l, n.layer.dialTCP, n.serve)
	} else {
		n.layer.start(l, cancelable(dial), n.serve)
	}
	return n, nil
}

// newNetwork returns a transport whose layer has not started. Peers dial addr.
func newNetwork(c rafttransport.Config, addr string) (*network, error) {
	o, err := parse(c.Arg)
	if err != nil {
		return nil, fmt.Errorf("tcp transport: %w", err)
	}
	if err := errors.Join(peering.CheckID("cluster", c.ClusterID), peering.CheckID("node", c.ID), peering.CheckID("HTTP", c.HTTPAddr)); err != nil {
		return nil, fmt.Errorf("tcp transport: %w", err)
	}
	conf, err := peering.TLSConfig(c.TLS)
	if err != nil {
		return nil, fmt.Errorf("tcp transport: %w", err)
	}
	log := c.Logger
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	return &network{
		layer: newLayer(c, addr, o, rafttransport.Encryption{TLS: conf}, log),
		addr:  raft.ServerAddress(addr), log: log, requests: make(chan raft.RPC),
		pools: map[peer]*pool{}, reserves: map[peer]*reserve{}, pipelines: map[*pipeline]struct{}{},
	}, nil
}

// OpenTLS is like Open, but fails without certificates, so that plain text is never sent
// by mistake.
func OpenTLS(c rafttransport.Config) (rafttransport.Transport, error) {
	if c.TLS == nil {
		return nil, errors.New("there are no certificates to encrypt with: give them with -raft-ca, -raft-cert and -raft-key; keyval cert makes them")
	}
	return Open(c)
}

// network implements [rafttransport.Transport].
type network struct {
	layer      *layer
	addr       raft.ServerAddress // that peers dial
	log        *slog.Logger
	requests   chan raft.RPC
	heartbeats atomic.Pointer[func(raft.RPC)]
	uplink     flow.Uplink
	paths      sync.Map // a *flow.Path for each peer that was dialed

	close    sync.Once
	closeErr error

	mu        sync.Mutex
	closed    bool
	pools     map[peer]*pool
	pipelines map[*pipeline]struct{}
	reserves  map[peer]*reserve
	standby   standby.Tasks  // that maintain the reserves
	readers   sync.WaitGroup // of the pipelines and reserves
}

// LocalAddr implements raft.Transport.
func (n *network) LocalAddr() raft.ServerAddress { return n.addr }

// EncodePeer implements raft.Transport.
func (*network) EncodePeer(_ raft.ServerID, address raft.ServerAddress) []byte {
	return []byte(address)
}

// DecodePeer implements raft.Transport.
func (*network) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// Close implements io.Closer. It ends all connections, requests and pipelines.
func (n *network) Close() error {
	n.close.Do(func() {
		err := n.layer.close()
		n.closeLinks()
		n.readers.Wait()
		n.closeErr = errors.Join(err, n.layer.drain(closeLimit))
	})
	return n.closeErr
}

// closeLinks ends the pipelines and idle connections, and prevents new ones.
func (n *network) closeLinks() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closed = true
	for p := range n.pipelines {
		p.end(raft.ErrTransportShutdown)
	}
	for _, p := range n.pools {
		for l, ok := p.pop(true); ok; l, ok = p.pop(true) {
			_ = l.Close()
		}
	}
	clear(n.pipelines)
}

// settings are the parsed options of rafttransport.Config.Arg.
type settings struct {
	pool     int
	timeout  time.Duration
	inflight int // 0 follows the round trip
	message  int64
}

// defaults returns the values that hashicorp/raft's users commonly run with. Three pooled
// connections cover what one peer needs at once: a commit broadcast, a vote, and the request
// that follows a pipeline. Ten seconds outlasts a slow disk sync on the peer; heartbeats,
// not this timeout, detect a dead one. BenchmarkOptions finds no faster values.
// By default Raft sends 64 entries in a request, and 1 GiB allows 16 MiB for each.
func defaults() settings {
	return settings{pool: 3, timeout: 10 * time.Second, message: 1 << 30}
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
