package addons

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/reply"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/ports"
)

const writeTimeout = 30 * time.Second

// serveMetrics serves h on the metrics addresses, if there are any.
func (a *addon) serveMetrics(ctx context.Context, h http.Handler) error {
	if a.cfg.MetricsAddr == "" {
		return nil
	}
	l, err := ports.Listen(ctx, a.cfg.MetricsAddrs()...)
	if failed := (*ports.ListenError)(nil); errors.As(err, &failed) {
		return fmt.Errorf("-metrics-addr=%s: %w: choose another address", failed.Addr, address.PlainError(err))
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", h)
	mux.Handle("/debug/pprof/", profiles(a.cfg))
	a.addHealth(mux)
	web := &http.Server{
		Handler: a.cfg.CheckHost(mux), ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 10 * time.Second,
		WriteTimeout: writeTimeout, IdleTimeout: 3 * time.Minute, MaxHeaderBytes: 16 << 10,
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

// addHealth adds etcd's health endpoints, which probes expect next to the metrics.
func (a *addon) addHealth(mux *http.ServeMux) {
	mux.HandleFunc("GET /health", func(w http.ResponseWriter, r *http.Request) {
		var why string
		if etcd := a.etcd.Load(); etcd != nil {
			why = etcd.AlarmReason(r.URL.Query()["exclude"])
		}
		if why == "" && r.URL.Query().Get("serializable") != "true" { // a serializable probe checks only this node
			why = a.Unready(r.Context())
		}
		status, health := http.StatusOK, "true"
		if why != "" {
			status, health = http.StatusServiceUnavailable, "false"
		}
		reply.JSON(w, status, map[string]string{"health": health, "reason": why})
	})
	etcdChecks := func(w http.ResponseWriter, r *http.Request) {
		if etcd := a.etcd.Load(); etcd != nil {
			etcd.Handler(http.NotFoundHandler()).ServeHTTP(w, r)
			return
		}
		http.Error(w, server.StartingText, http.StatusServiceUnavailable)
	}
	mux.HandleFunc("GET "+reply.LivePath, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery != "" && a.etcd.Load() != nil {
			etcdChecks(w, r)
			return
		}
		reply.Live(w)
	})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		if q := r.URL.Query(); q.Has("verbose") || q.Has("exclude") {
			etcdChecks(w, r)
			return
		}
		why := a.Unready(r.Context())
		if why == "" && a.cfg.HasEtcdFlags() && !a.Votes() {
			why = "this member is a learner"
		}
		if why != "" {
			http.Error(w, why, http.StatusServiceUnavailable)
			return
		}
		_, _ = io.WriteString(w, "ok\n")
	})
	mux.HandleFunc("GET /livez/", etcdChecks)
	mux.HandleFunc("GET /readyz/", etcdChecks)
}
