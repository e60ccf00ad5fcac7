package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
)

func withKeys(keys map[string]string) *fakeNode {
	f := newFake("n1")
	f.revision = 9
	for k, v := range keys {
		f.keys[k] = node.Read{Value: fsm.ValueOf([]byte(v)), Found: true, ModRevision: 4}
	}
	return f
}

func TestGetKey(t *testing.T) {
	h := newHandler(withKeys(map[string]string{"user1": "batman", "empty": "", "odd": "\"\\\n\x01<é", "\xff": "\xfe", "bin": "\x80"}), testOptions{})
	for name, c := range map[string]struct {
		target, body string
		headers      map[string]string
	}{
		"plain":             {"/key/user1", `{"user1":"batman"}`, map[string]string{"Content-Type": "application/json", "ETag": `"04"`}},
		"stale said":        {"/key/user1?consistency=stale", `{"user1":"batman"}`, nil},
		"stale said twice":  {"/key/user1?consistency=stale&consistency=stale", `{"user1":"batman"}`, nil},
		"empty value":       {"/key/empty", `{"empty":""}`, nil},
		"escaped":           {"/key/odd", `{"odd":"\"\\\n\u0001<é"}`, map[string]string{api.HeaderEncoding: ""}},
		"value not UTF-8":   {"/key/bin", `{"bin":"gA=="}`, map[string]string{api.HeaderEncoding: "base64", api.HeaderKeyEncoding: ""}},
		"neither is UTF-8":  {"/key/%FF", `{"/w==":"/g=="}`, map[string]string{api.HeaderEncoding: "base64", api.HeaderKeyEncoding: "base64"}},
		"common to answers": {"/key/user1", `{"user1":"batman"}`, map[string]string{"Cache-Control": "no-store", "X-Content-Type-Options": "nosniff"}},
		"says how fresh":    {"/key/user1?consistency=stale", `{"user1":"batman"}`, map[string]string{api.HeaderRevision: "9", api.HeaderTerm: "7", api.HeaderNode: "n1", api.HeaderConsistency: "stale", api.HeaderStale: "0"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := call(h, "GET", c.target, "")
			if w.Code != 200 || w.Body.String() != strings.ReplaceAll(c.body, "\n", `\n`)+"\n" {
				t.Errorf("got %d %q, want 200 %q", w.Code, w.Body, c.body)
			}
			for k, v := range c.headers {
				if got := w.Header().Get(k); got != v {
					t.Errorf("%s: got %q, want %q", k, got, v)
				}
			}
		})
	}
}

func TestGetKeyBytes(t *testing.T) {
	value := strings.Repeat("\x80x", 5000)
	h := newHandler(withKeys(map[string]string{"k": value}), testOptions{})
	for accept, raw := range map[string]bool{
		"application/octet-stream":                         true,
		"text/html, application/octet-stream;q=0.9":        true,
		"Application/Octet-Stream":                         true,
		"application/json":                                 false,
		"*/*":                                              false,
		"application/octet-streams":                        false,
		"application/octet-stream;q=0":                     false,
		"application/octet-stream ; Q=0.000, */*":          false,
		"application/octet-stream;q=0.5, application/json": false,
		"application/octet-stream, application/json;q=0.5": true,
		"application/json, application/octet-stream":       true,
		"application/octet-stream;v=1;q=0.1":               true,
		"text/plain; a=\"application/octet-stream\"":       false,
	} {
		r := httptest.NewRequest(http.MethodGet, "/key/k", nil)
		r.Header.Set("Accept", accept)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if got := w.Body.String() == value && w.Header().Get("Content-Type") == "application/octet-stream"; got != raw || w.Code != 200 {
			t.Errorf("Accept %s: got %d, bare value %v, want %v", accept, w.Code, got, raw)
		}
	}
}

func TestGetKeyMissing(t *testing.T) {
	h := newHandler(withKeys(nil), testOptions{})
	w := call(h, "GET", "/key/nobody", "")
	wantProblem(t, w.Code, w.Header(), w.Body.String(), 404, api.CodeKeyNotFound)
	if got := w.Header().Get(api.HeaderRevision); got != "9" {
		t.Errorf("%s: got %q, want 9", api.HeaderRevision, got)
	}
	if got := w.Header().Get("ETag"); got != "" {
		t.Errorf("ETag: got %q, want none", got)
	}
}

