package httpapi

import (
	"net/http"
	"reflect"
	"testing"

	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// A changed signature in package node would otherwise disable a feature silently.
func TestNodeHasAllOptionalMethods(t *testing.T) {
	n := (*node.Node)(nil)
	features := reflect.ValueOf(optionalOf(n))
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
