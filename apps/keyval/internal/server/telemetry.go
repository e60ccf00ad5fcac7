package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/pprof"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/reply"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdapi"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/metrics"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/tracing"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/ports"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
)

// etcdCall records a call to the etcd API in the metrics.
func (s *server) etcdCall(method string, status int, took time.Duration) {
	if etcdapi.IsLongLived(method) {
		s.metrics.LongLivedRequest(method, status)
		return
	}
	s.metrics.Request(method, status, took)
}

func (s *server) etcdMeter() etcdapi.Meter {
	if s.etcdMetrics == nil {
		return nil
	}
	return s.etcdMetrics
}

func (s *server) noteCommit(c node.Commit) {
	s.metrics.Commit(c)
	s.etcdMetrics.Commit(c)
}

func (s *server) noteLostWrite(code string, refused bool) {
	s.timeline.LostWrite(code, refused)
	s.etcdMetrics.LostWrite(code)
}

// metricsHandler returns the metrics handler. The node must be open.
func (s *server) metricsHandler() http.Handler {
	source := metrics.Source{
		Node: s.node, Usage: s.usage, Checks: s.checks, Version: s.cfg.Version,
		Settings: s.settingsInEffect, Age: s.stateAge, Activity: s.activity, Certificates: s.security.Certificates,
		Prefixes: s.prefixes, PublicPrefixes: s.cfg.MetricsPrefixes, DroppedLogLines: s.logs.Dropped, Archives: s.archives,
	}
	if s.etcdMetrics != nil {
		source.Others = s.etcdMetrics.Collectors(s.node, etcdapi.MemberID)
	}
	return s.metrics.Handler(source)
}

func (s *server) settingsInEffect() *commandpb.Settings {
	settings := s.node.Settings()
	settings.ReservePercent = new(s.node.Reserve().Percent) // the default depends on the keys
	return settings
}

func (s *server) prefixes() (fsm.UsageReport, []api.PrefixWarning) {
	status := s.node.Status()
	return s.space.Report(), s.space.Outlook(status.StateBytes, status.QuotaBytes).Warnings
}

// stateAge returns an upper bound on the staleness of this node's state, if one is known.
func (s *server) stateAge() (age time.Duration, known bool) {
	age, err := s.node.ReadBarrier(context.Background(), node.ReadOptions{}) // does not block
	return age, err == nil && age != node.UnknownAge
}

func (s *server) archives() []api.ArchiveStatus {
	if h := s.api.Load(); h != nil {
		return h.Archives()
	}
	return nil
}

func (s *server) activity() httpapi.Activity {
	if h := s.api.Load(); h != nil {
		return h.Activity()
	}
	return httpapi.Activity{}
}

// metricsAddrs returns the listen addresses for metrics.
func (c Config) metricsAddrs() []string {
	if c.MetricsAddr == "" {
		return nil
	}
	return append([]string{c.MetricsAddr}, c.AlsoMetrics...)
}

// serveMetrics serves h on the metrics addresses, if there are any.
func (s *server) serveMetrics(ctx context.Context, h http.Handler) error {
	if s.cfg.MetricsAddr == "" {
		return nil
	}
	l, err := ports.Listen(ctx, s.cfg.metricsAddrs()...)
	if failed := (*ports.ListenError)(nil); errors.As(err, &failed) {
		return fmt.Errorf("-metrics-addr=%s: %w: choose another address", failed.Addr, address.PlainError(err))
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
			s.log.Error("the metrics server stopped", "error", err)
		}
	})
	s.log.Info("serving metrics", "url", "http://"+l.Addr().String()+"/metrics")
	s.onClose(func() error {
		defer serving.Wait()
		return web.Close()
	})
	return nil
}