// A node that does not know what is committed must not report a key as missing.
func TestGetKeyBeforeCatchingUp(t *testing.T) {
	n := newFake("n1")
	n.keys["a"] = node.Read{Value: fsm.ValueOf([]byte("v")), Found: true}
	n.barrier = func(context.Context, node.ReadOptions) (time.Duration, error) { return 0, node.ErrNotCaughtUp }
	h := newHandler(n, testOptions{})
	for _, key := range []string{"a", "missing"} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/key/"+key, nil))
		if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), api.CodeNotCaughtUp) || w.Header().Get("Retry-After") == "" {
			t.Errorf("%s: %d %s", key, w.Code, w.Body)
		}
	}
}

func TestGetKeyHead(t *testing.T) {
	s := serve(t, withKeys(map[string]string{"user1": "batman", "big": strings.Repeat("x", 1<<20)}), testOptions{})
	for path, status := range map[string]int{"/key/user1": 200, "/key/big": 200, "/key/none": 404, "/status": 200, "/cluster": 200, "/healthz": 200} {
		resp, body := callServer(t, "HEAD", s.URL+path, "")
		if resp.StatusCode != status || body != "" {
			t.Errorf("HEAD %s: got %d %q, want %d and no body", path, resp.StatusCode, body, status)
		}
	}
	resp, body := callServer(t, "GET", s.URL+"/key/big", "")
	if resp.ContentLength != 1<<20+11 || len(body) != 1<<20+11 {
		t.Errorf("large value: got Content-Length %d and %d bytes", resp.ContentLength, len(body))
	}
}

// encoding/json decodes every string to the original.
func TestAppendString(t *testing.T) {
	all := make([]rune, 0, 0x400)
	for r := range rune(0x400) {
		all = append(all, r)
	}
	for _, s := range []string{"", "plain", string(all), "\u2028\u2029\uffff😀", "ends with\\", "\""} {
		text, inBase64 := appendString(nil, s)
		var got string
		if err := json.Unmarshal(text, &got); err != nil || got != s || inBase64 {
			t.Errorf("%q: got %s, %v", s, text, err)
		}
	}
}

// The responses of one handler share header values. Middleware that appends to them must not affect
// other responses.
func TestSharedHeaderValues(t *testing.T) {
	h := newHandler(withKeys(map[string]string{"a": "b"}), testOptions{})
	w := call(h, "GET", "/key/a", "")
	w.Header().Add("Cache-Control", "private")
	w.Header().Add(api.HeaderRevision, "1")
	if got := w.Header().Get(api.HeaderTerm); got != "7" {
		t.Errorf("%s: got %q after another header grew", api.HeaderTerm, got)
	}
	if again := call(h, "GET", "/key/a", ""); len(again.Header()["Cache-Control"]) != 1 {
		t.Errorf("Cache-Control of a later answer: %q", again.Header()["Cache-Control"])
	}
}

// nullWriter is a ResponseWriter that costs nothing itself.
type nullWriter struct{ header http.Header }

func (w nullWriter) Header() http.Header         { return w.header }
func (w nullWriter) Write(b []byte) (int, error) { return len(b), nil }
func (w nullWriter) WriteHeader(int)             {}

func BenchmarkGetKey(b *testing.B) {
	h := newHandler(benchNode{newFake("n1")}, testOptions{})
	r := httptest.NewRequest(http.MethodGet, "/key/user1", nil)
	w := nullWriter{http.Header{}}
	b.ReportAllocs()
	for b.Loop() {
		clear(w.header)
		h.ServeHTTP(w, r)
	}
}

type benchNode struct{ *fakeNode }

func (benchNode) ReadBarrier(context.Context, node.ReadOptions) (time.Duration, error) {
	return 123 * time.Millisecond, nil
}

func (benchNode) Get([]byte) node.Read {
	return node.Read{Value: fsm.ValueOf(benchValue), Found: true, ModRevision: 123456, Revision: 1234567, Term: 7}
}

var benchValue = []byte(strings.Repeat("v", 128))

