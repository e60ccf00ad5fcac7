//go:build long

package clients

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	written = "written/"
	// last is the final key written. Watchers stop when they see it.
	last = written + "last"
)

// A watcher counts the write events that it receives for each key, from the first revision on.
type watcher func(w *workload) map[string]int64

// watchers are the Go client, which fails over to another node by itself, and etcdctl.
var watchers = map[string]watcher{"clientv3": watch, "etcdctl": watchByEtcdctl}

func watch(w *workload) map[string]int64 {
	told, newest := map[string]int64{}, int64(0)
	ctx, cancel := context.WithTimeout(w.t.Context(), patience)
	defer cancel()
	for r := range w.newClient(w.t).Watch(ctx, written, clientv3.WithPrefix(), clientv3.WithRev(1)) {
		if err := r.Err(); err != nil {
			w.t.Errorf("the watch has ended: %v", err)
		}
		for _, e := range r.Events {
			if e.Kv.ModRevision <= newest {
				w.t.Errorf("the watch tells of revision %d after %d", e.Kv.ModRevision, newest)
			}
			newest = e.Kv.ModRevision
			if told[string(e.Kv.Key)]++; string(e.Kv.Key) == last {
				return told
			}
		}
	}
	return told
}

// watchByEtcdctl restarts etcdctl when it exits, as it does when a node has no leader for three
// seconds.
func watchByEtcdctl(w *workload) map[string]int64 {
	told, next := map[string]int64{}, int64(1)
	ctx, cancel := context.WithTimeout(w.t.Context(), patience)
	defer cancel()
	for told[last] == 0 && ctx.Err() == nil {
		next = w.watchOnce(ctx, told, next)
	}
	return told
}

// watchOnce counts what etcdctl prints from a revision on, and returns the next revision.
func (w *workload) watchOnce(ctx context.Context, told map[string]int64, next int64) int64 {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cmd := w.etcdctl(ctx, "watch", "--prefix", written, "--rev="+strconv.FormatInt(next, 10), "-w=json")
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		w.t.Error(err)
		cancel()
		return next
	}
	defer cmd.Wait() //nolint:errcheck // it was killed, or is started again
	defer cancel()
	for answers := json.NewDecoder(out); told[last] == 0; {
		var r struct {
			Events []struct {
				Kv struct {
					Key         []byte
					ModRevision int64 `json:"mod_revision"`
				}
			}
		}
		if answers.Decode(&r) != nil {
			return next
		}
		for _, e := range r.Events {
			told[string(e.Kv.Key)]++
			next = e.Kv.ModRevision + 1
		}
	}
	return next
}

// etcdctl returns a command with all nodes as endpoints.
func (c *cluster) etcdctl(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(programs, "etcdctl"), args...)
	cmd.Env = append(os.Environ(), "ETCDCTL_ENDPOINTS="+strings.Join(c.nodes.Endpoints(), ","))
	return cmd
}
