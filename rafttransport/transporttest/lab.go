package transporttest

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
)

// lab is the environment of one check. It closes its nodes when it ends.
type lab struct {
	open rafttransport.Opener
	bind func() string
	over chan struct{} // closed when the check ends, to release blocked handlers

	patience time.Duration // time limit for the check, and again for cleanup
	ofRaft   bool          // the rule is Raft's, which ignores the errors of Close
	lacks    atomic.Bool   // the transport lacks the feature; see [Rule.optional]
	skipped  atomic.Pointer[uncheckedError]
	panicked chan error // receives a panic from a request handler

	mu    sync.Mutex
	ended bool
	nodes []*node
	made  map[string]bool // addresses that bind made up
}

func newLab(patience time.Duration, bind func() string, open rafttransport.Opener) *lab {
	return &lab{open: open, bind: bind, over: make(chan struct{}), patience: patience, panicked: make(chan error, 1)}
}

// A node is an open transport and a goroutine that takes the requests which reach
// it one after the other, as Raft's main loop does.
type node struct {
	rafttransport.Transport
	lab    *lab
	id     raft.ServerID
	config rafttransport.Config
	log    *logbook

	// rpcs is the result of Consumer, which the kit calls once, as Raft does. A transport
	// may start a goroutine in each call.
	rpcs <-chan raft.RPC

	quit chan struct{}
	loop sync.WaitGroup

	mu      sync.Mutex
	taken   []any // the requests
	stopped bool

	closed atomic.Bool // Close has returned
}

// Nodes belong to homeCluster by default. Neither name can occur in an address.
const (
	homeCluster = "cluster-red"
	awayCluster = "cluster-blue"
)

// start opens a node that passes its requests to handle. If handle is nil, requests are
// not consumed. An empty Bind gets a new address.
func (l *lab) start(c rafttransport.Config, handle func(raft.RPC)) (*node, error) {
	n := &node{lab: l, id: raft.ServerID(c.ID), log: &logbook{}, quit: make(chan struct{})}
	c.Logger = n.log.logger()
	if err := n.listen(l, c); err != nil {
		return nil, err
	}
	n.rpcs = n.Consumer()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return nil, errors.Join(errors.New("the check has ended"), n.Close())
	}
	l.nodes = append(l.nodes, n)
	if handle != nil {
		n.loop.Go(func() { n.serve(l.recovering(handle)) })
	}
	return n, nil
}

// listen retries, because another process may be probing the port.
func (n *node) listen(l *lab, c rafttransport.Config) error {
	const tries, pause = 20, 50 * time.Millisecond
	given := c.Bind
	for try := 1; ; try++ {
		var err error
		if given == "" {
			if c.Bind, err = l.address(); err != nil {
				return err
			}
		}
		if n.Transport, err = l.open(c); err == nil {
			n.config = c
			return nil
		}
		if try == tries && given != "" && l.opens(c) {
			return fmt.Errorf("the address %s is still in use after Close: %w", c.Bind, err)
		}
		if try == tries {
			return fmt.Errorf("open at %s: %w", c.Bind, err)
		}
		time.Sleep(pause)
	}
}

// address returns an address that no other node has.
func (l *lab) address() (string, error) {
	addr := l.bind()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.made[addr] {
		return "", fmt.Errorf("the bind function returned %s twice", addr)
	}
	if l.made == nil {
		l.made = map[string]bool{}
	}
	l.made[addr] = true
	return addr, nil
}

// stillTaken returns the address of a closed node that is still listening. It returns ""
// if there is none, or if the address is not a TCP address.
func (l *lab) stillTaken() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	open := make(map[string]bool) // another node may have taken an address over
	for _, n := range l.nodes {
		open[n.config.Bind] = open[n.config.Bind] || !n.closed.Load()
	}
	for _, n := range l.nodes {
		if _, _, err := net.SplitHostPort(n.config.Bind); err != nil || open[n.config.Bind] {
			continue
		}
		free, err := net.Listen("tcp", n.config.Bind)
		if err != nil {
			return n.config.Bind
		}
		free.Close()
	}
	return ""
}

// opens reports whether a transport opens elsewhere with the same configuration.
func (l *lab) opens(c rafttransport.Config) bool {
	var err error
	if c.Bind, err = l.address(); err != nil {
		return false
	}
	t, err := l.open(c)
	return err == nil && t.Close() == nil
}

// node is start for a node of the home cluster.
func (l *lab) node(id string, handle func(raft.RPC)) (*node, error) {
	return l.start(rafttransport.Config{ID: id, ClusterID: homeCluster}, handle)
}