func TestRaw(t *testing.T) {
	const page = "<script>alert(1)</script>\xff"
	leader := newStateNode()
	h := newHandler(leader, testOptions{})
	defer h.stop()
	run(t, h, []step{
		{"PUT", "/key/a.html?raw", "Content-Type: text/html", page, 200, `{"revision":1}`, `"1"`},
		{"GET", "/key/a.html?raw", "", "", 200, page, `"1"`},
		{"GET", "/key/a.html?r%61w=true&rev=1", "Accept: application/json", "", 200, page, `"1"`},
		{"GET", "/key/a.html?raw=json", "Range: bytes=1-6", "", 206, "script", `"1"`},
		{"GET", "/key/a.html?raw", `If-None-Match: "1"`, "", 304, "", `"1"`},
		{"GET", "/key/a.html?raw=html", "", "", 400, api.CodeInvalidParameter, ""},
		{"PUT", "/key/a.html?raw=html", "", "x", 400, api.CodeInvalidParameter, ""},
		{"DELETE", "/key/a.html?raw=html", "", "", 400, api.CodeInvalidParameter, ""},
		{"POST", "/key/a.html?raw", "", "x", 405, api.CodeMethodNotAllowed, ""},
		{"GET", "/key/missing?raw", "", "", 404, api.CodeKeyNotFound, ""},
		{"GET", "/keys?raw", "", "", 400, api.CodeUnsupportedParameter, ""},
	})
	for query, want := range map[string]string{"raw": "application/octet-stream", "raw=json": "application/json"} {
		for _, headers := range []string{"Accept: text/html", acceptBytes, "Range: bytes=0-7"} {
			got := send(h, "GET", "/key/a.html?"+query, headers, "").Header()
			if got.Get("Content-Type") != want || got.Get("X-Content-Type-Options") != "nosniff" {
				t.Errorf("?%s with %s: got the headers %v, want %s and nosniff", query, headers, got, want)
			}
		}
	}
}

func TestRange(t *testing.T) {
	leader := newStateNode()
	h := newHandler(leader, testOptions{})
	defer h.stop()
	run(t, h, []step{
		{"PUT", "/key/a", "Content-Type: application/x-www-form-urlencoded", "0123456789", 200, `{"revision":1}`, `"1"`},
		{"PUT", "/key/empty", "", "", 200, `{"revision":2}`, `"2"`},

		{"GET", "/key/a", acceptBytes + "\nRange: bytes=2-4", "", 206, "234", `"1"`},
		{"GET", "/key/a", acceptBytes + "\nRange: bytes=8-99", "", 206, "89", `"1"`},
		{"GET", "/key/a", acceptBytes + "\nRange: bytes=-3", "", 206, "789", `"1"`},
		{"GET", "/key/a", acceptBytes + "\nRange: bytes=2-4\nIf-Range: \"1\"", "", 206, "234", `"1"`},
		{"GET", "/key/a", acceptBytes + "\nRange: bytes=2-4\nIf-Range: \"7\"", "", 200, "0123456789", `"1"`},
		{"GET", "/key/a", acceptBytes + "\nRange: bytes=2-4\nIf-None-Match: \"1\"", "", 304, "", `"1"`},
		{"GET", "/key/a", acceptBytes + "\nRange: bytes=2-4\nIf-Match: \"7\"", "", 206, "234", `"1"`},
		{"GET", "/key/a", acceptBytes + "\nRange: lines=2-4", "", 200, "0123456789", `"1"`},
		{"GET", "/key/a", acceptBytes + "\nRange: bytes=10-", "", 416, api.CodeRangeNotSatisfiable, ""},
		{"GET", "/key/a", acceptBytes + "\nRange: bytes=x", "", 416, api.CodeRangeNotSatisfiable, ""},
		{"GET", "/key/a", "Range: bytes=2-4", "", 200, `{"a":"0123456789"}`, `"01"`},
		{"HEAD", "/key/a", acceptBytes + "\nRange: bytes=2-4", "", 200, "0123456789", `"1"`}, // net/http leaves the body out
		{"GET", "/key/empty", acceptBytes + "\nRange: bytes=0-", "", 200, "", `"2"`},
	})
	w := send(h, "GET", "/key/a", acceptBytes+"\nRange: bytes=10-", "")
	if got := w.Header().Get("Content-Range"); got != "bytes */10" {
		t.Errorf("the length of the value: got %q", got)
	}

	// The same through a follower, and on a stream.
	s := serve(t, leader, testOptions{})
	follower := newHandler(newFake("n2").follow(at("n1", s)), testOptions{})
	defer follower.stop()
	w = send(follower, "GET", "/key/a?consistency=leader", acceptBytes+"\nRange: bytes=2-4", "")
	if w.Code != http.StatusPartialContent || w.Body.String() != "234" || w.Header().Get("Content-Range") != "bytes 2-4/10" {
		t.Errorf("through a follower: got %d %s, %v", w.Code, w.Body, w.Header())
	}
	part := mux.Operation{Method: "GET", Target: "/key/a", Fields: mux.Fields(nil).With("Accept", api.TypeBytes).With("Range", "bytes=2-4")}
	if r, err := openStream(t, s).Do(t.Context(), &part, time.Time{}); err != nil || r.Status != http.StatusPartialContent || string(r.Body) != "234" {
		t.Errorf("on a stream: got %d %s, %v", r.Status, r.Body, err)
	}
}

