package httpapi

import (
	"net/http"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// A changed signature in package node would otherwise disable a feature silently.
func TestNodeHasAllOptionalMethods(t *testing.T) {
	n := (*node.Node)(nil)
	features := reflect.ValueOf(optionalOf(n, nil, nil))
	for i := range features.NumField() {
		if f := features.Field(i); f.IsNil() || f.Elem().Type() != reflect.TypeOf(n) {
			t.Errorf("the feature %s is not served by *node.Node", features.Type().Field(i).Name)
		}
	}
}

// snapshotNode has Snapshot and no other optional method.
type snapshotNode struct {
	Node
	state *fsm.State
}

func (n snapshotNode) Snapshot() *fsm.Snapshot { return n.state.Snapshot() }

func TestNodeWithSomeOptionalMethods(t *testing.T) {
	n := newStateNode()
	h := New(snapshotNode{n, n.state}, Options{})
	defer h.Close()
	for _, c := range []struct {
		method, target, body string
		want                 int
	}{
		{"PUT", "/key/a", "1", http.StatusOK},
		{"POST", "/txn", `{"success":[{"op":"get","key":"a"}]}`, http.StatusOK},
		{"GET", "/keys?limit=1", "", http.StatusOK},
		{"GET", "/backup", "", http.StatusOK},
		{"GET", "/cluster", "", http.StatusOK},
		{"GET", "/encryption", "", http.StatusOK},
		{"GET", "/keys?keys_only&newest_before=9", "", http.StatusBadRequest},
		{"POST", "/leader", "{", http.StatusNotFound},
		{"PATCH", "/cluster/n1", "{", http.StatusNotFound},
	} {
		if w := call(h, c.method, c.target, c.body); w.Code != c.want {
			t.Errorf("%s %s: got %d %.200s, want %d", c.method, c.target, w.Code, w.Body, c.want)
		}
	}
}

// olderNode resolves times as nodes did before SpanAt.
type olderNode struct{ Node }

func (olderNode) RevisionAt(time.Time) (uint64, error) { return 7, nil }

func TestNodeWithoutSpanAt(t *testing.T) {
	times := optionalOf(olderNode{}, nil, nil).times
	if times == nil {
		t.Fatal("it cannot resolve times")
	}
	if got, err := times.SpanAt(time.Now()); got != (fsm.Span{First: 7, Last: 7}) || err != nil {
		t.Errorf("got %+v, %v, want revision 7", got, err)
	}
}

// ownStatus is a wrapper whose status does not lead to the node.
type ownStatus struct{ Node }

func (n ownStatus) Status() node.Status {
	s := n.Node.Status()
	return node.Status{ClusterID: s.ClusterID, CaughtUp: s.CaughtUp}
}

func TestWrappedNodeKeepsAccessControl(t *testing.T) {
	for _, tt := range []struct {
		name        string
		wrap        func(Node) Node
		credentials bool
	}{
		{"with credentials", func(n Node) Node { return struct{ Node }{n} }, true},
		{"without credentials", func(n Node) Node { return struct{ Node }{n} }, false},
		{"twice", func(n Node) Node { return struct{ Node }{struct{ Node }{n}} }, false},
		{"with its own status", func(n Node) Node { return ownStatus{n} }, true},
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
					var o Options
					if tt.credentials {
						o.Credentials = credentials.NewChecker(credentials.Config{Rules: n.Access})
					}
					return n, New(tt.wrap(n), o)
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
				h.Close()
				_ = n.Close()

				// Until it has caught up, a node has rules that admit everyone.
				c.Bootstrap, c.Store, c.Snapshots = false, raft.NewInmemStore(), new(node.MemorySnapshots)
				n, h = start()
				if w := call(h, "GET", "/settings", ""); w.Code != http.StatusServiceUnavailable || h.optional.freshness.CaughtUp() {
					t.Errorf("before it has caught up: got %d %s, want 503", w.Code, w.Body)
				}
				h.Close()
				_ = n.Close()
			})
		})
	}
}
