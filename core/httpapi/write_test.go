package httpapi

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

func TestPostKeys(t *testing.T) {
	for _, mediaType := range []string{"application/x-www-form-urlencoded", "application/json", "text/plain", ""} {
		n := newFake("n1")
		r := httptest.NewRequest(http.MethodPost, "/key", strings.NewReader(`{"a":"1","b/../c":"2"}`))
		r.Header.Set("Content-Type", mediaType)
		w := httptest.NewRecorder()
		newHandler(n, testOptions{}).ServeHTTP(w, r)
		if w.Code != 200 || w.Body.String() != "{\"revision\":1}\n" {
			t.Fatalf("%q: got %d %q", mediaType, w.Code, w.Body)
		}
		for k, v := range map[string]string{api.HeaderRevision: "1", api.HeaderTerm: "7", api.HeaderNode: "n1", "Content-Type": "application/json", "Cache-Control": "no-store"} {
			if got := w.Header().Get(k); got != v {
				t.Errorf("%s: got %q, want %q", k, got, v)
			}
		}
		if n.proposed() != 1 || n.keys["a"].Value.String() != "1" || n.keys["b/../c"].Value.String() != "2" {
			t.Errorf("got %d proposals and %v, want one with both keys", n.proposed(), n.keys)
		}
	}
}

func TestDeleteKey(t *testing.T) {
	n := newFake("n1")
	h := newHandler(n, testOptions{})
	call(h, "POST", "/key", `{"a":"1"}`)
	for i, want := range []string{`{"revision":2,"deleted":1}`, `{"revision":3,"deleted":0}`} {
		w := call(h, "DELETE", "/key/a", "")
		if w.Code != 200 || w.Body.String() != want+"\n" {
			t.Errorf("delete %d: got %d %q, want %s", i, w.Code, w.Body, want)
		}
	}
	if n.proposed() != 3 {
		t.Errorf("a write and two deletes made %d proposals, want 3", n.proposed())
	}
}

// An invalid request is refused without a proposal.
func TestBadRequests(t *testing.T) {
	long := strings.Repeat("k", 4097)
	for name, c := range map[string]struct {
		method, target, body string
		status               int
		code                 string
	}{
		"malformed JSON":           {"POST", "/key", `{"a":`, 400, api.CodeMalformedJSON},
		"wrong type":               {"POST", "/key", `{"a":1}`, 400, api.CodeInvalidType},
		"empty object":             {"POST", "/key", `{}`, 400, api.CodeEmptyObject},
		"empty key in the body":    {"POST", "/key", `{"":"a"}`, 400, api.CodeEmptyKey},
		"key over the limit":       {"POST", "/key", `{"` + long + `":"a"}`, 413, api.CodeKeyTooLong},
		"value over the limit":     {"POST", "/key", `{"a":"` + strings.Repeat("v", 1<<20+1) + `"}`, 413, api.CodeValueTooLarge},
		"body over the limit":      {"POST", "/key", `{"a":"` + strings.Repeat("v", 4<<20) + `"}`, 413, api.CodeBodyTooLarge},
		"get, key over the limit":  {"GET", "/key/" + long, "", 413, api.CodeKeyTooLong},
		"delete, key over limit":   {"DELETE", "/key/" + long, "", 413, api.CodeKeyTooLong},
		"get of no key":            {"GET", "/key/", "", 400, api.CodeEmptyKey},
		"get of no key, no slash":  {"GET", "/key", "", 400, api.CodeEmptyKey},
		"delete of no key":         {"DELETE", "/key/", "", 400, api.CodeEmptyKey},
		"delete of no key, either": {"DELETE", "/key", "", 400, api.CodeEmptyKey},
		"write parameter":          {"POST", "/key?lease=1", `{"a":"b"}`, 400, api.CodeUnsupportedParameter},
		"delete parameter":         {"DELETE", "/key/a?rev=1", "", 400, api.CodeUnsupportedParameter},
		"delete with consistency":  {"DELETE", "/key/a?consistency=stale", "", 400, api.CodeUnsupportedParameter},
		"unknown parameter":        {"GET", "/key/a?consistency=stale&x", "", 400, api.CodeUnsupportedParameter},
		"unreadable query":         {"GET", "/key/a?x=%zz", "", 400, api.CodeInvalidParameter},
		"semicolon in the query":   {"GET", "/key/a?consistency=stale;x=1", "", 400, api.CodeInvalidParameter},
		"status parameter":         {"GET", "/status?x=1", "", 400, api.CodeUnsupportedParameter},
		"unknown path":             {"GET", "/keyz", "", 404, api.CodeNotFound},
		"root":                     {"GET", "/", "", 404, api.CodeNotFound},
		"path below status":        {"GET", "/status/", "", 404, api.CodeNotFound},
		"member without an id":     {"DELETE", "/cluster/", "", 404, api.CodeNotFound},
		"case":                     {"GET", "/KEY/a", "", 404, api.CodeNotFound},
		"unknown method":           {"BREW", "/key/a", "", 405, api.CodeMethodNotAllowed},
		"put of no key":            {"PUT", "/key", "", 405, api.CodeMethodNotAllowed},
		"post to a key":            {"POST", "/key/a", `{"a":"b"}`, 405, api.CodeMethodNotAllowed},
		"delete of the status":     {"DELETE", "/status", "", 405, api.CodeMethodNotAllowed},
		"get of join":              {"GET", "/join", "", 405, api.CodeMethodNotAllowed},
		"get of a member":          {"GET", "/cluster/n1", "", 405, api.CodeMethodNotAllowed},
	} {
		t.Run(name, func(t *testing.T) {
			n := newFake("n1")
			w := call(newHandler(n, testOptions{}), c.method, c.target, c.body)
			p := wantProblem(t, w.Code, w.Header(), w.Body.String(), c.status, c.code)
			checkDescribed(t, c.method, c.target, w.Code)
			if n.proposed() != 0 {
				t.Errorf("it was proposed: %v", n.proposals)
			}
			if c.status == 405 && w.Header().Get("Allow") == "" {
				t.Error("405 without Allow")
			}
			if len(p.Detail) > 400 {
				t.Errorf("the detail has %d bytes", len(p.Detail))
			}
		})
	}
}