func TestReadOptions(t *testing.T) {
	for _, c := range []struct {
		query   string
		byThat  node.Consistency // the server's default
		want    node.ReadOptions
		problem string
	}{
		{"", 0, node.ReadOptions{Consistency: node.ReadLinearizable}, ""},
		{"raw", 0, node.ReadOptions{Consistency: node.ReadLinearizable}, ""},
		{"", node.ReadStale, node.ReadOptions{Consistency: node.ReadStale}, ""},
		{"", node.ReadStrong, node.ReadOptions{Consistency: node.ReadStrong}, ""},
		{"consistency=stale", node.ReadStrong, node.ReadOptions{Consistency: node.ReadStale}, ""},
		{"consistency=leader", node.ReadStale, node.ReadOptions{Consistency: node.ReadLeader}, ""},
		{"consisten%63y=strong", node.ReadStale, node.ReadOptions{Consistency: node.ReadStrong}, ""},
		{"consistency=linearizable&min_revision=0", 0, node.ReadOptions{Consistency: node.ReadLinearizable}, ""},
		{"max_stale=1m30s", 0, node.ReadOptions{Consistency: node.ReadStale, MaxStale: 90 * time.Second}, ""},
		{"min_revision=18446744073709551615", 0, node.ReadOptions{Consistency: node.ReadStale, MinRevision: 1<<64 - 1}, ""},
		{"min_revision=0", 0, node.ReadOptions{Consistency: node.ReadStale}, ""},
		{"min_revision=0", node.ReadLinearizable, node.ReadOptions{Consistency: node.ReadLinearizable}, ""},

		{"consistency=", 0, node.ReadOptions{}, api.CodeUnsupportedConsistency},
		{"consistency=perfect", 0, node.ReadOptions{}, api.CodeUnsupportedConsistency},
		{"consistency=Strong", 0, node.ReadOptions{}, api.CodeUnsupportedConsistency},
		{"consistency=stale&consistency=strong", 0, node.ReadOptions{}, api.CodeInvalidParameter},
		{"max_stale=-2s", 0, node.ReadOptions{}, api.CodeInvalidParameter},
		{"max_stale=0", 0, node.ReadOptions{}, api.CodeInvalidParameter},
		{"max_stale=2", 0, node.ReadOptions{}, api.CodeInvalidParameter},
		{"max_stale=", 0, node.ReadOptions{}, api.CodeInvalidParameter},
		{"max_stale=1s&max_stale=2s", 0, node.ReadOptions{}, api.CodeInvalidParameter},
		{"min_revision=-1", 0, node.ReadOptions{}, api.CodeInvalidParameter},
		{"min_revision=1.5", 0, node.ReadOptions{}, api.CodeInvalidParameter},
		{"min_revision=18446744073709551616", 0, node.ReadOptions{}, api.CodeInvalidParameter},
		{"min_revison=1", 0, node.ReadOptions{}, api.CodeUnsupportedParameter},
	} {
		n := withKeys(map[string]string{"a": "1"})
		w := call(newHandler(n, testOptions{Consistency: c.byThat}), "GET", "/key/a?"+c.query, "")
		if c.problem != "" {
			wantProblem(t, w.Code, w.Header(), w.Body.String(), http.StatusBadRequest, c.problem)
			if len(n.barriers) != 0 {
				t.Errorf("%s: the node was asked", c.query)
			}
			continue
		}
		if w.Code != http.StatusOK || w.Header().Get(api.HeaderConsistency) != c.want.Consistency.String() || len(n.barriers) != 1 {
			t.Errorf("%s: got %d %s at %s", c.query, w.Code, w.Body, w.Header().Get(api.HeaderConsistency))
			continue
		}
		got := n.barriers[0]
		if got.AskLeader = nil; got.Consistency != c.want.Consistency || got.MaxStale != c.want.MaxStale || got.MinRevision != c.want.MinRevision {
			t.Errorf("%s: the node was asked for %+v, want %+v", c.query, got, c.want)
		}
	}
}

