package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/backend"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/counts"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/logqueue"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/space"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/timeline"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/identity"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/ports"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/rejoin"
	"github.com/forkbikash/keyval/apps/keyval/internal/web/ui"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/storage/wrapped"
)

// Serve runs a node until ctx is done, the node fails, or it is removed from its cluster. Removal
// is not an error. The node drops lines rather than wait for stdout or stderr.
func Serve(ctx context.Context, cfg Config, p backend.Table, stdout, stderr io.Writer) error {
	defer cfg.Local.stop()
	out, closeOut := cfg.queued(stdout)
	defer closeOut()
	logs, closeLogs := cfg.queued(stderr)
	defer closeLogs()
	for {
		err := serveOnce(ctx, cfg, p, out, logs)
		if former := identity.ToRejoin(err); former != nil {
			cfg.Local.started()
			log := cfg.Logger(logs)
			var refused error
			if cfg, refused = rejoinFormer(ctx, cfg, p, log, former); ctx.Err() != nil {
				return nil
			} else if refused == nil {
				continue
			}
			log.Warn("this node cannot rejoin by itself", "reason", refused)
		}
		if cfg.mayAutoRejoin(err) {
			log := cfg.Logger(logs)
			refused := autoRejoin(ctx, cfg, p, log, err)
			if refused == nil {
				continue
			}
			log.Warn("this node is damaged, but cannot rejoin by itself", "reason", refused)
		}
		if !startsAgain(err) {
			return cfg.adviseRejoin(err)
		}
		if errors.Is(err, errTokenUnused) {
			cfg.JoinToken = pinned.Token{}
		}
		cfg.skipSavedToken = cfg.skipSavedToken || errors.Is(err, errSavedToken)
	}
}

// queued puts a queue in front of w, unless the caller has done so and will close it.
func (c Config) queued(w io.Writer) (q logqueue.Writer, done func()) {
	if q, ok := w.(logqueue.Writer); ok {
		return q, func() {}
	}
	q = logqueue.New(w, c.Logger)
	return q, q.Close
}

// startsAgain reports whether Serve repeats a start that failed with err.
func startsAgain(err error) bool {
	return errors.Is(err, membership.ErrClusterGone) || errors.Is(err, errTokenUnused) || errors.Is(err, errSavedToken)
}

// mayRejoin reports whether Serve tries to set the node's data aside after it failed with err.
func (c Config) mayRejoin(err error) bool {
	return c.mayAutoRejoin(err) || identity.ToRejoin(err) != nil
}

func serveOnce(ctx context.Context, cfg Config, p backend.Table, stdout io.Writer, logs logqueue.Writer) (err error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s := &server{cfg: cfg, plugs: p, log: cfg.Logger(logs), logs: logs, stop: fail, stopping: ctx.Done(), hung: make(chan error, 1), served: make(chan struct{})}
	s.limits = findResources(s.log)
	s.openAddon()
	defer func() {
		if !startsAgain(err) && !cfg.mayRejoin(err) { // systemd would kill the node after its stop timeout
			s.cfg.Systemd.notify("STOPPING=1")
		}
		s.failure = err
		err = errors.Join(err, s.closeInTime(err))
		s.timeline.Close(err) // if the closers did not get that far
	}()
	if err := s.openUnlessHung(ctx); err != nil && (ctx.Err() == nil || isStall(err)) {
		if membership.WasRemoved(err) {
			return s.logRemoved()
		}
		if s.otherToken && errors.As(err, new(*membership.Refusal)) {
			return errSavedToken
		}
		return err
	}
	if ctx.Err() == nil {
		s.cfg.Systemd.notify("STATUS=serving")
		s.logReady(stdout)
		s.security.PrintLoginHints(stdout)
		close(s.served)
		s.cfg.Local.served()
		s.reportMissingLeader(ctx, stdout)
		select {
		case <-ctx.Done():
		case <-s.node.Removed():
			return s.logRemoved()
		}
	}
	if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) {
		return cause
	}
	s.log.Info("stopping")
	return nil
}