func TestOptionsAndAllow(t *testing.T) {
	h := newHandler(newFake("n1"), testOptions{})
	for path, allow := range map[string]string{"/key": "POST", "/key/a": "GET, HEAD, PUT, DELETE", "/keys": "GET, HEAD, DELETE", "/txn": "POST", "/status": "GET, HEAD", "/join": "POST", "/cluster/n2": "PATCH, DELETE"} {
		w := call(h, "OPTIONS", path, "")
		if w.Code != 204 || w.Header().Get("Allow") != allow {
			t.Errorf("OPTIONS %s: got %d, Allow %q, want 204, %q", path, w.Code, w.Header().Get("Allow"), allow)
		}
		if w := call(h, "TRACE", path, ""); w.Code != 405 || w.Header().Get("Allow") != allow {
			t.Errorf("PATCH %s: got %d, Allow %q, want 405, %q", path, w.Code, w.Header().Get("Allow"), allow)
		}
	}
}

// A header that asks for more than this version does is refused on writes, and
// harmless on reads.
func TestUnsupportedHeaders(t *testing.T) {
	for _, name := range []string{"Idempotency-Key", "If-Match", "If-None-Match", "Content-Encoding"} {
		for method, target := range map[string]string{"POST": "/join", "DELETE": "/cluster/n2", "GET": "/healthz"} {
			n := newFake("n1")
			r := httptest.NewRequest(method, target, strings.NewReader(`{"a":"b"}`))
			r.Header.Set(name, "x")
			w := httptest.NewRecorder()
			newHandler(n, testOptions{}).ServeHTTP(w, r)
			if method == "GET" {
				if w.Code != 200 {
					t.Errorf("GET with %s: got %d, want 200", name, w.Code)
				}
				continue
			}
			wantProblem(t, w.Code, w.Header(), w.Body.String(), 400, api.CodeUnsupportedHeader)
			if n.proposed() != 0 {
				t.Errorf("%s with %s was proposed", method, name)
			}
		}
	}
}