func TestParseConsistency(t *testing.T) {
	for c := node.ReadStale; c <= node.ReadStrong; c++ {
		if got, err := node.ParseConsistency(c.String()); err != nil || got != c {
			t.Errorf("%v: got %v, %v", c, got, err)
		}
	}
}

func TestStaleHeader(t *testing.T) {
	for _, c := range []struct {
		age  time.Duration
		want string
	}{{0, "0"}, {1999 * time.Microsecond, "1"}, {time.Hour, "3600000"}, {node.UnknownAge, ""}} {
		n := withKeys(map[string]string{"a": "1"})
		n.barrier = func(context.Context, node.ReadOptions) (time.Duration, error) { return c.age, nil }
		w := call(newHandler(n, testOptions{}), "GET", "/key/a?consistency=stale", "")
		if got := w.Header().Get(api.HeaderStale); got != c.want || w.Code != http.StatusOK {
			t.Errorf("%v: got %q and %d, want %q", c.age, got, w.Code, c.want)
		}
		if w = call(newHandler(n, testOptions{}), "GET", "/key/a?consistency=linearizable", ""); w.Header().Get(api.HeaderStale) != "" {
			t.Errorf("a linearizable read has an age: %v", w.Header())
		}
	}
}

// A read that cannot be served now changes nothing, and says when to try again.
func TestReadFailures(t *testing.T) {
	for _, c := range []struct {
		err  error
		code string
	}{
		{node.ErrNotCaughtUp, api.CodeNotCaughtUp},
		{node.ErrTooStale, api.CodeTooStale},
		{node.ErrRevisionNotReached, api.CodeRevisionNotReached},
		{node.ErrUnknownOutcome, api.CodeReadTimeout},
		{context.DeadlineExceeded, api.CodeReadTimeout},
		{node.ErrNoLeader, api.CodeNoLeader},
		{node.ErrClosed, api.CodeShuttingDown},
	} {
		n := withKeys(map[string]string{"a": "1"})
		n.barrier = func(context.Context, node.ReadOptions) (time.Duration, error) { return 0, c.err }
		for level := node.ReadStale; level <= node.ReadStrong; level++ {
			w := call(newHandler(n, testOptions{}), "GET", "/key/a?consistency="+level.String(), "")
			p := wantProblem(t, w.Code, w.Header(), w.Body.String(), http.StatusServiceUnavailable, c.code)
			if p.Outcome != "" || w.Header().Get("Retry-After") == "" {
				t.Errorf("%v at %v: outcome %q, headers %v", c.err, level, p.Outcome, w.Header())
			}
		}
	}
}

// Without a quorum, a read at any level gets the node's reason.
func TestReadFailuresWithoutQuorum(t *testing.T) {
	silent := &node.LeaderlessError{Silence: time.Minute}
	n := withKeys(map[string]string{"a": "1"})
	n.barrier = func(_ context.Context, o node.ReadOptions) (time.Duration, error) {
		if o.Consistency == node.ReadStale {
			return 0, silent
		}
		return 0, fmt.Errorf("%w: %v", node.ErrNoLeader, silent)
	}
	h := newHandler(leaderless{n}, testOptions{})
	for level := node.ReadStale; level <= node.ReadStrong; level++ {
		want := []string{"no leader for 1m0s", api.CodeNoLeader}
		if level == node.ReadStale {
			want = []string{"no leader for 1m0s", api.CodeTooStale, "keyval log backup"}
		}
		got := call(h, "GET", "/key/a?consistency="+level.String(), "").Body.String()
		for _, w := range want {
			if !strings.Contains(got, w) {
				t.Errorf("%v: got %s, want it to contain %q", level, got, w)
			}
		}
	}
}

