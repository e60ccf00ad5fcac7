package httpapi

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// A request with two faults gets the error of the earlier step.
func TestOrderOfSteps(t *testing.T) {
	elsewhere := &node.Peer{ID: "n2", HTTPAddr: "n2:11000"}
	for _, c := range []struct {
		name                 string
		mode                 Forward
		leader               *node.Peer
		method, target, body string
		want                 string
	}{
		{"method before query", Reject, elsewhere, "PATCH", "/key/a?x", "", api.CodeMethodNotAllowed},
		{"query before arguments", Reject, elsewhere, "PUT", "/key/a?x&lease=x", "", api.CodeUnsupportedParameter},
		{"arguments before referral", Reject, elsewhere, "PUT", "/key/a?lease=x", "", api.CodeInvalidLease},
		{"restore id before referral", Reject, elsewhere, "POST", "/restore/x", "{", api.CodeInvalidParameter},
		{"referral before body", Reject, elsewhere, "POST", "/key", "{", api.CodeNotLeader},
		{"no leader before body", Reject, nil, "POST", "/key", "{", api.CodeNoLeader},
		{"body before proxying", Proxy, nil, "POST", "/key", "{", api.CodeMalformedJSON},
		{"users are always proxied", Reject, elsewhere, "POST", "/users", "{", api.CodeMalformedJSON},
		{"lease id before referral", Reject, elsewhere, "DELETE", "/leases/x", "", api.CodeInvalidLease},
		{"lease is referred", Reject, elsewhere, "DELETE", "/leases/1", "", api.CodeNotLeader},
		{"arguments before read level", Reject, elsewhere, "GET", "/key/a?rev=x&consistency=x", "", api.CodeInvalidParameter},
		{"read options before referral", Reject, elsewhere, "GET", "/key/a?consistency=leader&max_stale=x", "", api.CodeInvalidParameter},
		{"referral before read", Reject, elsewhere, "GET", "/key/a?consistency=leader", "", api.CodeNotLeader},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newHandler(newFake("n1").follow(c.leader), testOptions{Forward: c.mode})
			defer h.stop()
			if w := call(h, c.method, c.target, c.body); !strings.Contains(w.Body.String(), `"code":"`+c.want+`"`) {
				t.Errorf("got %d %s, want the code %s", w.Code, w.Body, c.want)
			}
		})
	}
}

// BenchmarkPipeline times only the handler, on a node that does no work.
func BenchmarkPipeline(b *testing.B) {
	h := newHandler(acceptingNode{benchNode{newFake("n1")}}, testOptions{})
	defer h.stop()
	for _, c := range []struct{ name, method, target, body string }{
		{"post", "POST", "/key", `{"user1":"value"}`},
		{"put", "PUT", "/key/user1", "value"},
		{"delete", "DELETE", "/key/user1", ""},
		{"linearizable", "GET", "/key/user1?consistency=linearizable", ""},
		{"leader", "GET", "/key/user1?consistency=leader", ""},
	} {
		b.Run(c.name, func(b *testing.B) {
			body := strings.NewReader(c.body)
			r, w := httptest.NewRequest(c.method, c.target, body), nullWriter{http.Header{}}
			r.Body = io.NopCloser(body)
			b.ReportAllocs()
			for b.Loop() {
				clear(w.header)
				body.Reset(c.body)
				if h.ServeHTTP(w, r); w.header[headerRevision] == nil {
					b.Fatal("the request failed")
				}
			}
		})
	}
}

type acceptingNode struct{ benchNode }

func (acceptingNode) Propose(context.Context, *commandpb.Command) (fsm.Result, error) {
	return fsm.Result{Revision: 1234567}, nil
}
