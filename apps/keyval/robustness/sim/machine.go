package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdapi"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/memstore"
	"github.com/forkbikash/keyval/storage/shadow"
	"github.com/forkbikash/keyval/storage/wrapped"
)

const clusterID = "sim"

// stallTimeout is how long a write may hang before the process is ended. A run with Config.Slow uses
// the keyval program's default instead.
const (
	stallTimeout        = 4 * time.Second
	defaultStallTimeout = 5 * time.Minute
)

// machine is the host of a node. It outlives the processes that run on it.
type machine struct {
	sim   *cluster
	id    string
	host  string  // its name on the HTTP network and in the trace: its id, unless it is a copy
	skew  float64 // clock skew: the true length of this machine's second
	disk  atomic.Pointer[disk]
	snaps raft.SnapshotStore
	taken atomic.Int64 // longest wait for the processor, in nanoseconds

	termDelay  atomic.Int64 // how long the next saving of a term waits for the processor
	applyDelay atomic.Int64 // how long a change of settings or members takes to apply
	inbound    inbound

	patient atomic.Bool // its next process has a longer heartbeat timeout

	lost     atomic.Pointer[func(raft.ServerID)] // tells its process that the connections from a peer have ended
	halfOpen atomic.Bool                         // its process does not notice that

	place      atomic.Pointer[place] // where its next process runs
	join       []string              // as in -join
	withoutDNS atomic.Bool
	walledIn   atomic.Bool // it is a copy, and cannot reach the real machines

	incarnation uint64
	elections   *elections // observes its disk

	changing mutex    // held while starting and stopping
	mu       mutex    // guards the fields below; held while a transport closes, which can take time
	outside  bool     // has a new disk and has not been admitted yet
	joins    bool     // was admitted and has not run since
	running  *process // the current process; nil while the machine is down
	serving  *process // the same process, once it has finished starting
}

// mutex is a lock that may be held while virtual time passes. A goroutine that waits for a
// sync.Mutex stops the clock of its synctest bubble; one that waits for a channel does not.
type mutex chan struct{}

func newMutex() mutex { return make(mutex, 1) }

func (m mutex) Lock()   { m <- struct{}{} }
func (m mutex) Unlock() { <-m }

// httpAddr returns the address at which clients reach the machine, wherever it runs.
func (m *machine) httpAddr() string { return m.host + ".http:80" }

// process returns the process that is serving on the machine, or nil.
func (m *machine) process() *process {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.serving
}

// process is one run of a node, from start to exit.
type process struct {
	machine   *machine
	place     place
	resolved  sync.Map // the Raft addresses that it has looked up
	node      *node.Node
	mount     *mount
	snaps     *snapshots
	disk      *disk // the disk that it started on
	store     logstore.Store
	shadow    *shadow.Shadow
	transport rafttransport.Transport
	web       *http.Server
	listener  *listener
	service   *service.Service
	handler   *httpapi.Handler
	etcd      *etcdapi.Server
	ctx       context.Context // ends with the process
	cancel    context.CancelFunc
	started   chan struct{} // closed when start has returned
}

// config returns the node configuration for p.
func (m *machine) config(p *process) node.Config {
	second := time.Duration(float64(time.Second) * m.skew)
	timeout := second
	if m.patient.Load() {
		timeout *= patientFactor
	}
	var commitTimeout time.Duration
	if m.sim.config.Quiet {
		commitTimeout = 300 * time.Millisecond
	}
	return node.Config{
		ID: m.id, RaftAddr: p.place.raftAddr(), HTTPAddr: p.place.httpAddr(), ClusterID: clusterID, Incarnation: m.incarnation,
		Store: p.store, Snapshots: p.snaps, Transport: p.transport,
		LogStoreName: "sim", TransportName: "sim",
		Timing: node.Timing{
			HeartbeatTimeout: timeout, ElectionTimeout: timeout, CommitTimeout: commitTimeout,
			SnapshotInterval: 20 * second, SnapshotThreshold: 100, TrailingLogs: 50, LogCache: 64,
		},
		Logger: m.sim.logger(m.host),
		OnFail: p.fail, OnChange: m.applying, Ping: p.ping,
		KeepSlowLeader: m.sim.config.KeepSlowLeader,
	}
}

// ping implements node.Config.Ping.
func (p *process) ping(ctx context.Context, member node.Peer) error {
	if p.machine.process() != p {
		return nil
	}
	return p.service.Link().Ping(ctx, member)
}