// The error of a read names the stale level if only that would work.
func TestReadWithoutQuorumSuggestsStale(t *testing.T) {
	for _, c := range []struct {
		err, staleErr error
		want          bool
	}{
		{node.ErrNoLeader, nil, true},
		{context.DeadlineExceeded, nil, true},
		{&leaderlink.NotServedError{Reason: leaderlink.Unreachable, Cause: io.EOF}, nil, true},
		{node.ErrNoLeader, node.ErrNotCaughtUp, false},
		{node.ErrClosed, nil, false},
	} {
		n := withKeys(map[string]string{"a": "1"})
		n.barrier = func(_ context.Context, o node.ReadOptions) (time.Duration, error) {
			if o.Consistency == node.ReadStale {
				return 0, c.staleErr
			}
			return 0, c.err
		}
		w := call(newHandler(n, testOptions{}), "GET", "/key/a", "")
		if got := strings.Contains(w.Body.String(), "?consistency=stale"); got != c.want || w.Code != http.StatusServiceUnavailable {
			t.Errorf("%v, and %v for a stale read: got %d %s, want 503 and a suggestion: %t", c.err, c.staleErr, w.Code, w.Body, c.want)
		}
	}
}

// Only a node whose default is stale replaces the default level of a client, in a request or a batch.
func TestClientDefaultLevel(t *testing.T) {
	const marked = "\n" + api.HeaderConsistency + ": " + api.DefaultConsistency
	for _, c := range []struct {
		flag          node.Consistency
		query, header string
		want          node.Consistency
	}{
		{0, "", "", node.ReadLinearizable},
		{0, "?min_revision=0", "", node.ReadStale},
		{0, "?consistency=linearizable&min_revision=0", marked, node.ReadLinearizable},
		{node.ReadLinearizable, "?min_revision=0", "", node.ReadLinearizable},
		{node.ReadLeader, "?consistency=linearizable", marked, node.ReadLinearizable},
		{node.ReadStale, "", "", node.ReadStale},
		{node.ReadStale, "?consistency=linearizable", "", node.ReadLinearizable},
		{node.ReadStale, "?consistency=linearizable", marked, node.ReadStale},
		{node.ReadStale, "?consistency=linearizable&min_revision=0", marked, node.ReadStale},
	} {
		h := newHandler(withKeys(map[string]string{"a": "1"}), testOptions{Consistency: c.flag})
		headers := "Accept: " + api.TypeBytes + c.header
		if got := send(h, "GET", "/key/a"+c.query, headers, "").Header().Get(api.HeaderConsistency); got != c.want.String() {
			t.Errorf("%+v: a request was served at %q", c, got)
		}
		read := mux.Operation{Method: "GET", Target: "/key/a" + c.query, Fields: mux.Fields("\n" + headers)}
		r, err := openStream(t, serveHandler(t, h)).Do(t.Context(), &read, time.Time{})
		if got := r.Fields.Header().Get(api.HeaderConsistency); err != nil || got != c.want.String() {
			t.Errorf("%+v: an operation was served at %q, %v", c, got, err)
		}
	}
}

func TestFollowerWithSlowDiskForwardsLinearizableReads(t *testing.T) {
	for _, c := range []struct {
		slow        bool
		level, want string
	}{
		{true, "linearizable", "the leader's"},
		{true, "stale", "its own"},
		{false, "linearizable", "its own"},
	} {
		leader, follower := withKeys(map[string]string{"a": "the leader's"}), newFake("follower")
		follower.keys, follower.heldByDisk = withKeys(map[string]string{"a": "its own"}).keys, c.slow
		follower.follow(at(leader.id, serve(t, leader, testOptions{})))
		h, target, accept := newHandler(follower, testOptions{}), "/key/a?consistency="+c.level, "Accept: "+api.TypeBytes
		if got := send(h, "GET", target, accept, "").Body.String(); got != c.want {
			t.Errorf("%+v: a request got %q", c, got)
		}
		read := mux.Operation{Method: "GET", Target: target, Fields: mux.Fields("\n" + accept)}
		if r, err := openStream(t, serveHandler(t, h)).Do(t.Context(), &read, time.Time{}); err != nil || string(r.Body) != c.want {
			t.Errorf("%+v: an operation got %q, %v", c, r.Body, err)
		}
	}
}

type leaderless struct{ Node }

func (leaderless) Leader() (node.Peer, bool) { return node.Peer{}, false }

