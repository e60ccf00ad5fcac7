package addons

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/metered"
	"github.com/forkbikash/keyval/core/tick"
)

// Importing net/http/pprof would add these paths to the default mux of every program that has this package.

// maxProfileDuration limits the duration of a profile or a trace.
const maxProfileDuration = time.Minute

// profiles serves /debug/pprof, which never reveals stored data. Profiling puts load on the node,
// so it is limited to loopback addresses unless -pprof is set.
func profiles(c server.Config) http.Handler {
	remote := func(addr string) bool { return !address.IsLoopback(addr) }
	if !c.Profiles && slices.ContainsFunc(c.MetricsAddrs(), remote) {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "profiles are served only if -metrics-addr is a loopback address, or with -pprof", http.StatusForbidden)
		})
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /debug/pprof/{$}", listProfiles)
	mux.HandleFunc("GET /debug/pprof/{name}", serveProfile)
	mux.HandleFunc("GET /debug/pprof/cmdline", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		_, _ = io.WriteString(w, strings.Join(os.Args, "\x00")) // the client may be gone
	})
	mux.Handle("GET /debug/pprof/profile", timedProfile(30*time.Second, pprof.StartCPUProfile, pprof.StopCPUProfile))
	mux.Handle("GET /debug/pprof/trace", timedProfile(time.Second, trace.Start, trace.Stop))
	return boundProfiles(mux)
}

func listProfiles(w http.ResponseWriter, _ *http.Request) {
	names := []string{"cmdline", "profile", "trace"}
	for _, p := range pprof.Profiles() {
		names = append(names, p.Name())
	}
	slices.Sort(names)
	_, _ = fmt.Fprintln(w, strings.Join(names, "\n")) // the client may be gone
}

// serveProfile serves a profile that the runtime keeps, such as heap.
func serveProfile(w http.ResponseWriter, r *http.Request) {
	p, q := pprof.Lookup(r.PathValue("name")), r.URL.Query()
	switch {
	case p == nil:
		http.NotFound(w, r)
		return
	case q.Has("seconds"):
		http.Error(w, "only profile and trace take seconds: fetch this profile twice, and compare them with go tool pprof -base", http.StatusBadRequest)
		return
	case q.Get("gc") == "1":
		runtime.GC()
	}
	debug, _ := strconv.Atoi(q.Get("debug")) // 0 is the binary format
	_ = p.WriteTo(w, debug)                  // the client may be gone
}

// timedProfile serves what is recorded between start and stop.
func timedProfile(byDefault time.Duration, start func(io.Writer) error, stop func()) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		seconds, _ := strconv.ParseFloat(r.URL.Query().Get("seconds"), 64) // boundProfiles has checked it
		d := cmp.Or(time.Duration(seconds*float64(time.Second)), byDefault)
		err := http.NewResponseController(w).SetWriteDeadline(time.Now().Add(d + metered.WriteTimeout))
		if err == nil || errors.Is(err, http.ErrNotSupported) {
			err = start(w)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		tick.Sleep(r.Context(), d)
		stop()
	}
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
		for _, text := range r.URL.Query()["seconds"] {
			if seconds, err := strconv.ParseFloat(text, 64); err != nil || !(seconds > 0 && seconds <= maxProfileDuration.Seconds()) {
				http.Error(w, fmt.Sprintf("seconds=%.20q must be a number above 0 and at most %v", text, maxProfileDuration.Seconds()), http.StatusBadRequest)
				return
			}
		}
		if r.URL.Path == "/debug/pprof/profile" || r.URL.Path == "/debug/pprof/trace" {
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