// start starts a process. It returns an error if the node refuses to run on the contents
// of the disk.
func (m *machine) start(bootstrap bool) error {
	m.changing.Lock()
	defer m.changing.Unlock()
	p := &process{machine: m, mount: &mount{elections: m.elections}, snaps: &snapshots{store: m.snaps}, started: make(chan struct{})}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	defer close(p.started)
	m.mu.Lock()
	if m.running != nil || m.outside {
		m.mu.Unlock()
		return nil
	}
	m.running, p.place = p, m.currentPlace()
	p.disk = m.disk.Load()
	p.disk.endAtHole()
	p.mount.disk.Store(p.disk)
	m.mu.Unlock()
	if err := p.open(bootstrap); err != nil {
		if p.store != nil {
			err = errors.Join(err, p.store.Close())
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.running == p {
			m.running = nil
			return err
		}
		return nil // it was killed, and will be started again
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.running == p {
		p.serve()
	}
	return nil
}

func (p *process) open(bootstrap bool) (err error) {
	m := p.machine
	if err := p.openStore(); err != nil {
		return fmt.Errorf("log store: %w", err)
	}
	network := m.sim.net
	m.mu.Lock()
	if m.running != p {
		network = new(memtransport.Network) // it was killed: keep it off the real network
	}
	link := rafttransport.Config{ID: m.id, Bind: p.place.raftAddr(), ClusterID: clusterID}
	if m.sim.config.Slow { // no message is lost, and a snapshot gets this long for each 256 KiB
		link.Arg = "timeout=25s"
	}
	t, err := network.Open(link)
	switch {
	case err != nil:
	case m.sim.config.Slow:
		p.transport = p.thin(t)
	default:
		p.transport = p.busy(t)
	}
	m.mu.Unlock()
	if err != nil {
		return err
	}
	c := m.config(p)
	c.Bootstrap = bootstrap
	if p.node, err = node.Open(c); err != nil {
		return errors.Join(err, p.transport.Close())
	}
	return nil
}

// serve starts serving HTTP. The caller holds the machine's lock.
func (p *process) serve() {
	m := p.machine
	var served httpapi.Node = p.node
	if serve := m.sim.config.Serve; serve != nil {
		served = serve(p.node)
	}
	o := httpapi.Options{RequestTimeout: 5 * time.Second}
	c := o.ServiceConfig(served)
	c.Dial = m.sim.web.dialer(m.host)
	p.service = service.New(c)
	p.service.Register(service.Calls{Call: func(ctx context.Context, from *service.Caller, name string, request []byte) ([]byte, bool) {
		return p.etcd.Call(ctx, from, name, request)
	}})
	p.handler = httpapi.New(served, p.service, o)
	p.etcd = etcdapi.New(etcdapi.Config{Node: p.node, Service: p.service, HTTP: p.handler})
	all := p.etcd.Handler(p.handler)
	p.web = httpapi.NewServer(all, httpapi.Options{})
	p.listener = m.sim.web.listen(m.host, all, m.httpAddr(), p.place.httpAddr())
	m.sim.running.Go(func() { _ = p.web.Serve(p.listener) }) // until the process ends
	if m.joins {
		m.joins = false
		m.sim.running.Go(p.settle)
	}
	m.sim.running.Go(p.keep)
	m.serving = p
	m.sim.trace("%s started at %s", m.host, p.place.raftAddr())
}

// openStore opens the log store with the same wrappers as the keyval program. An in-memory
// candidate shadows it and must never differ.
func (p *process) openStore() (err error) {
	metas, err := p.snaps.List()
	if err != nil {
		return err
	}
	newest := uint64(0)
	if len(metas) > 0 {
		newest = metas[0].Index
	}
	open := func(string, logstore.Options) (logstore.Store, error) {
		var s logstore.Store = p.mount
		if p.machine.disk.Load().monotonic {
			s = monotonicMount{p.mount}
		}
		return s, nil
	}
	mode := guard.On
	if p.machine.sim.config.Unguarded {
		mode = guard.Off
	}
	stall := stallTimeout
	if c := p.machine.sim.config; c.Slow && !c.ExitOnPause {
		stall = defaultStallTimeout
	}
	s, monitors, err := wrapped.Open(open, "", logstore.Options{}, wrapped.Options{
		Guard:        guard.Options{Mode: mode, OnFail: p.fail, Snapshot: newest, Disk: p.mount},
		StallTimeout: stall, OnStall: p.fail,
		Shadow: &shadow.Options{Open: func() (logstore.Store, error) { return memstore.New(), nil }},
	})
	if err != nil {
		return err
	}
	p.shadow = monitors.Shadow
	p.store = crashStore{s, p}
	if p.machine.disk.Load().monotonic {
		p.store = monotonicCrashStore{crashStore{s, p}}
	}
	return nil
}

// fail ends a process that cannot continue, and schedules a restart. Like the keyval program, it runs
// on for a moment.
func (p *process) fail(err error) {
	c := p.machine.sim
	c.trace("%s fails: %v", p.machine.id, err)
	if c.config.Slow && p.ctx.Err() == nil {
		c.reportDown(p.machine, err)
	}
	time.AfterFunc(c.between(0, 20*time.Millisecond), p.end)
}

func (p *process) end() {
	if p.machine.kill(p) {
		p.machine.sim.restartLater(p.machine)
	}
}

// current returns the process that is running or starting, or nil.
func (m *machine) current() *process {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.running
}

// kill ends p abruptly, if it is the current process. Its goroutines continue in
// isolation, on copies of its state, until they finish. None of their effects are visible,
// and none of them is left blocked.
func (m *machine) kill(p *process) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p == nil || m.running != p {
		return false
	}
	served := m.serving == p
	m.running, m.serving = nil, nil
	p.snaps.killed.Store(true)
	p.mount.leave()
	p.cancel()
	if served {
		p.listener.die()
		_ = p.web.Close()
	}
	if p.transport != nil {
		_ = p.transport.Close()
	}
	m.sim.running.Go(func() {
		<-p.started
		time.Sleep(5 * time.Second) // let it step down and answer pending requests
		if served {
			p.etcd.Drain(p.ctx) // p.ctx is already canceled
			p.handler.Close()
			p.service.Close()
		}
		if p.node != nil {
			_ = errors.Join(p.node.Close(), p.store.Close()) // errors of a killed process do not matter
			p.checkShadow()
		}
	})
	return true
}

// leave kills the machine's process and prevents restarts until the machine is admitted
// again. It returns false if the machine had already left.
func (m *machine) leave() bool {
	m.mu.Lock()
	p, outside := m.running, m.outside
	m.outside = true
	m.mu.Unlock()
	m.kill(p)
	return !outside
}

func (m *machine) enter() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.outside, m.joins = false, true
}