// A read waits for a revision that is not written yet, up to the request timeout.
func TestMinRevisionEndsWithTheRequest(t *testing.T) {
	n := withKeys(nil)
	n.barrier = func(ctx context.Context, _ node.ReadOptions) (time.Duration, error) {
		<-ctx.Done()
		return 0, node.ErrRevisionNotReached
	}
	w := call(newHandler(n, testOptions{RequestTimeout: time.Millisecond}), "GET", "/key/a?min_revision=99", "")
	wantProblem(t, w.Code, w.Header(), w.Body.String(), http.StatusServiceUnavailable, api.CodeRevisionNotReached)
}

// Each linearizable read gets the whole timeout, although reads share their deadlines.
func TestLinearizableReadTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := withKeys(nil)
		n.barrier = func(ctx context.Context, o node.ReadOptions) (time.Duration, error) {
			if o.Consistency == node.ReadLinearizable {
				<-ctx.Done()
			}
			return 0, ctx.Err()
		}
		h := newHandler(n, testOptions{RequestTimeout: time.Second})
		var reads sync.WaitGroup
		for range 100 {
			reads.Go(func() {
				began := time.Now()
				w := call(h, "GET", "/key/a", "")
				wantProblem(t, w.Code, w.Header(), w.Body.String(), http.StatusServiceUnavailable, api.CodeReadTimeout)
				if took := time.Since(began); took < time.Second || took > 1010*time.Millisecond {
					t.Errorf("a read failed after %v, want a second", took)
				}
			})
			time.Sleep(3 * time.Millisecond)
		}
		reads.Wait()
	})
}

// Only the leader serves these levels. It is asked for the level that this node would have used, in
// the client's format.
func TestReadsReachTheLeader(t *testing.T) {
	for _, level := range []node.Consistency{node.ReadLeader, node.ReadStrong} {
		leader, follower := withKeys(map[string]string{"a": "\x80"}), newFake("n2")
		ls := serve(t, leader, testOptions{})
		follower.follow(at("n1", ls))
		fs := serve(t, follower, testOptions{Consistency: level})
		r, err := http.NewRequest(http.MethodGet, fs.URL+"/key/a?min_revision=3", nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Accept", "application/octet-stream")
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close() //nolint:errcheck // only its headers count
		if resp.StatusCode != http.StatusOK || resp.Header.Get(api.HeaderNode) != "n1" || resp.ContentLength != 1 {
			t.Errorf("%v: got %d from %s", level, resp.StatusCode, resp.Header.Get(api.HeaderNode))
		}
		if got := leader.barriers; len(got) != 1 || got[0].Consistency != level || got[0].MinRevision != 3 || len(follower.barriers) != 0 {
			t.Errorf("the leader was asked for %+v, the follower for %+v", got, follower.barriers)
		}

		fs = serve(t, follower, testOptions{Consistency: level, Forward: Redirect})
		resp, body := callServer(t, http.MethodGet, fs.URL+"/key/a", "")
		wantProblem(t, resp.StatusCode, resp.Header, body, http.StatusTemporaryRedirect, api.CodeNotLeader)
		if got, want := resp.Header.Get("Location"), ls.URL+"/key/a?consistency="+level.String(); got != want {
			t.Errorf("Location: got %s, want %s", got, want)
		}
	}
}

// For a linearizable read a follower asks the leader what it must have applied.
func TestFollowerAsksForTheReadIndex(t *testing.T) {
	leader, follower, _, url := pair(t, Reject)
	follower.keys["a"] = node.Read{Value: fsm.ValueOf([]byte("1")), Found: true}
	follower.barrier = func(ctx context.Context, o node.ReadOptions) (time.Duration, error) {
		if o.Consistency == node.ReadStale {
			return 0, nil
		}
		to, _ := follower.Leader()
		index, err := o.AskLeader(ctx, to)
		if err == nil && index != 41 {
			t.Errorf("the read index is %d, want 41", index)
		}
		return 0, err
	}
	resp, body := callServer(t, http.MethodGet, url+"/key/a?consistency=linearizable", "")
	if resp.StatusCode != http.StatusOK || resp.Header.Get(api.HeaderNode) != "n2" {
		t.Errorf("got %d %s", resp.StatusCode, body)
	}
	leader.readIndexErr = node.ErrNoLeader
	resp, body = callServer(t, http.MethodGet, url+"/key/a?consistency=linearizable", "")
	p := wantProblem(t, resp.StatusCode, resp.Header, body, http.StatusServiceUnavailable, api.CodeLeaderUnreachable)
	if !strings.Contains(p.Detail, "503") {
		t.Errorf("detail: %s", p.Detail)
	}
}
