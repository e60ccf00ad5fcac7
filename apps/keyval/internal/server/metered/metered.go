// Package metered is the [server.Addon] that gives a node its metrics, and nothing else. The program's addon
// builds on it, and an embedded node gets it from package keyvalmetrics.
package metered

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/forkbikash/keyval/apps/keyval/internal/observe/metrics"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
	"github.com/forkbikash/keyval/storage/stall"
)

// WriteTimeout limits a response on the metrics addresses.
const WriteTimeout = 30 * time.Second

// An Addon records and serves the metrics of one start of a node.
type Addon struct {
	server.NoAddon
	server.Parts // set by ConfigureAPI

	Metrics *metrics.Metrics
	// Another addon can add to these before ConfigureAPI.
	Others []prometheus.Collector // are served with the node's metrics
	Port   *http.ServeMux         // serves the metrics addresses

	cfg     server.Config
	log     *slog.Logger
	onClose func(func() error)
	api     atomic.Pointer[httpapi.Handler] // nil until Handler
}

// New takes the arguments of [server.Config.Addon].
func New(c server.Config, log *slog.Logger, onClose func(func() error)) *Addon {
	return &Addon{Metrics: metrics.New(), Port: http.NewServeMux(), cfg: c, log: log, onClose: onClose}
}

// LogCalls implements [server.Addon].
func (a *Addon) LogCalls(store string) func(stall.Call, time.Duration, error) {
	return a.Metrics.LogCalls(store)
}

// ConfigureNode implements [server.Addon].
func (a *Addon) ConfigureNode(c *node.Config) {
	count := c.OnCommit
	c.OnCommit = func(commit node.Commit) {
		count(commit)
		a.Metrics.Commit(commit)
	}
}

// ConfigureAPI implements [server.Addon].
func (a *Addon) ConfigureAPI(ctx context.Context, p server.Parts, o *httpapi.Options) error {
	a.Parts = p
	count := o.Observe
	o.Observe = func(route string, status int, took time.Duration) {
		count(route, status, took)
		a.Metrics.Request(route, status, took)
	}
	o.Metrics = a.Metrics.Handler(a.source(o))
	a.Port.Handle("GET /metrics", o.Metrics)
	return a.servePort(ctx)
}

// Handler implements [server.Addon].
func (a *Addon) Handler(_ *service.Service, h *httpapi.Handler) http.Handler {
	a.api.Store(h)
	return h
}

// servePort serves the metrics addresses, if there are any.
func (a *Addon) servePort(ctx context.Context) error {
	if a.cfg.MetricsAddr == "" {
		return nil
	}
	l, err := a.cfg.ListenForMetrics(ctx)
	if err != nil {
		return err
	}
	web := &http.Server{
		Handler: a.cfg.CheckHost(a.Port), ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 10 * time.Second,
		WriteTimeout: WriteTimeout, IdleTimeout: 3 * time.Minute, MaxHeaderBytes: 16 << 10,
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := web.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			a.log.Error("the metrics server stopped", "error", err)
		}
	})
	a.log.Info("serving metrics", "url", "http://"+l.Addr().String()+"/metrics")
	a.onClose(func() error {
		defer serving.Wait()
		return web.Close()
	})
	return nil
}
