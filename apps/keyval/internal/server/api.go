package server

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/observe/space"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/ports"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
	"github.com/forkbikash/keyval/core/watch"
)

// requestGrace is how long a graceful shutdown waits for requests to finish.
const requestGrace = 10 * time.Second

// ping implements node.Config.Ping. Until the API is published, the node has nothing to forward.
func (s *server) ping(ctx context.Context, member node.Peer) error {
	if s.api.Load() != nil {
		return s.service.Link().Ping(ctx, member)
	}
	return nil
}

// serveAPI opens the gate. On shutdown, the node first transfers leadership and forwards writes to
// the new leader. Only then does it stop accepting requests and drain those in flight.
func (s *server) serveAPI(ctx context.Context) error {
	s.space = space.NewMonitor(func() space.State { return s.node.State() })
	s.disk.measure(s.id.Dir)
	o := httpapi.Options{
		Forward: s.cfg.Forward, Consistency: s.cfg.Consistency, Version: s.cfg.Version, Logger: s.log,
		Checks: s.checks, Shadow: s.shadowStatus, Usage: s.usage, MemoryOf: s.memoryOf,
		Observe: s.counts.Request, Diagnose: s.diagnose, Overview: s.newOverview().build,
		Timeline: s.newTimelineCollector().collect, OnLostWrite: s.timeline.LostWrite,
	}
	s.security.ConfigureAPI(&o)
	if err := s.addon.ConfigureAPI(ctx, s.parts(), &o); err != nil {
		return err
	}
	c := o.ServiceConfig(s.node)
	c.Credentials = credentials.NewChecker(credentials.Config{Rules: s.node.Access, EtcdTokenTTL: s.cfg.EtcdTokenTTL})
	c.Watches = watch.Limits{Watches: cmp.Or(s.cfg.MaxWatches, defaultMaxWatches), Bytes: s.limits.watchMemory()}
	c.Dial, c.Memory = s.security.MemberDial(), s.limits.memory
	c.Audit, c.OnBackup = s.audit.trail, s.timeline.Backup
	s.service = service.New(c)
	s.service.Link().Preconnect(s.node.Cluster)
	h := httpapi.New(s.node, s.service, o)
	s.api.Store(h)
	served := s.addon.Handler(s.service, h)
	s.web.RegisterOnShutdown(h.EndStreams)
	s.gate.wait("this node has not caught up with a leader since it started") // a secured node may still refuse clients
	s.gate.serve(s.security.Protect(served, ports.API{
		Starting: s.gate.refuse, Credentials: c.Credentials, ReadBarrier: s.service.ReadBarrier, Reconnect: s.service.Link().Reconnect,
	}))
	s.onClose(func() error {
		defer s.service.Close()
		defer h.Close()
		if s.cfg.Cable.IsCut() { // as in a crash: no other node can take over, and requests would wait for one
			err := s.web.Close()
			s.node.Halt(errors.New("the node has stopped"))
			return err
		}
		ctx, cancel := context.WithTimeout(context.Background(), requestGrace)
		defer cancel()
		s.handOver()
		var ending sync.WaitGroup
		ending.Go(func() { s.addon.Drain(ctx) })
		if err := s.web.Shutdown(ctx); err != nil {
			s.log.Warn("requests were cut off", "error", err)
		}
		ending.Wait()
		return nil
	})
	return nil
}

// handOver transfers leadership, if this node leads and another can take over.
func (s *server) handOver() {
	before, known := s.node.Leader()
	if !known || before.ID != s.id.NodeID {
		return
	}
	s.node.HandOver()
	if now, known := s.node.Leader(); known && now.ID != s.id.NodeID {
		s.log.Info("transferred leadership before stopping", "leader", now.ID)
	}
}

func (s *server) activity() httpapi.Activity {
	if h := s.api.Load(); h != nil {
		return h.Activity()
	}
	return httpapi.Activity{}
}

// unready returns why the API's GET /readyz fails, or "" if the node is ready. Like that, it gives no
// details to a client that would have to log in.
func (s *server) unready(ctx context.Context) string {
	if s.api.Load() == nil {
		return StartingText
	}
	why := s.failedChecks()
	// After a restart, only the log may say that a login is required. Reading it copies the state.
	if why != "" && (s.node.Access().Enforced() || s.node.LoadAccess(ctx) != nil || s.node.Access().Enforced()) {
		return "the node is not ready"
	}
	return why
}

// failedChecks returns the reasons of the readiness checks that fail. The API must be published.
func (s *server) failedChecks() string {
	var why []string
	for _, c := range append(s.node.Ready(), s.checks()...) {
		if !c.OK {
			why = append(why, c.Reason)
		}
	}
	return strings.Join(why, "; ")
}