// Keys come from the request line as it was sent.
func TestKeysInPaths(t *testing.T) {
	n := newFake("n1")
	s := serve(t, n, testOptions{})
	for path, key := range map[string]string{
		"/key/a%2Fb":         "a/b",
		"/key/a/b":           "a/b",
		"/key/..":            "..",
		"/key/.":             ".",
		"/key/../status":     "../status",
		"/key/a/../../b":     "a/../../b",
		"/key//x":            "/x",
		"/key//":             "/",
		"/key/a//b/":         "a//b/",
		"/key/%2F":           "/",
		"/key/%2e%2e/x":      "../x",
		"/key/%FF":           "\xff",
		"/key/%00":           "\x00",
		"/key/%25":           "%",
		"/key/%252F":         "%2F",
		"/key/a%2Fb%7B{":     "a/b{{",
		"/key/a+b":           "a+b",
		"/key/%3Fx%23":       "?x#",
		"/key/\xc3\xa9":      "é",
		"/key/key/status":    "key/status",
		"/key/http://h/x":    "http://h/x",
		"/key/a;b=c,d:e@f&g": "a;b=c,d:e@f&g",
	} {
		n.mu.Lock()
		n.keys = map[string]node.Read{key: {Value: fsm.ValueOf([]byte("v")), Found: true}}
		n.mu.Unlock()
		for _, method := range []string{"GET", "DELETE"} {
			resp, body := raw(t, addr(s), method, path)
			if resp.StatusCode != http.StatusOK || method == "DELETE" && !strings.Contains(body, `"deleted":1`) {
				t.Errorf("%s %q: got %d %s, want the key %q", method, path, resp.StatusCode, body, key)
			}
		}
	}
	if resp, _ := raw(t, addr(s), "GET", "/x/../key/a"); resp.StatusCode != http.StatusNotFound {
		t.Errorf("a path that would be /key/a if it were cleaned: got %d, want 404", resp.StatusCode)
	}
}