// addHealth adds etcd's health endpoints, which probes expect next to the metrics.
func (s *server) addHealth(mux *http.ServeMux) {
	mux.HandleFunc("GET /health", func(w http.ResponseWriter, r *http.Request) {
		var why string
		if etcd := s.etcd.Load(); etcd != nil {
			why = etcd.AlarmReason(r.URL.Query()["exclude"])
		}
		if why == "" && r.URL.Query().Get("serializable") != "true" { // a serializable probe checks only this node
			why = s.unready(r.Context())
		}
		status, health := http.StatusOK, "true"
		if why != "" {
			status, health = http.StatusServiceUnavailable, "false"
		}
		reply.JSON(w, status, map[string]string{"health": health, "reason": why})
	})
	etcdChecks := func(w http.ResponseWriter, r *http.Request) {
		if etcd := s.etcd.Load(); etcd != nil {
			etcd.Handler(http.NotFoundHandler()).ServeHTTP(w, r)
			return
		}
		http.Error(w, startingText, http.StatusServiceUnavailable)
	}
	mux.HandleFunc("GET "+reply.LivePath, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery != "" && s.etcd.Load() != nil {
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
		why := s.unready(r.Context())
		if why == "" && s.cfg.hasEtcdFlags() && !s.votes() {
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

const startingText = "the node is starting"

// unready returns why the API's GET /readyz fails, or "" if the node is ready. Like that, it gives no
// details to a client that would have to log in.
func (s *server) unready(ctx context.Context) string {
	if s.api.Load() == nil {
		return startingText
	}
	var why []string
	for _, c := range append(s.node.Ready(), s.checks()...) {
		if !c.OK {
			why = append(why, c.Reason)
		}
	}
	// After a restart, only the log may say that a login is required. Reading it copies the state.
	if len(why) > 0 && (s.node.Access().Enforced() || s.node.LoadAccess(ctx) != nil || s.node.Access().Enforced()) {
		return "the node is not ready"
	}
	return strings.Join(why, "; ")
}

// maxProfileDuration limits the duration of a profile or a trace.
const maxProfileDuration = time.Minute

// profiles serves /debug/pprof, which never reveals stored data. Profiling puts load on the node,
// so it is limited to loopback addresses unless -pprof is set.
func (c Config) profiles() http.Handler {
	remote := func(addr string) bool { return !address.IsLoopback(addr) }
	if !c.Profiles && slices.ContainsFunc(c.metricsAddrs(), remote) {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "profiles are served only if -metrics-addr is a loopback address, or with -pprof", http.StatusForbidden)
		})
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	return boundProfiles(mux)
}

// boundProfiles is middleware that rejects profiles that are too long, concurrent timed profiles,
// and cross-site requests from browsers.
func boundProfiles(h http.Handler) http.Handler {
	inFlight := make(chan struct{}, 1)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if site := r.Header.Get("Sec-Fetch-Site"); site == "cross-site" || site == "same-site" {
			http.Error(w, "cross-site request refused", http.StatusForbidden)
			return
		}
		given := r.URL.Query()["seconds"]
		for _, text := range given {
			if seconds, err := strconv.ParseFloat(text, 64); err != nil || !(seconds > 0 && seconds <= maxProfileDuration.Seconds()) {
				http.Error(w, fmt.Sprintf("seconds=%.20q must be a number above 0 and at most %v", text, maxProfileDuration.Seconds()), http.StatusBadRequest)
				return
			}
		}
		if given != nil || r.URL.Path == "/debug/pprof/profile" || r.URL.Path == "/debug/pprof/trace" {
			select {
			case inFlight <- struct{}{}:
				defer func() { <-inFlight }()
			default:
				http.Error(w, "another profile is in progress: try again when it has finished", http.StatusServiceUnavailable)
				return
			}
		}
		h.ServeHTTP(w, r)
	})
}

// traceSettings returns the tracing flags, each of which enables tracing. OpenTelemetry's
// environment variables alone do not, since they may be meant for other programs.
func (f *Flags) traceSettings() []*cmdline.Setting {
	c := &f.cfg.Trace
	return []*cmdline.Setting{
		{
			Name: "trace-endpoint", Arg: "URL",
			Usage: "send request traces with OTLP over HTTP to the OpenTelemetry collector at this URL, such as http://localhost:4318",
			Parse: func(s string) (err error) {
				c.On = true
				c.Endpoint, err = tracing.ParseEndpoint(s)
				return err
			},
		},
		{
			Name: "trace-ratio", Arg: "RATIO",
			Usage: "fraction of requests to trace, from 0 to 1, in addition to those that are already part of a trace; " +
				"without -trace-endpoint, OpenTelemetry's environment variables select the collector",
			Shown: "1",
			Parse: func(s string) error {
				ratio, err := tracing.ParseRatio(s)
				c.On, c.Ratio = true, &ratio
				return err
			},
		},
	}
}

// openTraces starts tracing if it is enabled. If that fails, the node runs without it.
func (s *server) openTraces() {
	if !s.cfg.Trace.On {
		return
	}
	t, endpoint, err := tracing.New(s.cfg.Trace, tracing.Source{
		ID: s.id.nodeID, Version: s.cfg.Version, LogStore: s.id.logStore, Transport: s.cfg.Transport.Name,
	}, s.log)
	if err != nil {
		s.log.Error("cannot start tracing", "error", err)
		return
	}
	s.log.Info("sending traces", "url", endpoint)
	s.traces = t
	s.onClose(t.Close)
}
