package tcp

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/transport"
	"github.com/forkbikash/keyval/transport/internal/hostport"
	"github.com/forkbikash/keyval/transport/internal/identity"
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
