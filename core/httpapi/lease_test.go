package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
)

func (f *fakeNode) Leases() (all []node.Lease) {
	for _, l := range f.state.Leases() {
		all = append(all, node.Lease{Lease: l, Remaining: l.TTL - time.Second/2, Known: true})
	}
	return all
}

func (f *fakeNode) Lease(id uint64) (node.Lease, []string, error) {
	l, keys, err := f.state.Lease(id)
	return node.Lease{Lease: l}, keys, err
}

func TestLeases(t *testing.T) {
	run(t, newHandler(newStateNode(), testOptions{}), []step{
		{"GET", "/leases", "", "", 200, `{"leases":[]}`, ""},
		{"POST", "/leases", "", `{"ttl":30}`, 200, `{"id":"1","ttl":30}`, ""},
		{"PUT", "/key/a?lease=1", "", "v", 200, `{"revision":1}`, `"1"`},
		{"PUT", "/key/b?lease=2", "", "v", 404, api.CodeLeaseNotFound, ""},
		{"GET", "/leases", "", "", 200, `{"leases":[{"id":"1","ttl":30,"remaining":29}]}`, ""},
		{"GET", "/leases/1", "", "", 200, `{"id":"1","ttl":30,"keys":[{"key":"a","create_revision":1,"mod_revision":1,"version":1,"lease":"1"}]}`, ""},
		{"POST", "/leases/1/keepalive", "", "", 200, `{"id":"1","ttl":30}`, ""},
		{"DELETE", "/leases/1", "", "", 200, `{"revision":2,"deleted":1}`, ""},
		{"GET", "/key/a", "", "", 404, api.CodeKeyNotFound, ""},
		{"DELETE", "/leases/1", "", "", 404, api.CodeLeaseNotFound, ""},
		{"POST", "/leases/1/keepalive", "", "", 404, api.CodeLeaseNotFound, ""},
		{"GET", "/leases/1", "", "", 404, api.CodeLeaseNotFound, ""},

		{"POST", "/leases", "", "", 400, api.CodeMalformedJSON, ""},
		{"POST", "/leases", "", `{}`, 400, api.CodeInvalidTTL, ""},
		{"POST", "/leases", "", `{"ttl":0}`, 400, api.CodeInvalidTTL, ""},
		{"POST", "/leases", "", `{"ttl":-1}`, 400, api.CodeInvalidTTL, ""},
		{"POST", "/leases", "", `{"ttl":"30s"}`, 400, api.CodeInvalidTTL, ""},
		{"POST", "/leases", "", `{"ttl":1e99}`, 400, api.CodeInvalidTTL, ""},
		{"POST", "/leases", "", `{"ttl":30,"id":"a"}`, 400, api.CodeInvalidTTL, ""},
		{"POST", "/leases", "", `{"ttl":946080001}`, 400, api.CodeInvalidTTL, ""},
		{"DELETE", "/leases/a", "", "", 400, api.CodeInvalidLease, ""},
		{"POST", "/leases/0/keepalive", "", "", 400, api.CodeInvalidLease, ""},
		{"GET", "/leases/-1", "", "", 400, api.CodeInvalidLease, ""},
		{"GET", "/leases/", "", "", 404, api.CodeNotFound, ""},
	})
}

func TestLeaseListingsWaitForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHandler(newStateNode(), testOptions{})
		defer h.stop()
		for i := range 200 {
			call(h, "POST", "/leases", `{"ttl":30}`)
			call(h, "PUT", fmt.Sprintf("/key/%d?lease=1", i), "")
		}
		for _, target := range []string{"/leases", "/leases/1"} {
			ctx, release := context.WithCancel(t.Context())
			if !h.memory.Reserve(ctx, math.MaxInt) {
				t.Fatal("the memory is still reserved")
			}
			w := call(h, "GET", target, "")
			wantProblem(t, w.Code, w.Header(), w.Body.String(), 503, api.CodeBusy)
			release()
			if w := call(h, "GET", target, ""); w.Code != 200 || !json.Valid(w.Body.Bytes()) {
				t.Errorf("%s: got %d %s", target, w.Code, w.Body)
			}
		}
	})
}

// A follower holds the leader's response in its own memory.
func TestRelayedListingWaitsForMemory(t *testing.T) {
	t.Parallel()
	leader := serve(t, newStateNode(), testOptions{})
	for range 200 {
		callServer(t, "POST", leader.URL+"/leases", `{"ttl":30}`)
	}
	h := newHandler(newFake("n2").follow(at("n1", leader)), testOptions{})
	defer h.stop()
	if w := call(h, "GET", "/leases?consistency=leader", ""); w.Code != 200 {
		t.Fatalf("got %d %s", w.Code, w.Body)
	}
	if !h.memory.Reserve(t.Context(), math.MaxInt) {
		t.Fatal("the memory is still reserved")
	}
	w := call(h, "GET", "/leases?consistency=leader", "")
	wantProblem(t, w.Code, w.Header(), w.Body.String(), 503, api.CodeBusy)
}
