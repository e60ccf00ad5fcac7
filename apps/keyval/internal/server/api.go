package server

import (
	"cmp"
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdapi"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/ports"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
)

// requestGrace is how long a graceful shutdown waits for requests to finish.
const requestGrace = 10 * time.Second

// ping implements node.Config.Ping. Until the API is published, the node has nothing to forward.
func (s *server) ping(ctx context.Context, member node.Peer) error {
	if h := s.api.Load(); h != nil {
		return h.Ping(ctx, member)
	}
	return nil
}

// publish opens the gate. On shutdown, the node first transfers leadership and forwards writes to
// the new leader. Only then does it stop accepting requests and drain those in flight.
func (s *server) publish(web *http.Server, metricsHandler http.Handler) {
	s.disk.measure(s.id.dir)
	o := httpapi.Options{
		Forward: s.cfg.Forward, Consistency: s.cfg.Consistency, Version: s.cfg.Version, Logger: s.log,
		Checks: s.checks, Shadow: s.shadowStatus, Usage: s.usage, Memory: s.limits.memory, MemoryOf: s.memoryOf,
		Metrics: metricsHandler, Observe: s.metrics.Request, Diagnose: s.diagnose, Overview: s.newOverview().build,
		Timeline: s.newTimelineCollector().collect, OnLostWrite: s.noteLostWrite, OnBackup: s.timeline.Backup,
		Audit: s.audit.trail, MaxWatches: cmp.Or(s.cfg.MaxWatches, defaultMaxWatches), WatchMemory: s.limits.watchMemory(),
	}
	if s.traces != nil {
		o.Trace = s.traces.Requests()
	}
	o.Credentials = credentials.NewChecker(credentials.Config{Rules: s.node.Access, EtcdTokenTTL: s.cfg.EtcdTokenTTL})
	s.security.ConfigureAPI(&o)
	h := httpapi.New(s.node, o)
	h.Preconnect()
	s.api.Store(h)
	etcd := etcdapi.New(etcdapi.Config{
		Node: s.node, HTTP: h, Progress: s.cfg.WatchProgress, CheckDisk: s.checkLogStore, Keepalive: s.cfg.Keepalive,
		Observe: s.etcdCall, Meter: s.etcdMeter(), OnLostWrite: s.noteLostWrite, HoldWrites: s.lacksCopies, Logger: s.log,
		CertificateLogins: s.cfg.HTTPS.Clients != "" && !s.cfg.HTTPS.IgnoreNames,
	})
	s.etcd.Store(etcd)
	served := etcd.Handler(h)
	web.RegisterOnShutdown(h.EndStreams)
	s.gate.wait("this node has not caught up with a leader since it started") // a secured node may still refuse clients
	s.gate.serve(s.security.Protect(served, ports.API{
		Starting: s.gate.refuse, Credentials: o.Credentials, ReadBarrier: h.Service().ReadBarrier, Reconnect: h.Reconnect, GRPC: etcd,
	}))
	s.onClose(func() error {
		defer h.Close()
		ctx, cancel := context.WithTimeout(context.Background(), requestGrace)
		defer cancel()
		s.handOver()
		var ending sync.WaitGroup
		ending.Go(func() { etcd.Drain(ctx) })
		if err := web.Shutdown(ctx); err != nil {
			s.log.Warn("requests were cut off", "error", err)
		}
		ending.Wait()
		return nil
	})
}

// handOver transfers leadership, if this node leads and another can take over.
func (s *server) handOver() {
	before, known := s.node.Leader()
	if !known || before.ID != s.id.nodeID {
		return
	}
	s.node.HandOver()
	if now, known := s.node.Leader(); known && now.ID != s.id.nodeID {
		s.log.Info("transferred leadership before stopping", "leader", now.ID)
	}
}