// raw sends a request line verbatim: Go clients would clean or escape it.
func raw(t *testing.T, addr, method, path string) (*http.Response, string) {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := fmt.Fprintf(conn, "%s %s HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n", method, path); err != nil {
		t.Fatal(err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
	if err != nil {
		t.Fatal(err)
	}
	body, _ := io.ReadAll(resp.Body)
	return resp, string(body)
}

// Every node error maps to a response, and only those with an unknown outcome say so.
func TestWriteErrors(t *testing.T) {
	for name, c := range map[string]struct {
		result  fsm.Result
		err     error
		status  int
		code    string
		unknown bool
	}{
		"no leader":          {err: node.ErrNoLeader, status: 503, code: api.CodeNoLeader},
		"no leader, why":     {err: fmt.Errorf("%w: it moves", node.ErrNoLeader), status: 503, code: api.CodeNoLeader},
		"busy":               {err: node.ErrBusy, status: 503, code: api.CodeBusy},
		"closed":             {err: node.ErrClosed, status: 503, code: api.CodeShuttingDown},
		"unknown":            {err: node.ErrUnknownOutcome, status: 504, code: api.CodeOutcomeUnknown, unknown: true},
		"unknown, closed":    {err: fmt.Errorf("%w: %w", node.ErrUnknownOutcome, node.ErrClosed), status: 504, code: api.CodeOutcomeUnknown, unknown: true},
		"unknown, no leader": {err: errors.Join(node.ErrNoLeader, node.ErrUnknownOutcome), status: 504, code: api.CodeOutcomeUnknown, unknown: true},
		"unknown, not leader": {
			err:    errors.Join(&node.NotLeaderError{Leader: node.Peer{ID: "n2"}}, node.ErrUnknownOutcome),
			status: 504, code: api.CodeOutcomeUnknown, unknown: true,
		},
		"deadline":         {err: context.DeadlineExceeded, status: 504, code: api.CodeOutcomeUnknown, unknown: true},
		"canceled":         {err: context.Canceled, status: 504, code: api.CodeOutcomeUnknown, unknown: true},
		"leadership moved": {err: &node.NotLeaderError{Leader: node.Peer{ID: "n2"}}, status: 503, code: api.CodeLeaderAddressUnknown},
		"not foreseen":     {err: errors.New("surprise"), status: 500, code: api.CodeInternal, unknown: true},
		"refused":          {result: fsm.Result{Revision: 4, Err: errors.New("no")}, status: 422, code: api.CodeCommandRefused},
		"refused, quota":   {result: fsm.Result{Err: fmt.Errorf("%w: 9", fsm.ErrFull)}, status: 507, code: api.CodeQuotaExceeded},
		"refused, answer":  {result: fsm.Result{Err: fsm.ErrAnswerTooLarge}, status: 413, code: api.CodeAnswerTooLarge},
		"refused, many":    {result: fsm.Result{Err: fsm.ErrTooMany}, status: 413, code: api.CodeTooManyOperations},
		"refused, empty":   {result: fsm.Result{Err: fsm.ErrEmptyKey}, status: 400, code: api.CodeEmptyKey},
		"refused, large":   {result: fsm.Result{Err: fmt.Errorf("%w: k", fsm.ErrTooLarge)}, status: 413, code: api.CodeValueTooLarge},
	} {
		t.Run(name, func(t *testing.T) {
			n := newFake("n1")
			n.propose = func(context.Context) (fsm.Result, error) { return c.result, c.err }
			w := call(newHandler(n, testOptions{}), "POST", "/key", `{"a":"b"}`)
			p := wantProblem(t, w.Code, w.Header(), w.Body.String(), c.status, c.code)
			checkDescribed(t, "POST", "/key", w.Code)
			if (p.Outcome == "unknown") != c.unknown {
				t.Errorf("outcome: got %q, unknown is %v", p.Outcome, c.unknown)
			}
			if retry := w.Header().Get("Retry-After"); (retry == "1") != (c.status == 503) {
				t.Errorf("Retry-After: got %q with status %d", retry, c.status)
			}
			if n.proposed() != 1 {
				t.Errorf("got %d proposals, want 1", n.proposed())
			}
		})
	}
}

func TestWriteTimeout(t *testing.T) {
	n := newFake("n1")
	n.propose = func(ctx context.Context) (fsm.Result, error) {
		<-ctx.Done()
		return fsm.Result{}, fmt.Errorf("%w: %w", node.ErrUnknownOutcome, ctx.Err())
	}
	w := call(newHandler(n, testOptions{RequestTimeout: 10 * time.Millisecond}), "DELETE", "/key/a", "")
	if p := wantProblem(t, w.Code, w.Header(), w.Body.String(), 504, api.CodeOutcomeUnknown); p.Outcome != "unknown" {
		t.Errorf("outcome: got %q", p.Outcome)
	}
}

// A body without a length is cut off at the limit too, and the client gets to
// read why.
func TestBodyLimitOfStreams(t *testing.T) {
	t.Parallel()
	n := newFake("n1")
	n.limits = fsm.Limits{Key: 100, Value: 100}
	s := serve(t, n, testOptions{MaxBody: 1000})
	post := func() (*http.Response, error) {
		return http.Post(s.URL+"/key", "", io.MultiReader(strings.NewReader(`{"a":"`), strings.NewReader(strings.Repeat("v", 1<<20))))
	}
	resp, err := post()
	// net/http closes the connection half a second after refusing an unread body. On a busy
	// machine, a client that is still writing may see only that.
	for range 20 {
		if err == nil {
			break
		}
		resp, err = post()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	body, _ := io.ReadAll(resp.Body)
	p := wantProblem(t, resp.StatusCode, resp.Header, string(body), 413, api.CodeBodyTooLarge)
	if !strings.Contains(p.Detail, "1000") {
		t.Errorf("the limit is not named: %s", p.Detail)
	}
}

func TestUnreadableBody(t *testing.T) {
	n := newFake("n1")
	s := serve(t, n, testOptions{})
	for name, sent := range map[string]string{
		"bad chunk":   "POST /key HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
		"ends early":  "POST /key HTTP/1.1\r\nHost: x\r\nContent-Length: 13\r\n\r\n{\"a\":\"b\"}",
		"large claim": "POST /key HTTP/1.1\r\nHost: x\r\nContent-Length: 4194305\r\n\r\n",
	} {
		conn, err := net.Dial("tcp", addr(s))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(conn, sent); err != nil {
			t.Fatal(err)
		}
		_ = conn.(*net.TCPConn).CloseWrite()
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		var p api.Problem
		if err := json.NewDecoder(resp.Body).Decode(&p); err != nil || p.Status != resp.StatusCode || p.Status != 400 && p.Status != 413 {
			t.Errorf("%s: got %d, problem %+v, %v", name, resp.StatusCode, p, err)
		}
		_ = conn.Close()
	}
	if n.proposed() != 0 {
		t.Errorf("got %d proposals, want none", n.proposed())
	}
}

// The rest of a broken body is not served as a request, even if the response came before it.
func TestBrokenBodyAfterResponse(t *testing.T) {
	n := newFake("n1")
	conn, err := net.Dial("tcp", addr(serve(t, n, testOptions{})))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	const inner = "POST /key HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 9\r\n\r\n{\"a\":\"b\"}"
	if _, err := io.WriteString(conn, "POST /missing HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n"+inner); err != nil {
		t.Fatal(err)
	}
	received, err := io.ReadAll(conn)
	if responses := strings.Count(string(received), "HTTP/1.1 "); responses != 1 || n.proposed() != 0 {
		t.Errorf("got %d responses and %d proposals (%v), want 1 and 0", responses, n.proposed(), err)
	}
}

// step is one request with headers, and its expected response.
type step struct {
	method, target, headers, body string // headers as "Name: value", one a line
	status                        int
	want                          string // the whole body, or a problem's code
	etag                          string
}

// run takes the steps one after the other.
func run(t *testing.T, h http.Handler, steps []step) {
	t.Helper()
	for i, s := range steps {
		w := send(h, s.method, s.target, s.headers, s.body)
		checkDescribed(t, s.method, s.target, w.Code)
		what := s.method + " " + s.target + " " + s.headers
		if s.status >= 400 {
			wantProblem(t, w.Code, w.Header(), w.Body.String(), s.status, s.want)
		} else if w.Code != s.status || strings.TrimSuffix(w.Body.String(), "\n") != s.want {
			t.Errorf("step %d, %s: got %d %q, want %d %q", i, what, w.Code, w.Body, s.status, s.want)
		}
		if got := w.Header().Get("ETag"); got != s.etag {
			t.Errorf("step %d, %s: got the ETag %s, want %s", i, what, got, s.etag)
		}
	}
}

func send(h http.Handler, method, target, headers, body string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, target, strings.NewReader(body))
	for line := range strings.Lines(headers) {
		name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		r.Header.Add(name, value)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

const acceptBytes = "Accept: " + api.TypeBytes

func TestPutKey(t *testing.T) {
	n := newStateNode()
	n.limits = fsm.Limits{Key: 4096, Value: 1000, Operations: 128}
	run(t, newHandler(n, testOptions{MaxBody: 2000}), []step{
		{"PUT", "/key/a//../b", "", "\xff{\"", 200, `{"revision":1}`, `"1"`},
		{"GET", "/key/a//../b", acceptBytes, "", 200, "\xff{\"", `"1"`},
		{"PUT", "/key/a//../b", "Content-Type: application/json", `{"x":1}`, 200, `{"revision":2}`, `"2"`},
		{"GET", "/key/a%2F%2F..%2Fb", acceptBytes, "", 200, `{"x":1}`, `"2"`},
		{"PUT", "/key/empty", "", "", 200, `{"revision":3}`, `"3"`},
		{"GET", "/key/empty", "", "", 200, `{"empty":""}`, `"03"`},

		{"GET", "/key/a//../b?rev=1", acceptBytes, "", 200, "\xff{\"", `"1"`},
		{"GET", "/key/empty?rev=2", "", "", 404, api.CodeKeyNotFound, ""},
		{"GET", "/key/empty?rev=4", "", "", 400, api.CodeFutureRevision, ""},
		{"GET", "/key/empty?rev=0", "", "", 400, api.CodeInvalidParameter, ""},
		{"GET", "/key/empty?rev=3&rev=2", "", "", 400, api.CodeInvalidParameter, ""},

		{"GET", "/key/empty", `If-None-Match: "3"`, "", 304, "", `"03"`},
		{"GET", "/key/empty", `If-None-Match: "1", W/"3"`, "", 304, "", `"03"`},
		{"GET", "/key/empty", `If-None-Match: "03-gzip"`, "", 304, "", `"03"`},
		{"GET", "/key/empty", `If-None-Match: *`, "", 304, "", `"03"`},
		{"GET", "/key/empty", `If-None-Match: "1"`, "", 200, `{"empty":""}`, `"03"`},
		{"GET", "/key/empty", acceptBytes + "\nIf-None-Match: W/\"3-br\"", "", 304, "", `"3"`},
		{"GET", "/key/empty", acceptBytes + "\nIf-None-Match: \"03\"", "", 200, "", `"3"`},
		{"GET", "/key/empty", acceptBytes + "\nIf-None-Match: W/\"03\"", "", 200, "", `"3"`},

		{"PUT", "/key/a?lease=x", "", "1", 400, api.CodeInvalidLease, ""},
		{"PUT", "/key/a?lease=", "", "1", 400, api.CodeInvalidLease, ""},
		{"PUT", "/key/a?lease=77", "", "1", 404, api.CodeLeaseNotFound, ""},
		{"PUT", "/key/a?ttl=77", "", "1", 400, api.CodeUnsupportedParameter, ""},
		{"PUT", "/key/a", "Content-Encoding: gzip", "1", 400, api.CodeUnsupportedHeader, ""},
		{"PUT", "/key/a", "Content-Range: bytes 5-9/10", "1", 400, api.CodeUnsupportedHeader, ""},
		{"PUT", "/key/a", "Content-Type: Multipart/form-data; boundary=x", "--x", 400, api.CodeUnsupportedHeader, ""},
		{"POST", "/key", "Content-Type: multipart/form-data; boundary=x", "--x", 400, api.CodeUnsupportedHeader, ""},
		{"PUT", "/key/", "", "1", 405, api.CodeMethodNotAllowed, ""},
		{"PUT", "/key/" + strings.Repeat("k", 4097), "", "1", 413, api.CodeKeyTooLong, ""},
		{"PUT", "/key/a", "", strings.Repeat("v", 1001), 413, api.CodeValueTooLarge, ""},
		{"PUT", "/key/a", "", strings.Repeat("v", 2001), 413, api.CodeBodyTooLarge, ""},
		{"GET", "/key/a", "", "", 404, api.CodeKeyNotFound, ""},
	})
}

func TestConditions(t *testing.T) {
	n := newStateNode()
	run(t, newHandler(n, testOptions{}), []step{
		{"PUT", "/key/a", `If-Match: *`, "0", 412, api.CodePreconditionFailed, ""},
		{"PUT", "/key/a", `If-Match: "1"`, "0", 412, api.CodePreconditionFailed, ""},
		{"PUT", "/key/a", `If-None-Match: *`, "1", 200, `{"revision":1}`, `"1"`},
		{"PUT", "/key/a", `If-None-Match: *`, "2", 412, api.CodePreconditionFailed, `"1"`},
		{"PUT", "/key/a", `If-None-Match: "1"`, "2", 412, api.CodePreconditionFailed, `"1"`},
		{"PUT", "/key/a", `If-Match: "1"`, "2", 200, `{"revision":2}`, `"2"`},
		{"PUT", "/key/a", `If-Match: "1"`, "3", 412, api.CodePreconditionFailed, `"2"`},
		{"PUT", "/key/a", `If-None-Match: "1"`, "3", 200, `{"revision":3}`, `"3"`},
		{"DELETE", "/key/a", `If-Match: "2"`, "", 412, api.CodePreconditionFailed, `"3"`},
		{"DELETE", "/key/a", "If-Match: *\nIf-None-Match: \"2\"", "", 200, `{"revision":4,"deleted":1}`, ""},
		{"DELETE", "/key/a", `If-Match: *`, "", 412, api.CodePreconditionFailed, ""},

		// The ETag of the JSON form, and as compressing proxies alter it.
		{"PUT", "/key/a", "", "5", 200, `{"revision":5}`, `"5"`},
		{"PUT", "/key/a", `If-Match: "05"`, "6", 200, `{"revision":6}`, `"6"`},
		{"PUT", "/key/a", `If-Match: W/"6"`, "7", 200, `{"revision":7}`, `"7"`},
		{"PUT", "/key/a", `If-Match: "07-gzip"`, "8", 200, `{"revision":8}`, `"8"`},
		{"PUT", "/key/a", `If-None-Match: W/"8-br"`, "9", 412, api.CodePreconditionFailed, `"8"`},
		{"DELETE", "/key/a", `If-Match: W/"7"`, "", 412, api.CodePreconditionFailed, `"8"`},
	})
	proposed := n.proposed()
	for _, tag := range []string{"", "1", `"1`, `"x"`, `"0"`, `W/1`, `"1-x"`, `"1", "2"`, `*, "1"`, `"-1"`, `"99999999999999999999"`} {
		for _, header := range []string{"If-Match: ", "If-None-Match: "} {
			run(t, newHandler(n, testOptions{}), []step{{"PUT", "/key/a", header + tag, "x", 400, api.CodeInvalidCondition, ""}})
		}
	}
	if n.proposed() != proposed {
		t.Error("a condition that cannot be read was proposed")
	}
}

// A follower forwards the value and its conditions unchanged.
func TestPutAtFollower(t *testing.T) {
	leader := newStateNode()
	s := serve(t, leader, testOptions{})
	follower := newHandler(newFake("n2").follow(at("n1", s)), testOptions{})
	run(t, follower, []step{
		{"PUT", "/key/a%2F..", `If-None-Match: *`, "\xff", 200, `{"revision":1}`, `"1"`},
		{"PUT", "/key/a/..", `If-None-Match: *`, "2", 412, api.CodePreconditionFailed, `"1"`},
		{"PUT", "/key/a/..", `If-Match: W/"1"`, "3", 200, `{"revision":2}`, `"2"`},
		{"GET", "/keys?consistency=leader&keys_only", "", "", 200, `{"revision":2,"items":[{"key":"a/..","create_revision":1,"mod_revision":2,"version":2,"lease":""}]}`, ""},
		{"DELETE", "/keys?prefix=a", "", "", 200, `{"revision":3,"deleted":1}`, ""},
		{"POST", "/txn", "", `{"success":[{"op":"put","key":"a","value":"4"}]}`, 200, `{"revision":4,"succeeded":true,"results":[{"op":"put"}]}`, ""},
	})
}

// Leaders of earlier releases refuse an ETag that a proxy has changed.
func TestForwardedConditionIsNormalized(t *testing.T) {
	for given, want := range map[string]string{`W/"5"`: `"5"`, `"05-gzip"`: `"5"`, `"05"`: `"05"`, `*`: `*`} {
		r := httptest.NewRequest(http.MethodPut, "/key/a", nil)
		r.Header.Set(ifMatch, given)
		_, asked, err := conditions(r, []byte("a"))
		if err != nil {
			t.Fatal(err)
		}
		if got := asked.Header.Get(ifMatch); got != want {
			t.Errorf("%s is passed on as %s, want %s", given, got, want)
		}
		if r.Header.Get(ifMatch) != given {
			t.Errorf("%s was changed in the request itself", given)
		}
	}
}

// A write that is retried with its key gets the original response, at the leader and at a follower.
// A different write with that key is refused.
func TestIdempotencyKey(t *testing.T) {
	leader := newStateNode()
	s := serve(t, leader, testOptions{})
	h := newHandler(leader, testOptions{})
	follower := newHandler(newFake("n2").follow(at("n1", s)), testOptions{})
	for i, c := range []struct{ method, target, headers, body, other string }{
		{"POST", "/key", "", `{"a":"1"}`, `{"a":"2"}`},
		{"PUT", "/key/a%2Fb", "If-None-Match: *", "1", "2"},
		{"POST", "/txn", "", `{"success":[{"op":"get","key":"a"},{"op":"put","key":"c","value":"1"}]}`, `{"success":[{"op":"put","key":"c","value":"2"}]}`},
		{"DELETE", "/key/a", "If-Match: *", "", ""},
		{"DELETE", "/keys?prefix=c", "", "", ""},
	} {
		headers := c.headers + "\nIdempotency-Key: write " + string(rune('a'+i))
		headers = strings.TrimPrefix(headers, "\n")
		first := send(h, c.method, c.target, headers, c.body)
		if first.Code != 200 || first.Header().Get(api.HeaderRepeated) != "" {
			t.Fatalf("%s %s: %d %s", c.method, c.target, first.Code, first.Body)
		}
		for name, h := range map[string]*Handler{"leader": h, "follower": follower} {
			again := send(h, c.method, c.target, headers, c.body)
			if again.Code != 200 || again.Body.String() != first.Body.String() || again.Header().Get(api.HeaderRepeated) != "true" ||
				again.Header().Get(api.HeaderRevision) != first.Header().Get(api.HeaderRevision) || again.Header().Get("ETag") != first.Header().Get("ETag") {
				t.Errorf("%s %s again, at the %s: got %d %s %v, want %s", c.method, c.target, name, again.Code, again.Body, again.Header(), first.Body)
			}
			target := c.target
			if c.other == "" {
				target += "x"
			}
			w := send(h, c.method, target, headers, c.other)
			wantProblem(t, w.Code, w.Header(), w.Body.String(), 422, api.CodeIdempotencyKeyReused)
		}
		if got := leader.state.Revision(); got != uint64(i+1) {
			t.Errorf("after %s %s the revision is %d, want %d", c.method, c.target, got, i+1)
		}
	}
	for _, headers := range []string{"Idempotency-Key: ", "Idempotency-Key: a\nIdempotency-Key: b", "Idempotency-Key: " + strings.Repeat("k", 256)} {
		run(t, h, []step{{"PUT", "/key/a", headers, "1", 400, api.CodeInvalidIdempotencyKey, ""}})
	}
}

// A client that says when a write was first sent is told if it may have been forgotten since, at a
// follower too.
func TestRetryAfterIdempotencyKeyExpired(t *testing.T) {
	leader := newStateNode()
	one := uint64(1)
	leader.state.ApplyEntry(fsm.Entry{Version: command.Version, Commands: []*pbCommand{command.Configure(&pbSettings{IdempotencyRequests: &one})}}, nil)
	s := serve(t, leader, testOptions{})
	for name, h := range map[string]*Handler{"leader": newHandler(leader, testOptions{}), "follower": newHandler(newFake("n2").follow(at("n1", s)), testOptions{})} {
		answered := send(h, "PUT", "/key/a", "Idempotency-Key: first at the "+name, "1").Header().Get(api.HeaderAnswered)
		again := "Idempotency-Key: write at the " + name + "\nKeyval-Answered: " + answered
		if w := send(h, "PUT", "/key/a", again, "1"); w.Code != 200 {
			t.Fatalf("%s: %d %s", name, w.Code, w.Body)
		}
		send(h, "PUT", "/key/a", "Idempotency-Key: last at the "+name, "2")
		before := leader.state.Revision()
		w := send(h, "PUT", "/key/a", again, "1")
		wantProblem(t, w.Code, w.Header(), w.Body.String(), 422, api.CodeIdempotencyKeyExpired)
		if w.Header().Get(api.HeaderAnswered) == "" || leader.state.Revision() != before {
			t.Errorf("%s: refused with %v, at revision %d and not %d", name, w.Header(), leader.state.Revision(), before)
		}
	}
	run(t, newHandler(leader, testOptions{}), []step{{"PUT", "/key/a", "Idempotency-Key: a\nKeyval-Answered: soon", "1", 400, api.CodeInvalidIdempotencyKey, ""}})
}

func TestUnknownOutcomeWithKey(t *testing.T) {
	n := newFake("n1")
	n.propose = func(context.Context) (fsm.Result, error) { return fsm.Result{}, node.ErrUnknownOutcome }
	w := send(newHandler(n, testOptions{}), "PUT", "/key/a", "Idempotency-Key: k", "1")
	if p := wantProblem(t, w.Code, w.Header(), w.Body.String(), 504, api.CodeOutcomeUnknown); !strings.Contains(p.Detail, "safe to send again") {
		t.Errorf("the detail does not say what to do: %s", p.Detail)
	}
}

// A 503 promises that nothing was changed. If a write were silently resent to the leader, that
// could be true of the second attempt but not the first.
func TestForwardedOnceWithKey(t *testing.T) {
	leader := newFake("n1")
	ls := serve(t, leader, testOptions{})
	leader.propose = func(context.Context) (fsm.Result, error) {
		ls.CloseClientConnections()
		return fsm.Result{}, nil
	}
	h := newHandler(newFake("n2").follow(at("n1", ls)), testOptions{})
	defer h.stop()
	w := send(h, "PUT", "/key/a", "Idempotency-Key: k", "1")
	wantProblem(t, w.Code, w.Header(), w.Body.String(), 504, api.CodeOutcomeUnknown)
	if got := leader.proposed(); got != 1 {
		t.Errorf("the write came to the leader %d times", got)
	}
}

// A request of a session is applied once, wherever it is sent.
func TestSession(t *testing.T) {
	leader := newStateNode()
	h := newHandler(leader, testOptions{})
	follower := newHandler(newFake("n2").follow(at("n1", serve(t, leader, testOptions{}))), testOptions{})
	run(t, h, []step{
		{"POST", "/sessions", "", "", 200, `{"id":"1"}`, ""},
		{"PUT", "/key/a", "Keyval-Session: 1/1/0", "1", 200, `{"revision":1}`, `"1"`},
		{"PUT", "/key/a", "Keyval-Session: 1/3/0", "3", 200, `{"revision":2}`, `"2"`},
	})
	for name, h := range map[string]*Handler{"leader": h, "follower": follower} {
		w := send(h, "PUT", "/key/a", "Keyval-Session: 1/1/0", "1")
		if w.Code != 200 || w.Body.String() != `{"revision":1}`+"\n" || w.Header().Get(api.HeaderRepeated) != "true" {
			t.Errorf("sent again to the %s: %d %s %v", name, w.Code, w.Body, w.Header())
		}
	}
	run(t, h, []step{
		{"DELETE", "/key/a", "Keyval-Session: 1/4/3", "", 200, `{"revision":3,"deleted":1}`, ""},
		{"PUT", "/key/a", "Keyval-Session: 1/2/0", "2", 422, api.CodeRequestAcknowledged, ""},
		{"PUT", "/key/a", "Keyval-Session: 9/1/0", "1", 422, api.CodeSessionNotFound, ""},
		{"PUT", "/key/a", "Keyval-Session: 1/5", "1", 400, api.CodeInvalidSession, ""},
		{"PUT", "/key/a", "Keyval-Session: 1/5/5", "1", 400, api.CodeInvalidSession, ""},
		{"PUT", "/key/a", "Keyval-Session: 0/5/4", "1", 400, api.CodeInvalidSession, ""},
		{"PUT", "/key/a", "Keyval-Session: 1/5/4\nIdempotency-Key: a", "1", 400, api.CodeInvalidSession, ""},
		{"DELETE", "/sessions/x", "", "", 400, api.CodeInvalidSession, ""},
		{"DELETE", "/sessions/1", "", "", 200, `{"revision":3}`, ""},
		{"PUT", "/key/a", "Keyval-Session: 1/5/4", "5", 422, api.CodeSessionNotFound, ""},
	})
}
