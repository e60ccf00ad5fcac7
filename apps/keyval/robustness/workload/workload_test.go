package workload

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdapi"
	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

// A healthy node yields a valid history that exercises every rule.
func TestHealthyNode(t *testing.T) {
	_, trans := raft.NewInmemTransport("n0")
	n, err := node.Open(node.Config{
		ID: "n0", RaftAddr: "n0", ClusterID: "test", Bootstrap: true,
		Store: raft.NewInmemStore(), Snapshots: new(node.MemorySnapshots), Transport: trans,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close() //nolint:errcheck // all is over
	var o httpapi.Options
	s := service.New(o.ServiceConfig(n))
	h := httpapi.New(n, s, o)
	etcd := etcdapi.New(etcdapi.Config{Node: n, Service: s, HTTP: h})
	web := httptest.NewServer(etcd.Handler(h))
	defer web.Close()
	defer s.Close()
	defer h.Close()
	defer etcd.Drain(t.Context())

	w, err := Start(Options{
		Endpoints: []string{web.URL}, Pause: 2 * time.Millisecond, Epoch: 200 * time.Millisecond,
		GRPC: func(string) []grpc.DialOption {
			return []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	for !seenAll(w) && t.Context().Err() == nil {
		time.Sleep(20 * time.Millisecond)
	}
	w.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := w.Settle(ctx); err != nil {
		t.Error(err)
	}
	if v := w.History.Check(time.Minute); len(v.Violations)+len(v.Undecided) > 0 {
		t.Errorf("a healthy node:\n%s", v.String())
	}
}

// seenAll reports whether each kind of call occurred, both with and without success.
func seenAll(w *Workload) bool {
	kinds := make(map[string]bool)
	note := func(kind string, is bool) { kinds[kind] = kinds[kind] || is }
	w.History.EachOp(func(o check.Op) {
		note("read", len(o.Reads) == 1)
		note("listing", o.Prefix != "" && len(o.Reads) > 1)
		note("write", len(o.Writes) == 1)
		note("transaction", len(o.Writes) > 1)
		note("condition that failed", o.Failed && o.Prefix == "")
		note("range deletion", o.Prefix != "" && len(o.Writes) > 0 && !o.Failed)
		note("leased key", len(o.Writes) == 1 && o.Writes[0].Leased)
		note("read by etcd's API", len(o.Reads) > 0 && strings.HasPrefix(o.Client, "etcd"))
		note("write by etcd's API", len(o.Writes) > 0 && strings.HasPrefix(o.Client, "etcd"))
		note("plain write", o.Outcome == check.Done && strings.HasPrefix(o.Client, plain))
		note("guarded write", len(o.Writes) == 1 && o.Writes[0].Key == fencedKey && !o.Failed)
	})
	for _, seen := range kinds {
		if !seen {
			return false
		}
	}
	return len(kinds) > 0
}
