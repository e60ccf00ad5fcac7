package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

func backupOf(t *testing.T, s *fsm.State) string {
	t.Helper()
	var b strings.Builder
	snapshot := s.Snapshot()
	defer snapshot.Release()
	if _, err := snapshot.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// restoringNode continues with the restored state.
type restoringNode struct{ stateNode }

func (n restoringNode) Propose(ctx context.Context, c *commandpb.Command) (fsm.Result, error) {
	r, err := n.stateNode.Propose(ctx, c)
	n.mu.Lock()
	defer n.mu.Unlock()
	if next := n.state.Successor(); next != nil {
		n.state = next
	}
	return r, err
}

// Access is also called by the handler's timer.
func (n restoringNode) Access() *access.Rules {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state.Access()
}

func TestBackupAndRestore(t *testing.T) {
	n := restoringNode{newStateNode()}
	h := newHandler(n, testOptions{})
	defer h.stop()
	ask := func(method, target, body string, want int) string {
		t.Helper()
		w := send(h, method, target, "", body)
		if w.Code != want {
			t.Fatalf("%s %s: %d %s, want %d", method, target, w.Code, w.Body, want)
		}
		return w.Body.String()
	}
	ask("PUT", "/key/a", "1", 200)
	w := send(h, "GET", "/backup", "", "")
	if got := w.Header().Get("Content-Disposition"); w.Code != 200 || got != `attachment; filename="keyval-1.backup"` || w.Header().Get("Keyval-Consistency") != "linearizable" {
		t.Errorf("a backup has the headers %v", w.Header())
	}
	backup := w.Body.String()
	ask("PUT", "/key/a", "2", 200)
	ask("PUT", "/key/b", "2", 200)
	half := len(backup) / 2
	for range 2 { // the answer may be lost
		ask("PUT", "/restore/7?offset=0", backup[:half], 200)
	}
	ask("PUT", fmt.Sprintf("/restore/8?offset=%d", half), backup[half:], 409)
	ask("POST", "/restore/7", fmt.Sprintf(`{"size":%d}`, len(backup)), 409)
	ask("PUT", fmt.Sprintf("/restore/7?offset=%d", half), backup[half:], 200)
	for range 2 {
		if got := ask("POST", "/restore/7", fmt.Sprintf(`{"size":%d}`, len(backup)), 200); got != "{\"revision\":4}\n" {
			t.Errorf("the restoration is answered %s", got)
		}
	}
	if got := ask("GET", "/keys", "", 200); !strings.Contains(got, `"value":"1"`) || strings.Contains(got, `"b"`) {
		t.Errorf("there is %s", got)
	}
	for _, c := range []struct{ method, target, body, code string }{
		{"GET", "/backup?consistency=leader", "", api.CodeUnsupportedConsistency},
		{"PUT", "/restore/0?offset=0", "x", api.CodeInvalidParameter},
		{"PUT", "/restore/1", "x", api.CodeInvalidParameter},
		{"PUT", "/restore/1?offset=0", "", api.CodeUnreadableBody},
		{"POST", "/restore/1", `{"sise":1}`, api.CodeUnknownField},
	} {
		if got := ask(c.method, c.target, c.body, 400); !strings.Contains(got, c.code) {
			t.Errorf("%s %s: %s, want %s", c.method, c.target, got, c.code)
		}
	}
	ask("PUT", "/restore/9?offset=0", "no backup", 200)
	ask("POST", "/restore/9", `{"size":9}`, 422)
}

// A client must not mistake a partial backup for a complete one.
func TestInterruptedBackup(t *testing.T) {
	h := newHandler(newStateNode(), testOptions{})
	defer h.stop()
	defer func() {
		if recover() != http.ErrAbortHandler { //nolint:errorlint // net/http compares it so
			t.Error("the connection goes on")
		}
	}()
	h.ServeHTTP(&cutWriter{ResponseWriter: httptest.NewRecorder()}, httptest.NewRequest(http.MethodGet, "/backup", nil))
}

type cutWriter struct {
	http.ResponseWriter
	written int
}

func (w *cutWriter) Write(b []byte) (int, error) {
	if w.written += len(b); w.written > 20 {
		return 0, http.ErrHandlerTimeout
	}
	return len(b), nil
}

// behind answers read barriers like a node at revision 0, whose leader is reachable after a few
// tries and has nothing newer.
func behind(failures int) func(context.Context, node.ReadOptions) (time.Duration, error) {
	return func(ctx context.Context, o node.ReadOptions) (time.Duration, error) {
		if o.MinRevision > 0 {
			<-ctx.Done()
			return 0, node.ErrRevisionNotReached
		}
		if failures--; failures >= 0 {
			return 0, node.ErrNoLeader
		}
		return 0, nil
	}
}

// A read does not wait for a revision that the cluster does not have.
func TestReadOfRevisionTheClusterLacks(t *testing.T) {
	for _, c := range []struct {
		name, target, header string
		status               int
		code                 string
	}{
		{"a read", "/key/a?min_revision=7", "", http.StatusServiceUnavailable, api.CodeRevisionNotReached},
		{"a linearizable read", "/key/a?min_revision=7&consistency=linearizable", "", http.StatusServiceUnavailable, api.CodeRevisionNotReached},
		{"a read of the leader", "/keys?min_revision=7&consistency=leader", "", http.StatusServiceUnavailable, api.CodeRevisionNotReached},
		{"a watch", "/watch?prefix=&since=7", "", http.StatusGone, api.CodeCompacted},
		{"a poll", "/watch?prefix=&since=7&wait=1m", "", http.StatusGone, api.CodeCompacted},
		{"a watch that goes on", "/watch?prefix=", headerLastEventID + ": 7.1", http.StatusGone, api.CodeCompacted},
	} {
		for _, failures := range []int{0, 3} {
			if failures > 0 && strings.Contains(c.target, "linearizable") {
				continue // it fails for lack of a leader
			}
			synctest.Test(t, func(t *testing.T) {
				n := newFake("n1")
				n.barrier = behind(failures)
				h := newHandler(n, testOptions{})
				defer h.stop()
				w := send(h, http.MethodGet, c.target, c.header, "")
				p := wantProblem(t, w.Code, w.Header(), w.Body.String(), c.status, c.code)
				if p.NewestRevision == nil || *p.NewestRevision != 0 || w.Header().Get("Retry-After") != "" {
					t.Errorf("%s: got %s, headers %v", c.name, w.Body, w.Header())
				}
			})
		}
	}
}

// A node that is only behind serves the read once it has the revision.
func TestReadWaitsForLaggingNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := withKeys(map[string]string{"a": "1"})
		n.barrier = func(ctx context.Context, _ node.ReadOptions) (time.Duration, error) {
			select {
			case <-time.After(5 * time.Second): // then it has all that was committed
				return 0, nil
			case <-ctx.Done():
				return 0, ctx.Err()
			}
		}
		h := newHandler(n, testOptions{})
		defer h.stop()
		if w := call(h, http.MethodGet, "/key/a?min_revision=7", ""); w.Code != http.StatusOK {
			t.Errorf("got %d %s", w.Code, w.Body)
		}
	})
}