// server is a node with all its dependencies. Everything that it opens is pushed onto closers, and
// closed in reverse order.
type server struct {
	cfg       Config
	plugs     backend.Table
	log       *slog.Logger
	logs      logqueue.Writer // what log writes to
	audit     auditLog
	stop      context.CancelCauseFunc // stops Serve; the first cause wins
	stopping  <-chan struct{}         // closed when Serve is to stop
	hung      chan error              // receives the error of a stalled log store
	listeners listeners
	limits    resources
	listener  net.Listener // of the HTTP port
	plainHTTP net.Listener // of Config.PlainHTTP; nil if there is none
	web       *http.Server
	security  *ports.Security
	peers     *membership.Client
	addon     Addon
	counts    counts.Counts
	timeline  timeline.Recorder
	started   time.Time                       // precedes joining the cluster
	api       atomic.Pointer[httpapi.Handler] // nil until the node is published
	service   *service.Service                // set before api

	logStore      string
	closeStore    func() error     // may be called twice; nil for an in-memory node
	monitors      wrapped.Monitors // of the log store
	storeWarnings []api.Warning    // what a custom log store lacks
	lostLog       bool             // the node has only its snapshot, from which it is to be recovered
	transport     rafttransport.Transport

	id       identity.Self
	identity *identity.Manager
	etcdID   uint64 // the id that the node had as a member of etcd; 0 for none
	disk     diskUse
	space    *space.Monitor // nil until the API is served
	requests requestWindow
	// interim answers lookups of this node's HTTP address until the real transport is open. It may
	// be nil.
	interim rafttransport.Locator
	reach   peerProber
	caller  peerProber // of host.Probe, which must not delay a diagnosis
	node    *node.Node
	gate    *gate
	closers []func() error
	failure error // why the node stops; set before the closers run

	record     rejoin.Record // as found at the start
	otherToken bool          // the flags have another join token than the record

	conversion *conversion // nil unless the node starts from etcd's data
	etcdPeers  []string    // the peer URLs of the other members in that data

	complete atomic.Bool   // all nodes of -bootstrap-expect have joined
	served   chan struct{} // closed after logReady

	waitedForOthers atomic.Bool // see watchForming

	shadowSync atomic.Pointer[string] // see [api.Shadow.Sync]
}

func (s *server) onClose(f func() error) { s.closers = append(s.closers, f) }

// A graceful shutdown allows for the timeouts of all components. A failed node may have a hung
// disk, and should make way for another leader quickly.
const (
	closeGrace       = 30 * time.Second
	failedCloseGrace = 3 * time.Second
)

// closeInTime is the graceful shutdown: it closes everything in the reverse order of opening. It
// can give up after a timeout, because the process exits anyway and writes are durable before they
// are acknowledged.
func (s *server) closeInTime(failure error) error {
	if isStall(failure) {
		s.listeners.close()
		return nil
	}
	grace := closeGrace
	if failure != nil && !s.cfg.mayRejoin(failure) { // that needs the directory's lock
		grace = failedCloseGrace
	}
	done := make(chan error, 1)
	go func() { done <- s.close() }()
	select {
	case err := <-done:
		return err
	case err := <-s.hung:
		s.listeners.close()
		return err
	case <-time.After(grace):
		return fmt.Errorf("did not stop within %s", grace)
	}
}

func (s *server) close() error {
	var errs []error
	for _, f := range slices.Backward(s.closers) {
		errs = append(errs, f())
	}
	return errors.Join(errs...)
}

// fail stops the node with err. A store calls it when it cannot continue.
func (s *server) fail(err error) {
	s.log.Error("the node must stop", "error", err)
	s.stop(err)
}

// logReady announces that the node is serving.
func (s *server) logReady(stdout io.Writer) {
	if dir, err := filepath.Abs(s.cfg.Dir); err == nil && !s.cfg.InMemory() {
		s.log.Info("using the data directory", "dir", dir)
	}
	url := s.security.URL()
	if s.cfg.Ready != "" {
		s.log.Info(s.cfg.Ready, "node", s.id.NodeID, "url", url, "raft_addr", s.cfg.peerRaftAddr(), "log_store", s.logStore)
		return
	}
	s.log.Info("open the web page in a browser", "url", url+"/ui/")
	_, _ = fmt.Fprintf(stdout, "keyval node %s serves %s (Raft %s, log store %s)\n", s.id.NodeID, url, s.cfg.peerRaftAddr(), s.logStore)
}

func (s *server) logRemoved() error {
	if s.cfg.HasEtcdFlags() {
		s.log.Warn(etcdRemoved, "node", s.id.NodeID)
	}
	s.log.Info("this node was removed from the cluster; to join again, "+s.rejoinAdvice(), "node", s.id.NodeID)
	return nil
}

// rejoinAdvice says how the node becomes a new member.
func (s *server) rejoinAdvice() string {
	if s.cfg.InMemory() {
		return "start it with -join"
	}
	return "run keyval rejoin " + shellword.Quote(s.cfg.Dir) + " and start it"
}