// losePower drops unsynced writes from the disk. No process may be running on the machine.
func (m *machine) losePower() (lost int) {
	m.sim.mu.Lock()
	defer m.sim.mu.Unlock()
	d := m.disk.Load()
	lost = d.losePower(m.sim.rand)
	if m.sim.config.DisksForgetVotes {
		d.mu.Lock()
		defer d.mu.Unlock()
		clear(d.values)
	}
	return lost
}

// stop shuts the process down gracefully, as the keyval program does.
func (m *machine) stop() {
	m.changing.Lock()
	defer m.changing.Unlock()
	m.mu.Lock()
	p := m.serving
	m.running, m.serving = nil, nil
	m.mu.Unlock()
	if p == nil {
		return
	}
	p.cancel()
	p.handler.EndStreams()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	_ = p.web.Shutdown(ctx) // slower requests are cut off
	p.etcd.Drain(ctx)
	p.handler.Close()
	p.service.Close()
	if err := errors.Join(p.node.Close(), p.store.Close()); err != nil {
		m.sim.trace("%s did not stop cleanly: %v", m.id, err)
	}
	p.checkShadow()
	p.listener.die()
	_ = p.web.Close()
}

// checkShadow reports a failure if the candidate differed from an undamaged log store,
// since both received the same writes.
func (p *process) checkShadow() {
	if r := p.shadow.Report(); r.Differences > 0 && !p.disk.wasDamaged() {
		p.machine.sim.reportDown(p.machine, fmt.Errorf("a correct shadow log store was reported to differ: %s", strings.Join(r.Examples, "; ")))
	}
}

// logger returns a logger that writes a node's log to the trace.
func (c *cluster) logger(id string) *slog.Logger {
	return slog.New(slog.NewTextHandler(traceWriter{c, id}, &slog.HandlerOptions{
		Level: slog.LevelInfo,
		ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		},
	}))
}

type traceWriter struct {
	sim *cluster
	id  string
}

// Write implements io.Writer.
func (w traceWriter) Write(line []byte) (int, error) {
	w.sim.trace("%s says %s", w.id, bytes.TrimSpace(line))
	return len(line), nil
}
