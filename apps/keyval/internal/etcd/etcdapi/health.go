package etcdapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/core/node"
)

// serveProbe serves a path that programs use to detect etcd and check its health. No login is
// required.
func (s *Server) serveProbe(w http.ResponseWriter, r *http.Request, probe func(context.Context, url.Values) (ok bool, answer any)) {
	if !onlyGets(w, r) {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), s.Timeout)
	defer cancel()
	ok, answer := probe(ctx, r.URL.Query())
	w.Header()["Content-Type"] = typeJSON
	w.Header().Set("Cache-Control", "no-store")
	if !ok {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	text, _ := json.Marshal(answer) // strings always marshal
	_, _ = w.Write(text)            // the client may have left
}

// onlyGets refuses methods other than GET, as etcd does for its probes.
func onlyGets(w http.ResponseWriter, r *http.Request) bool {
	if r.Method == http.MethodGet {
		return true
	}
	w.Header().Set("Allow", http.MethodGet)
	http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
	return false
}

func probeVersion(context.Context, url.Values) (ok bool, answer any) {
	return true, struct {
		Server  string `json:"etcdserver"`
		Cluster string `json:"etcdcluster"`
		Storage string `json:"storage"`
	}{Version, storageVersion, storageVersion}
}

// healthAnswer has its fields in etcd's order.
type healthAnswer struct {
	Health string `json:"health"`
	Reason string `json:"reason"`
}

// probeHealth reports whether the cluster is usable through this node or, with
// serializable=true, whether the node can serve reads.
func (s *Server) probeHealth(ctx context.Context, query url.Values) (ok bool, answer any) {
	if why := s.AlarmReason(query["exclude"]); why != "" {
		return false, healthAnswer{"false", why}
	}
	if query.Get("serializable") == "true" {
		return true, healthAnswer{"true", ""}
	}
	if _, known := s.node.Leader(); !known {
		return false, healthAnswer{"false", "RAFT NO LEADER"}
	}
	if err := s.checkLinearizableRead(ctx); err != nil {
		return false, healthAnswer{"false", "RANGE ERROR:" + status.Convert(asStatus(err)).Message()}
	}
	return true, healthAnswer{"true", ""}
}

// AlarmReason returns the reason that /health gives while an alarm is raised, or "". It ignores the
// excluded alarms, such as NOSPACE.
func (s *Server) AlarmReason(excluded []string) string {
	for _, a := range s.alarms(s.node.Status()) {
		if name := a.Alarm.String(); !slices.Contains(excluded, name) {
			return "ALARM " + name
		}
	}
	return ""
}

// healthCheck is one of the checks at /livez/NAME and /readyz/NAME.
type healthCheck struct {
	name string
	run  func(s *Server, ctx context.Context) error
}

// healthChecks are etcd's checks, by the path that runs them all.
var healthChecks = map[string][]healthCheck{
	"/livez": {{"serializable_read", (*Server).checkSerializableRead}},
	"/readyz": {
		{"data_corruption", (*Server).checkCorruption},
		{"serializable_read", (*Server).checkSerializableRead},
		{"linearizable_read", (*Server).checkLinearizableRead},
		{"non_learner", (*Server).checkVoter},
	},
}

func (*Server) checkSerializableRead(context.Context) error { return nil } // the state is in memory

// checkLinearizableRead also fails while the disk hangs, as it does in etcd, although a read may not
// need the disk.
func (s *Server) checkLinearizableRead(ctx context.Context) error {
	if s.CheckDisk != nil && s.CheckDisk() != nil {
		return rpctypes.ErrGRPCTimeout
	}
	return s.barrier(ctx, false)
}

func (s *Server) checkCorruption(context.Context) error {
	if slices.ContainsFunc(s.alarms(s.node.Status()), func(a *pb.AlarmMember) bool { return a.Alarm == pb.AlarmType_CORRUPT }) {
		return errors.New("alarm activated: CORRUPT")
	}
	return nil
}

func (s *Server) checkVoter(context.Context) error {
	for _, m := range s.node.Cluster().Members {
		if m.ID == s.node.ID() && m.Role == node.RoleNonvoter {
			return errors.New("local member is a learner")
		}
	}
	return nil
}

// isHealthCheck reports whether a request is for etcd's health checks. A plain GET /readyz
// goes to keyval's own handler, whose status means the same.
func isHealthCheck(r *http.Request) bool {
	path := r.URL.Path
	return path == "/livez" || strings.HasPrefix(path, "/livez/") || strings.HasPrefix(path, "/readyz/") ||
		path == "/readyz" && (r.URL.Query().Has("verbose") || r.URL.Query().Has("exclude"))
}

// serveHealthCheck runs one check or all, and answers as etcd does. No login is required.
func (s *Server) serveHealthCheck(w http.ResponseWriter, r *http.Request) {
	if !onlyGets(w, r) {
		return
	}
	root, name, single := strings.Cut(r.URL.Path[1:], "/")
	checks := slices.DeleteFunc(slices.Clone(healthChecks["/"+root]), func(c healthCheck) bool {
		return single && c.name != name || !single && slices.Contains(r.URL.Query()["exclude"], c.name)
	})
	if single && len(checks) == 0 {
		http.NotFound(w, r)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), s.Timeout)
	defer cancel()
	var report strings.Builder
	failed := false
	for _, c := range checks {
		if err := c.run(s, ctx); err != nil {
			failed = true
			fmt.Fprintf(&report, "[-]%s failed: %v\n", c.name, err)
		} else {
			fmt.Fprintf(&report, "[+]%s ok\n", c.name)
		}
	}
	w.Header().Set("Cache-Control", "no-store")
	if failed {
		http.Error(w, report.String(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if r.URL.Query().Has("verbose") {
		_, _ = fmt.Fprint(w, report.String()) // the client may have left
	}
	_, _ = fmt.Fprint(w, "ok\n")
}
