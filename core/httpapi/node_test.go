package httpapi

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/node"
)

func TestWrappedNodeKeepsAccessControl(t *testing.T) {
	for _, tt := range []struct {
		name        string
		wrap        func(Node) Node
		credentials bool
	}{
		{"with credentials", func(n Node) Node { return struct{ Node }{n} }, true},
		{"without credentials", func(n Node) Node { return struct{ Node }{n} }, false},
		{"twice", func(n Node) Node { return struct{ Node }{struct{ Node }{n}} }, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := node.Config{ID: "n1", RaftAddr: "n1", ClusterID: "c1", Bootstrap: true, Store: raft.NewInmemStore(), Snapshots: new(node.MemorySnapshots)}
				start := func() (*node.Node, *Handler) {
					_, c.Transport = raft.NewInmemTransport("n1")
					n, err := node.Open(c)
					if err != nil {
						t.Fatal(err)
					}
					var o testOptions
					if tt.credentials {
						o.Credentials = credentials.NewChecker(credentials.Config{Rules: n.Access})
					}
					return n, newHandler(tt.wrap(n), o)
				}
				n, h := start()
				time.Sleep(time.Minute) // until it leads
				if w := call(h, "PUT", "/key/a", "1"); w.Code != http.StatusOK {
					t.Errorf("an open cluster answers %d %s", w.Code, w.Body)
				}
				for _, c := range []*commandpb.Command{command.AddUser(&commandpb.User{Name: "root", Roles: []string{access.Root}}), command.Enforce(true)} {
					if r, err := n.Propose(t.Context(), c); err != nil || r.Err != nil {
						t.Error(err, r.Err)
					}
				}
				for _, method := range []string{"GET", "PUT", "DELETE"} {
					if w := call(h, method, "/key/a", ""); w.Code != http.StatusUnauthorized {
						t.Errorf("%s without credentials: got %d %s, want 401", method, w.Code, w.Body)
					}
				}
				h.stop()
				_ = n.Close()

				// Until it has caught up, a node has rules that admit everyone.
				c.Bootstrap, c.Store, c.Snapshots = false, raft.NewInmemStore(), new(node.MemorySnapshots)
				n, h = start()
				if w := call(h, "GET", "/settings", ""); w.Code != http.StatusServiceUnavailable || n.CaughtUp() {
					t.Errorf("before it has caught up: got %d %s, want 503", w.Code, w.Body)
				}
				h.stop()
				_ = n.Close()
			})
		})
	}
}
