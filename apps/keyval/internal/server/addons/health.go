package addons

import (
	"io"
	"net/http"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/reply"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
)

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
