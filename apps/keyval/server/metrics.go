package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/apps/keyval/etcdapi"
	"github.com/forkbikash/keyval/apps/keyval/metrics"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
)

// etcdCall counts a call of etcd's API.
func (s *server) etcdCall(method string, status int, took time.Duration) {
	if etcdapi.Lasts(method) {
		s.metrics.Lasting(method, status)
		return
	}
	s.metrics.Request(method, status, took)
}

// metricsHandler serves the metrics of a node that is open.
func (s *server) metricsHandler() http.Handler {
	return s.metrics.Handler(metrics.Source{
		Node: s.node, Usage: s.usage, Checks: s.checks, Version: s.cfg.Version,
		Settings: s.node.Settings, Age: s.stateAge, Activity: s.activity, Certificates: s.certificates,
	})
}

// stateAge is how old the state is at most that this node reads; false if that is not known.
func (s *server) stateAge() (age time.Duration, known bool) {
	age, err := s.node.ReadBarrier(context.Background(), node.ReadOptions{}) // which does not wait
	return age, err == nil && age != node.UnknownAge
}

func (s *server) activity() httpapi.Activity {
	if api := s.api.Load(); api != nil {
		return api.Activity()
	}
	return httpapi.Activity{}
}

// metricsAddrs are the addresses where metrics are served.
func (c Config) metricsAddrs() []string {
	if c.MetricsAddr == "" {
		return nil
	}
	return append([]string{c.MetricsAddr}, c.AlsoMetrics...)
}

// serveMetrics serves them on an address of their own, where there is one.
func (s *server) serveMetrics(ctx context.Context, h http.Handler) error {
	if s.cfg.MetricsAddr == "" {
		return nil
	}
	l, err := listenAt(ctx, s.cfg.metricsAddrs()...)
	if failed := (*listenError)(nil); errors.As(err, &failed) {
		return fmt.Errorf("-metrics-addr=%s: %w: choose another address", failed.addr, address.PlainError(err))
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", h)
	mux.Handle("/debug/pprof/", s.cfg.profiles())
	s.addHealth(mux)
	web := &http.Server{
		Handler: s.cfg.checkHost(mux), ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 10 * time.Second,
		WriteTimeout: 30 * time.Second, IdleTimeout: 3 * time.Minute, MaxHeaderBytes: 16 << 10,
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := web.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			s.log.Error("metrics are not served any more", "error", err)
		}
	})
	s.log.Info("metrics are served", "url", "http://"+l.Addr().String()+"/metrics")
	s.onClose(func() error {
		defer serving.Wait()
		return web.Close()
	})
	return nil
}
