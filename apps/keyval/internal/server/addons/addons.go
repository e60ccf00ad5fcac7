// Package addons is the [server.Addon] of the keyval program: etcd's API and data, metrics, profiles and
// traces.
package addons

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/backend"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdapi"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcddata"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdmetrics"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdsource"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/tracing"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/metered"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/ports"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
	"github.com/forkbikash/keyval/storage/stall"
)

type addon struct {
	*metered.Addon

	cfg     server.Config
	log     *slog.Logger
	onClose func(func() error)

	etcdMetrics *etcdmetrics.Metrics // nil for none
	traces      *tracing.Tracer      // nil for none

	options httpapi.Options                // as the HTTP API has them
	etcd    atomic.Pointer[etcdapi.Server] // nil until Handler
}

// Serve is [server.Serve] with the addon.
func Serve(ctx context.Context, c server.Config, backends backend.Table, stdout, stderr io.Writer) error {
	c.Addon = New
	return server.Serve(ctx, c, backends, stdout, stderr)
}

// New implements [server.Config.Addon].
func New(c server.Config, log *slog.Logger, onClose func(func() error)) server.Addon {
	a := &addon{Addon: metered.New(c, log, onClose), cfg: c, log: log, onClose: onClose}
	if c.EtcdMetrics {
		a.etcdMetrics = etcdmetrics.New(c.ExtensiveMetrics)
	}
	return a
}

func (*addon) OpenEtcd(ctx context.Context, database string, logs []string) (*etcddata.Dir, error) {
	d, err := etcdsource.OpenDir(ctx, database, logs)
	if err != nil {
		return nil, err
	}
	return d.Data(), nil
}

func (a *addon) LogCalls(store string) func(stall.Call, time.Duration, error) {
	count := a.Addon.LogCalls(store)
	return func(c stall.Call, took time.Duration, err error) {
		if count(c, took, err); c == stall.Append {
			a.etcdMetrics.Synced(took)
		}
	}
}

func (a *addon) ConfigureServer(web *http.Server, security *ports.Security) {
	etcdapi.Keepalive(a.cfg.Keepalive).Configure(web.HTTP2)
	etcdapi.RouteHTTP2(web, etcdapi.HTTP2Routes{
		PerRequest: security.ChecksEachRequest, CertificateUser: security.ConnUser(),
		Server: func(c *tls.ConnectionState) *etcdapi.Server {
			if etcd := a.etcd.Load(); etcd != nil && security.AdmitsConn(c) {
				return etcd
			}
			return nil
		},
	})
}

func (a *addon) ConfigureNode(c *node.Config) {
	a.Addon.ConfigureNode(c)
	count := c.OnCommit
	c.OnCommit = func(commit node.Commit) {
		count(commit)
		a.etcdMetrics.Commit(commit)
	}
	c.OnRoundTrip = a.etcdMetrics.RoundTrip
	if a.cfg.Trace.On {
		a.openTraces(c)
	}
}

// openTraces starts tracing. If that fails, the node runs without it.
func (a *addon) openTraces(c *node.Config) {
	source := tracing.Source{ID: c.ID, Version: a.cfg.Version, LogStore: c.LogStoreName, Transport: a.cfg.Transport.Name}
	t, endpoint, err := tracing.New(a.cfg.Trace, source, a.log)
	if err != nil {
		a.log.Error("cannot start tracing", "error", err)
		return
	}
	a.log.Info("sending traces", "url", endpoint)
	a.traces, c.OnProposal, c.OnStored = t, t.Proposal, t.Stored
	a.onClose(t.Close)
}

func (a *addon) ConfigureAPI(ctx context.Context, p server.Parts, o *httpapi.Options) error {
	record := o.OnLostWrite
	o.OnLostWrite = func(code string, refused bool) {
		record(code, refused)
		a.etcdMetrics.LostWrite(code)
	}
	if a.traces != nil {
		o.Trace = a.traces.Requests()
	}
	if a.etcdMetrics != nil {
		a.Others = a.etcdMetrics.Collectors(p.Node, etcdapi.MemberID)
	}
	a.Port.Handle("/debug/pprof/", profiles(a.cfg))
	a.addHealth(a.Port)
	err := a.Addon.ConfigureAPI(ctx, p, o)
	a.options = *o
	return err
}

func (a *addon) Handler(s *service.Service, h *httpapi.Handler) http.Handler {
	c := etcdapi.Config{
		Node: a.Node, Service: s, HTTP: h, Progress: a.cfg.WatchProgress, CheckDisk: a.CheckLogStore, Keepalive: a.cfg.Keepalive,
		Observe: a.observeEtcdCall, OnLostWrite: a.options.OnLostWrite, HoldWrites: a.LacksCopies, Logger: a.log,
		CertificateLogins: a.cfg.HTTPS.Clients != "" && !a.cfg.HTTPS.IgnoreNames,
	}
	if a.etcdMetrics != nil {
		c.Meter = a.etcdMetrics
	}
	etcd := etcdapi.New(c)
	a.etcd.Store(etcd)
	return etcd.Handler(a.Addon.Handler(s, h))
}

func (a *addon) observeEtcdCall(method string, status int, took time.Duration) {
	if etcdapi.IsLongLived(method) {
		a.Metrics.LongLivedRequest(method, status)
		return
	}
	a.options.Observe(method, status, took)
}

func (a *addon) Drain(ctx context.Context) { a.etcd.Load().Drain(ctx) }
