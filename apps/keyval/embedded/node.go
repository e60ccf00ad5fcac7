// Package embedded runs a keyval node inside a Go program. Package keyvalmetrics adds its metrics, and package
// keyvaltest starts nodes for tests.
//
// It is the same node as the keyval program's, without etcd's API. That program's commands work on it, and can
// take its data directory over.
//
// The node reads no environment variable and changes no setting of the process, so a process can run several.
// If it cannot write to its disk, the node stops, and the program goes on: see [Node.Done].
package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cable"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/hooks"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/httpapi"
)

// Errors for [errors.Is], which also finds those such as syscall.EADDRINUSE.
var (
	ErrConfig   = errors.New("invalid configuration")
	ErrDirInUse = datadir.ErrInUse // another node has the data directory
	ErrRemoved  = errors.New("the node was removed from its cluster")
	ErrClosed   = errors.New("the node was closed")
)

// A Node is a running node. Its methods are safe for concurrent use.
type Node struct {
	addr   string
	local  *server.Local
	client *client.Client
	stop   context.CancelFunc

	done chan struct{}
	err  error // set before done is closed
}

// Start starts a node, which runs until it is closed. ctx limits only the start. Start returns every error that
// it can find without another node, and nothing runs then. A node that is alone serves at once. Start does not
// wait for other nodes; the client's calls and [Node.Ready] do.
func Start(ctx context.Context, c Config) (*Node, error) {
	if err := ctx.Err(); err != nil {
		return nil, describe(err)
	}
	given := c
	reserved, err := c.reservePorts(ctx)
	release := func() {
		for _, r := range reserved {
			_ = r.Close() // it carries no data
		}
	}
	var n *Node
	var alone bool
	if err == nil {
		n, alone, err = run(c, given, hooks.Cable(ctx), release)
	}
	if err != nil {
		release()
		return nil, describe(err)
	}
	started := n.local.Started
	if alone {
		started = n.local.Served
	}
	select {
	case <-started:
		return n, nil
	case <-n.done:
		return nil, n.err
	case <-ctx.Done():
		return nil, errors.Join(describe(ctx.Err()), n.Close())
	}
}

// run starts the node's goroutine, which calls stopped when it ends. given is c before its ports were
// chosen, and via is nil except in keyvaltest. It reports whether the node needs no other.
func run(c, given Config, via *cable.Cable, stopped func()) (_ *Node, alone bool, _ error) {
	cfg, table, err := c.forServer()
	if err != nil {
		return nil, false, cmdline.Usagef("%w", err)
	}
	if err := cfg.CheckDir(); err != nil {
		return nil, false, err
	}
	cfg.NewHTTPPort, cfg.NewRaftPort, alone = c.HTTPAddr != given.HTTPAddr, c.RaftAddr != given.RaftAddr, cfg.IsAlone()
	n := &Node{addr: cmp.Or(cfg.HTTPAdvertise, cfg.HTTPAddr), local: cfg.Local, done: make(chan struct{})}
	transport := localTransport{&http.Transport{DialContext: n.dial, MaxIdleConnsPerHost: 64, IdleConnTimeout: time.Minute}, &n.local.Shortcut, "http://" + n.addr}
	if n.client, err = client.New([]string{transport.url}, client.Options{Transport: transport}); err != nil {
		return nil, false, err
	}
	releaseMetrics, err := hooks.Take(c.Metrics, &cfg)
	if err != nil {
		return nil, false, cmdline.Usagef("%w", err)
	}
	cfg.Cable = via
	ctx, stop := context.WithCancel(context.Background())
	n.stop = stop
	go func() {
		err := server.Serve(ctx, cfg, table, io.Discard, os.Stderr) // only -audit-log=stderr writes there
		if err == nil {
			if err = ErrRemoved; ctx.Err() != nil {
				err = ErrClosed
			}
		}
		n.err = describe(err)
		stop()
		stopped()
		releaseMetrics()
		n.client.Close()
		close(n.done)
	}()
	return n, alone, nil
}

// localTransport is the transport of the node's own client.
type localTransport struct {
	*http.Transport
	*httpapi.Shortcut
	url string
}

var _ mux.Local = localTransport{}

func (t localTransport) URL() string { return t.url }

// dial connects to this node in memory. A client calls another only to ask for its status.
func (n *Node) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if addr == n.addr {
		return n.local.Dial(ctx)
	}
	return new(net.Dialer).DialContext(ctx, network, addr)
}

func describe(err error) error {
	if exit, ok := errors.AsType[cmdline.ExitError](err); ok && exit.Code == cmdline.ExitUsage {
		return fmt.Errorf("keyval: %w: %w", ErrConfig, err)
	}
	return fmt.Errorf("keyval: %w", err)
}

// Client returns a client that calls this node in memory, and reaches the leader through it. It acts as
// [Config.User] without a password, since the program can read the data directory anyway.
func (n *Node) Client() *client.Client { return n.client }

// Addr returns the node's HTTP address, for other clients and [Config.Join].
func (n *Node) Addr() string { return n.addr }

// Ready waits until the node is a member, has a leader and has caught up. If ctx ends first, the error says
// what the node is waiting for.
func (n *Node) Ready(ctx context.Context) error {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for n.Err() == nil {
		why := n.local.Unready()
		if why == "" {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("keyval: %s: %w", why, ctx.Err())
		}
	}
	return n.err
}

// Done returns a channel that is closed when the node has stopped.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err returns why the node has stopped, or nil while it runs.
func (n *Node) Err() error {
	select {
	case <-n.done:
		return n.err
	default:
		return nil
	}
}

// Close hands over the leadership, finishes the requests in progress, and stops the node. It returns the
// node's failure, now or earlier, if any.
func (n *Node) Close() error {
	n.stop()
	<-n.done
	if errors.Is(n.err, ErrClosed) || errors.Is(n.err, ErrRemoved) {
		return nil
	}
	return n.err
}