// open starts the parts of a node, ordered so that a mistake costs least: first the ports and the
// backends, then the data directory, and the cluster last. They are closed in reverse.
func (s *server) open(ctx context.Context) error {
	s.started = time.Now()
	loaded := s.cfg.Systemd.extendStart()
	err := inOrder(ctx,
		s.warnOfForgottenAddrs,
		s.listen,
		s.openAudit,
		s.prepareRejoin,
		s.readEtcdData,
		s.openSecurity,
		s.openIdentity,
		s.refuseBesideEtcd,
		s.preflight,
		s.openStorage,
		s.checkRestart,
		s.serveHTTP,
	)
	if loaded(); err != nil {
		return err
	}
	s.cfg.Systemd.notify("READY=1") // from here on the node may wait for peers that systemd starts after it
	s.cfg.Local.opened(s)
	return inOrder(ctx,
		s.forceNewCluster,
		s.findCluster,
		s.convert,
		s.openTransport,
		s.identity.Announce,
		s.security.JoinAtStep,
		s.identity.StampLog,
		s.openNode,
		s.security.EnableAuth,
		s.configure,
		s.identity.BeginTrial,
		s.serveAPI,
		s.startTasks,
		s.settle,
		s.finishConversion,
	)
}

func inOrder(ctx context.Context, parts ...func(context.Context) error) error {
	for _, open := range parts {
		if err := open(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (s *server) listen(ctx context.Context) (err error) {
	s.listener, err = s.listenAt(ctx, append([]string{s.cfg.HTTPAddr}, s.cfg.AlsoHTTP...))
	if err == nil && len(s.cfg.PlainHTTP) > 0 {
		s.plainHTTP, err = s.listenAt(ctx, s.cfg.PlainHTTP)
	}
	return err
}

func (s *server) listenAt(ctx context.Context, addrs []string) (net.Listener, error) {
	l, err := ports.Listen(ctx, addrs...)
	if failed := (*ports.ListenError)(nil); errors.As(err, &failed) {
		return nil, fmt.Errorf("HTTP address -haddr=%s: %w: %s", failed.Addr, address.PlainError(err), listenAdvice(err))
	}
	s.onClose(func() error {
		if err := l.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			return err
		}
		return nil
	})
	return s.cfg.Cable.Listener(l), nil
}

func listenAdvice(err error) string {
	if errors.Is(err, syscall.EADDRINUSE) {
		return "stop the program that listens there, or choose another -haddr"
	}
	return "listen on an address of this machine, and advertise a different one with -haddr-adv"
}

// serveHTTP serves through the gate, so that the node can report its status while it starts.
func (s *server) serveHTTP(context.Context) error {
	s.gate = newGate(s.id.NodeID, s.cfg.Systemd, s.security.AcceptsGreeting)
	awaitsCertificate := func(reason string) {
		s.gate.wait(reason)
		s.cfg.Local.started()
	}
	if err := s.security.Load(s.id.ForPorts(), awaitsCertificate); err != nil {
		return err
	}
	h := ui.Handler(s.gate) // the page shows what a starting node is waiting for
	web := httpapi.NewServer(s.cfg.CheckHost(h), httpapi.Options{Logger: s.log, MaxConns: s.limits.conns})
	all := s.security.ConfigureServer(web, s.listener, s.plainHTTP)
	if s.cfg.Local != nil {
		all = append(all, s.serveLocal(web))
	}
	s.addon.ConfigureServer(web, s.security)
	var serving sync.WaitGroup
	for _, l := range all {
		serving.Go(func() {
			if err := web.Serve(l); !errors.Is(err, http.ErrServerClosed) {
				s.fail(fmt.Errorf("HTTP server: %w", err))
			}
		})
	}
	s.listeners.add(web.Close)
	s.onClose(func() error {
		err := web.Close() // a graceful shutdown has already stopped it
		serving.Wait()
		return err
	})
	s.web = web
	return nil
}

func (s *server) openTransport(context.Context) error {
	t, err := s.startTransport(s.transportConfig())
	if err != nil {
		return err
	}
	s.transport = t
	if name := s.cfg.Transport.Name; !ports.IsBuiltin(s.plugs.Transports[name]) {
		s.log.Warn("unless this custom transport checks Config.ClusterID, two clusters can mix their data if one has members of an older release, or if the transport changes requests: run the conformance kit with Strict, or see its rule other-cluster", "transport", name)
	}
	s.listeners.add(t.Close)
	s.onClose(s.reach.close) // runs after the transport is closed, which ends its probes
	s.onClose(s.caller.close)
	s.onClose(t.Close)
	return s.security.UseTransport(t, s.id.ForPorts())
}

func (s *server) openNode(context.Context) error {
	c := s.nodeConfig()
	s.addon.ConfigureNode(&c)
	s.loadTimeline()
	n, err := node.Open(c)
	if err != nil {
		return err
	}
	s.timeline.Start(s.started, s.cfg.Version)
	s.node = n
	s.identity.UseNode(n)
	s.onClose(n.Close)
	s.openTrail(n.Access)
	if err := s.security.UseNode(n, s.audit.trail); err != nil {
		return err
	}
	if err := s.markMember(); err != nil {
		return err
	}
	s.cfg.Local.started()
	return nil
}

// startTasks starts the background tasks: membership, state comparison, usage and encryption steps.
func (s *server) startTasks(context.Context) error {
	_, recovered := datadir.ReadRecovery(s.id.Dir)
	k := &membership.Keeper{
		Node: s.node, Client: s.peers, Addrs: s.cfg.joinAddrs(),
		LeaderTimeout: max(3*time.Second, 3*s.cfg.Raft.ElectionTimeout),
		Restarted:     s.id.Stateful, Recovered: recovered, OnRival: s.identity.OnRival,
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	asMember := s.identity.Start(ctx, running.Go)
	running.Go(func() { k.Run(asMember) })
	running.Go(func() { membership.CompareStates(asMember, s.node, s.peers) })
	running.Go(func() { s.logConnected(ctx) })
	running.Go(func() { s.logFormatHold(asMember) })
	running.Go(func() { s.watchConversion(asMember) })
	running.Go(func() { s.watchUsage(asMember) })
	running.Go(func() { s.timeline.WatchPauses(ctx) })
	if s.cfg.Local != nil {
		running.Go(func() { s.watchForming(ctx) })
	}
	s.keepFlags(ctx, running.Go)
	running.Go(func() { s.security.Run(ctx, asMember, s.served) })
	s.onClose(func() error {
		cancel()
		running.Wait()
		s.timeline.Sample(s.reading)
		return nil
	})
	return nil
}

// joinAddrs returns the addresses to join through, without this node's own.
func (c Config) joinAddrs() []string {
	var addrs []string
	for _, j := range c.Join {
		if addr := strings.TrimPrefix(j, "http://"); addr != c.HTTPAddr && addr != c.peerHTTPAddr() {
			addrs = append(addrs, addr)
		}
	}
	return append(addrs, c.peerAddrs()...)
}

// preflight checks that the backends accept their arguments, which only they can tell, before the
// node creates anything or contacts a peer. Each backend is opened in a way that leaves no trace.
func (s *server) preflight(ctx context.Context) error {
	if s.cfg.MetricsAddr != "" { // it is served only once the node has joined
		l, err := s.cfg.ListenForMetrics(ctx)
		if err != nil {
			return err
		}
		defer l.Close()
	}
	if name := s.cfg.LogStore.Name; runtime.GOOS == "windows" && name == "wal" && s.plugs.IsBuiltin(name) {
		// Get the store's refusal before the marker names it, which would fail a start with bolt too.
		_, err := s.plugs.LogStores[name](s.cfg.Dir, logstore.Options{})
		return logStoreError("-log-store", name, err)
	}
	if !s.cfg.InMemory() { // the in-memory store opens first anyway, and leaves no trace
		if err := s.tryLogStore("-log-store", s.cfg.LogStore); err != nil {
			return err
		}
	}
	if err := s.tryLogStore("-shadow-log-store", s.cfg.Shadow); err != nil {
		return err
	}
	return s.tryTransport()
}

func (s *server) tryLogStore(flag string, p backend.Choice) error {
	if err := s.plugs.TrySettings(p); err != nil {
		return logStoreError(flag, p.Name, err)
	}
	return nil
}

// tryTransport listens briefly. Peers that connect just then get no answer, as if the node had not
// started yet.
func (s *server) tryTransport() error {
	c := s.transportConfig()
	c.ID, c.Logger = cmp.Or(s.cfg.ID, s.cfg.defaultID()), nil
	c.HTTPAddr, c.Tunnels = "", nil
	t, err := s.startTransport(c)
	if err != nil {
		return err
	}
	if err := t.Close(); err != nil {
		return err
	}
	_, switchable := t.(rafttransport.Switchable)
	return s.security.CheckTransport(s.plugs.Transports[s.cfg.Transport.Name], c, switchable)
}

func (s *server) startTransport(c rafttransport.Config) (rafttransport.Transport, error) {
	open := s.plugs.Transports[s.cfg.Transport.Name]
	if s.cfg.Cable != nil {
		open = s.cfg.Cable.OpenTransport
	}
	t, err := open(c)
	if err == nil {
		s.security.UseTunnels(t)
		return t, nil
	}
	err = fmt.Errorf("transport %s: %w", s.cfg.Transport.Name, err)
	if !isSystemError(err) {
		return nil, cmdline.Usagef("%w", err)
	}
	return nil, err
}

// isSystemError reports whether err comes from the operating system or the network. Any other error
// from opening a transport is a usage error.
func isSystemError(err error) bool {
	return errors.As(err, new(*net.OpError)) || errors.As(err, new(syscall.Errno))
}

func logStoreError(flag, name string, err error) error {
	err = fmt.Errorf("%s=%s: %w", flag, name, err)
	if errors.As(err, new(*logstore.ArgError)) {
		return cmdline.Usagef("%w", err)
	}
	return err
}