// A request for another cluster changes nothing, and every response names the node's own cluster.
func TestRequestForAnotherCluster(t *testing.T) {
	n := newStateNode()
	h := newHandler(n, testOptions{})
	defer h.stop()
	for _, c := range []struct{ method, target, body string }{
		{http.MethodPut, "/key/a", "1"},
		{http.MethodPost, "/key", `{"a":"1"}`},
		{http.MethodDelete, "/keys?prefix=a", ""},
		{http.MethodPost, "/txn", `{"success":[{"op":"delete","key":"a"}]}`},
		{http.MethodPost, "/leases/1/keepalive", ""},
		{http.MethodPost, "/stream", ""},
		{http.MethodGet, "/key/a", ""},
		{http.MethodGet, "/watch?prefix=a", ""},
	} {
		w := send(h, c.method, c.target, api.HeaderCluster+": c0", c.body)
		p := wantProblem(t, w.Code, w.Header(), w.Body.String(), http.StatusMisdirectedRequest, api.CodeOtherCluster)
		if w.Header().Get(api.HeaderCluster) != "c1" || p.Outcome != "" {
			t.Errorf("%s %s: got %s of cluster %s", c.method, c.target, w.Body, w.Header().Get(api.HeaderCluster))
		}
	}
	if n.proposed() > 0 {
		t.Errorf("%d of them were proposed", n.proposed())
	}
	if w := send(h, http.MethodPut, "/key/a", api.HeaderCluster+": c1", "1"); w.Code != http.StatusOK || w.Header().Get(api.HeaderCluster) != "c1" {
		t.Errorf("a write for its own cluster: got %d %s", w.Code, w.Body)
	}
}