// pair opens two nodes of the home cluster. Only b is asked.
func (l *lab) pair(handle func(raft.RPC)) (a, b *node, err error) {
	if a, err = l.node("a", nil); err != nil {
		return nil, nil, err
	}
	b, err = l.node("b", handle)
	return a, b, err
}

// await waits for c, or for the end of the check.
func (l *lab) await(c <-chan struct{}) {
	select {
	case <-c:
	case <-l.over:
	}
}

// poll waits until done returns true. It times out before the check does, so that the
// check can report what is wrong.
func (l *lab) poll(done func() bool) {
	const longest = 100 * time.Millisecond
	limit := time.NewTimer(l.patience / 2)
	defer limit.Stop()
	for pause := time.Millisecond; !done(); pause = min(2*pause, longest) {
		select {
		case <-time.After(pause):
		case <-limit.C:
			return
		case <-l.over:
			return
		}
	}
}

// signal is a notification that may be sent many times and is received once.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) give() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// recovering ends the check if handle panics, as it does on an unexpected request.
func (l *lab) recovering(handle func(raft.RPC)) func(raft.RPC) {
	return func(rpc raft.RPC) {
		defer l.recoverPanic()
		handle(rpc)
	}
}

// recoverPanic ends the check if the goroutine that defers it panics.
func (l *lab) recoverPanic() {
	if p := recover(); p != nil {
		select {
		case l.panicked <- panicError(p):
		default: // the first one says the most
		}
	}
}

func (n *node) serve(handle func(raft.RPC)) {
	for {
		select {
		case rpc, open := <-n.rpcs:
			if !open {
				return
			}
			n.mu.Lock()
			n.taken = append(n.taken, rpc.Command)
			n.mu.Unlock()
			handle(rpc)
		case <-n.quit:
			return
		}
	}
}

// requests are those that were taken so far.
func (n *node) requests() []any {
	n.mu.Lock()
	defer n.mu.Unlock()
	return append([]any(nil), n.taken...)
}

// stop closes the node, unless it is already stopped. No handler may still be blocked.
func (n *node) stop() error {
	n.mu.Lock()
	stopped := n.stopped
	n.stopped = true
	n.mu.Unlock()
	if stopped {
		return nil
	}
	err := n.Close()
	n.closed.Store(true)
	close(n.quit)
	n.loop.Wait()
	if err != nil && !n.lab.ofRaft {
		return fmt.Errorf("close %s: %w", n.id, err)
	}
	return nil
}

// end closes whatever is open still, all at once, since a node may wait for another.
func (l *lab) end() error {
	l.mu.Lock()
	l.ended = true
	l.mu.Unlock()
	close(l.over)
	errs := make(chan error, len(l.nodes))
	own := track(func() {
		for _, n := range l.nodes {
			go func() { errs <- n.stop() }()
		}
	})
	limit := time.NewTimer(l.patience)
	defer limit.Stop()
	var err error
	for range l.nodes {
		select {
		case e := <-errs:
			err = errors.Join(err, e)
		case <-limit.C:
			return errors.Join(err, fmt.Errorf("closing: %w", hangError(l.patience, own.stacks())))
		}
	}
	return err
}

// ask sends req to the node to, with data if it is a snapshot, and stores the response in
// resp. req and resp point to a pair of structs from [exchanges].
func (n *node) ask(to *node, req, resp any, data io.Reader) error {
	return ask(n.Transport, to.id, to.LocalAddr(), req, resp, data)
}

// logbook keeps the warnings and errors that a transport logs.
type logbook struct {
	mu    sync.Mutex
	lines []string
}

func (l *logbook) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// Write implements io.Writer.
func (l *logbook) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, strings.TrimSpace(string(line)))
	return len(line), nil
}

// having returns the lines with word in them.
func (l *logbook) having(word string) (found []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, line := range l.lines {
		if strings.Contains(line, word) {
			found = append(found, line)
		}
	}
	return found
}

// Ports come from below the ephemeral range (32768 and up on Linux, 49152 elsewhere), so
// that a stopped node's port is still free when it restarts.
const (
	firstPort = 15000
	lastPort  = 32000
)

// ports gives each address once.
type ports struct {
	mu    sync.Mutex
	given map[int]bool
}

// next returns a loopback address that was free a moment ago.
func (p *ports) next() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.given == nil {
		p.given = make(map[int]bool)
	}
	for {
		port := firstPort + rand.IntN(lastPort-firstPort)
		if p.given[port] {
			continue
		}
		p.given[port] = true
		addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
		l, err := net.Listen("tcp", addr)
		if err == nil {
			l.Close()
		}
		// If most ports are taken, give up and let the caller's Listen report the error.
		if err == nil || len(p.given) > (lastPort-firstPort)/2 {
			return addr
		}
	}
}
