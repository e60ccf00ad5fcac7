package unixsock

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
)

var (
	_ rafttransport.Opener    = Open
	_ rafttransport.Transport = (*Transport)(nil)
	_ raft.WithPreVote        = (*Transport)(nil)
)

// Transport carries Raft RPCs over Unix sockets.
type Transport struct {
	id, cluster string
	addr        raft.ServerAddress
	log         *slog.Logger
	listener    net.Listener
	consumer    chan raft.RPC
	closing     chan struct{}
	work        sync.WaitGroup // accepting, and requests of others

	mu        sync.Mutex
	conns     map[*conn]bool // nil once closed
	heartbeat func(raft.RPC)
	told      map[string]bool // refusals that were logged
}

// Open is a rafttransport.Opener. There are no settings.
func Open(c rafttransport.Config) (rafttransport.Transport, error) {
	advertise := cmp.Or(c.Advertise, c.Bind)
	switch {
	case c.Arg != "":
		return nil, fmt.Errorf("unknown setting %q: this transport takes none", c.Arg)
	case c.TLS != nil:
		return nil, errors.New("a Unix socket needs no TLS: leave the certificates out")
	}
	for _, path := range []string{c.Bind, advertise} {
		if err := checkPath(path); err != nil {
			return nil, fmt.Errorf("raft address %q: %w", path, err)
		}
	}
	listener, err := listen(c.Bind)
	if err != nil {
		return nil, fmt.Errorf("raft address %s: %w", c.Bind, err)
	}
	t := &Transport{
		id: c.ID, cluster: c.ClusterID, addr: raft.ServerAddress(advertise),
		log: c.Logger, listener: listener,
		consumer: make(chan raft.RPC), closing: make(chan struct{}),
		conns: make(map[*conn]bool), told: make(map[string]bool),
	}
	if t.log == nil {
		t.log = slog.New(slog.DiscardHandler)
	}
	t.work.Go(t.accept)
	return t, nil
}

// checkPath validates an address. It must be absolute, because peers may run in other
// directories, and short enough for every system.
func checkPath(path string) error {
	const longest = 103
	switch {
	case !filepath.IsAbs(path):
		return errors.New("want the absolute path of a socket: set -raddr, to /tmp/node0.sock for instance")
	case len(path) > longest:
		return fmt.Errorf("the path of a socket has at most %d bytes: choose a shorter one with -raddr", longest)
	}
	return nil
}

// listen listens on path, replacing a socket left by a killed process.
func listen(path string) (net.Listener, error) {
	l, err := net.Listen("unix", path)
	if errors.Is(err, syscall.EADDRINUSE) && deserted(path) {
		if err := os.Remove(path); err != nil {
			return nil, err
		}
		l, err = net.Listen("unix", path)
	}
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// deserted reports whether path is a socket without a listener.
func deserted(path string) bool {
	info, err := os.Lstat(path)
	if err != nil || info.Mode()&os.ModeSocket == 0 {
		return false
	}
	c, err := net.Dial("unix", path)
	if err == nil {
		c.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// Close closes every connection, which unblocks all calls.
func (t *Transport) Close() error {
	t.mu.Lock()
	conns := t.conns
	t.conns = nil
	t.mu.Unlock()
	if conns == nil {
		return nil
	}
	close(t.closing)
	err := t.listener.Close()
	for c := range conns {
		c.Close()
	}
	t.work.Wait()
	return err
}

// keep wraps raw and registers it for Close.
func (t *Transport) keep(raw net.Conn) (*conn, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.conns == nil {
		raw.Close()
		return nil, raft.ErrTransportShutdown
	}
	c := newConn(raw)
	t.conns[c] = true
	return c, nil
}

func (t *Transport) drop(c *conn) {
	c.Close()
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.conns, c)
}

// refused logs each reason for a refusal once, because peers keep retrying.
func (t *Transport) refused(why string) {
	t.mu.Lock()
	told := t.told[why]
	if len(t.told) == 1000 { // a peer is generating distinct reasons
		clear(t.told)
	}
	t.told[why] = true
	t.mu.Unlock()
	if !told {
		t.log.Warn("refused a connection", "reason", why)
	}
}

// Consumer returns the channel of requests that Raft takes.
func (t *Transport) Consumer() <-chan raft.RPC { return t.consumer }

// LocalAddr returns the path that peers dial.
func (t *Transport) LocalAddr() raft.ServerAddress { return t.addr }

// EncodePeer returns an address as Raft stores it.
func (t *Transport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

// DecodePeer undoes EncodePeer.
func (t *Transport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }
