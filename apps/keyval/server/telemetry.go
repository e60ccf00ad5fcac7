package server

import (
	"bytes"
	"context"
	"encoding/json"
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

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/etcdapi"
	"github.com/forkbikash/keyval/apps/keyval/metrics"
	"github.com/forkbikash/keyval/apps/keyval/tracing"
	"github.com/forkbikash/keyval/client/api"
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

// livePath is where probes that were made for an etcd ask whether the process lives.
const livePath = "/livez"

func answerLive(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = io.WriteString(w, "ok\n") // the client may have left
}

// addHealth serves what probes ask that were written for an etcd, beside its metrics.
func (s *server) addHealth(mux *http.ServeMux) {
	mux.HandleFunc("GET /health", func(w http.ResponseWriter, r *http.Request) {
		why := ""
		if r.URL.Query().Get("serializable") != "true" { // else they ask of this node alone
			why = s.unready()
		}
		status, health := http.StatusOK, "true"
		if why != "" {
			status, health = http.StatusServiceUnavailable, "false"
		}
		answer(w, status, "application/json", map[string]string{"health": health, "reason": why})
	})
	mux.HandleFunc("GET "+livePath, func(w http.ResponseWriter, _ *http.Request) { answerLive(w) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if why := s.unready(); why != "" {
			http.Error(w, why, http.StatusServiceUnavailable)
			return
		}
		_, _ = io.WriteString(w, "ok\n")
	})
}

// unready is why GET /readyz of the API says that the node is not ready; empty if it is.
func (s *server) unready() string {
	h := s.api.Load()
	if h == nil {
		return "the node is starting"
	}
	r, err := http.NewRequest(http.MethodGet, "/readyz", nil) //nolint:noctx // it is served here, and at once
	if err != nil {
		return err.Error()
	}
	asked := recorded{statusOnly: statusOnly{header: http.Header{}, status: http.StatusOK}}
	h.ServeHTTP(&asked, r)
	if asked.status == http.StatusOK {
		return ""
	}
	var said api.Readiness
	_ = json.Unmarshal(asked.body.Bytes(), &said) // it may have no reasons
	var why []string
	for _, c := range said.Checks {
		if !c.OK {
			why = append(why, c.Reason)
		}
	}
	if len(why) == 0 {
		return "the node is not ready"
	}
	return strings.Join(why, "; ")
}

// recorded is an answer that is kept.
type recorded struct {
	statusOnly
	body bytes.Buffer
}

func (r *recorded) Write(b []byte) (int, error) { return r.body.Write(b) }

// longestProfile is how long a profile or a trace may take.
const longestProfile = time.Minute

// profiles serves /debug/pprof, which tells what the program does, and never what is stored.
// Whoever asks also has the node work for it, so only this machine may, unless told otherwise.
func (c Config) profiles() http.Handler {
	remote := func(addr string) bool { return !address.IsLoopback(addr) }
	if !c.Profiles && slices.ContainsFunc(c.metricsAddrs(), remote) {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "profiles are served where -metrics-addr is a loopback address, or with -pprof", http.StatusForbidden)
		})
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	return boundProfiles(mux)
}

// boundProfiles refuses what would take too long, any second one at a time that takes time, and
// what a web page of another site has a browser ask for.
func boundProfiles(h http.Handler) http.Handler {
	underWay := make(chan struct{}, 1)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if site := r.Header.Get("Sec-Fetch-Site"); site == "cross-site" || site == "same-site" {
			http.Error(w, "a browser asks this for a web page of another site", http.StatusForbidden)
			return
		}
		given := r.URL.Query()["seconds"]
		for _, text := range given {
			if seconds, err := strconv.ParseFloat(text, 64); err != nil || !(seconds > 0 && seconds <= longestProfile.Seconds()) {
				http.Error(w, fmt.Sprintf("seconds=%.20q is no number above 0 and up to %v", text, longestProfile.Seconds()), http.StatusBadRequest)
				return
			}
		}
		if given != nil || r.URL.Path == "/debug/pprof/profile" || r.URL.Path == "/debug/pprof/trace" {
			select {
			case underWay <- struct{}{}:
				defer func() { <-underWay }()
			default:
				http.Error(w, "another profile is being made: try again once it is there", http.StatusServiceUnavailable)
				return
			}
		}
		h.ServeHTTP(w, r)
	})
}

// traceSettings are flags of which each has the node send traces. A variable of OpenTelemetry
// alone does not: it may be there for other programs.
func (f *Flags) traceSettings() []*cmdline.Setting {
	c := &f.cfg.Trace
	return []*cmdline.Setting{
		{
			Name: "trace-endpoint", Arg: "URL",
			Usage: "send traces of requests to the OpenTelemetry collector at this URL, with OTLP over HTTP, such as http://localhost:4318",
			Parse: func(s string) (err error) {
				c.On = true
				c.Endpoint, err = tracing.ParseEndpoint(s)
				return err
			},
		},
		{
			Name: "trace-ratio", Arg: "PART",
			Usage: "which part of the requests to trace, from 0 to 1, beside those that belong to a trace already; " +
				"without -trace-endpoint, traces go where the variables of OpenTelemetry say",
			Shown: "1",
			Parse: func(s string) error {
				ratio, err := tracing.ParseRatio(s)
				c.On, c.Ratio = true, &ratio
				return err
			},
		},
	}
}

// openTraces has the node send traces if it was told to. It runs without them if it cannot.
func (s *server) openTraces() {
	if !s.cfg.Trace.On {
		return
	}
	t, endpoint, err := tracing.New(s.cfg.Trace, tracing.Source{
		ID: s.id.nodeID, Version: s.cfg.Version, LogStore: s.id.logStore, Transport: s.cfg.Transport.Name,
	}, s.log)
	if err != nil {
		s.log.Error("no traces are sent", "error", err)
		return
	}
	s.log.Info("traces are sent", "url", endpoint)
	s.traces = t
	s.onClose(t.Close)
}
