package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/audit"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
)

// A route is a path template, so clients cannot create label values by choosing keys.
func TestRequestsAreObserved(t *testing.T) {
	var got []string
	h := newHandler(newStateNode(), testOptions{Observe: func(route string, status int, _ time.Duration) {
		got = append(got, fmt.Sprintf("%d %s", status, route))
	}})
	defer h.stop()
	var want []string
	for _, c := range []struct{ method, target, want string }{
		{"GET", "/key/a", "404 /key/{key}"},
		{"PUT", "/key/b", "200 /key/{key}"},
		{"GET", "/keys?prefix=a", "200 /keys"},
		{"DELETE", "/key", "400 /key"},
		{"GET", "/users/anna", "404 /users/{name}"},
		{"GET", "/metrics", "404 /metrics"},
		{"GET", "/nothing", "404 "},
	} {
		send(h, c.method, c.target, "", "")
		want = append(want, c.want)
	}
	if !slices.Equal(got, want) {
		t.Errorf("it told of\n%q, want\n%q", got, want)
	}
}

func TestActivity(t *testing.T) {
	at1 := newHandler(newStateNode(), testOptions{Now: func() time.Time { return time.Unix(1000, 0) }})
	leader := serveHandler(t, at1)
	at2 := newHandler(newFake("n2").follow(at("n1", leader)), testOptions{})
	follower := serveHandler(t, at2)

	streamed := openStream(t, leader)
	for _, o := range []mux.Operation{
		{Method: http.MethodPut, Target: "/key/a", Body: []byte("1")},
		{Method: http.MethodPut, Target: "/key/b", Body: []byte("1")},
		{Method: http.MethodGet, Target: "/key/a", Fields: mux.Fields(nil).With("Accept", api.TypeBytes)},
		{Method: http.MethodGet, Target: "/keys"}, // counts as a request
	} {
		if r, err := streamed.Do(t.Context(), &o, time.Time{}); err != nil || r.Status != http.StatusOK {
			t.Fatalf("%s %s: %v, %v", o.Method, o.Target, r, err)
		}
	}
	if resp, body := callServer(t, "GET", leader.URL+"/backup", ""); resp.StatusCode != http.StatusOK {
		t.Fatal(body)
	}
	if got, want := at1.Activity(), (Activity{StreamWrites: 2, StreamReads: 1, BackedUp: time.Unix(1000, 0)}); got != want {
		t.Errorf("the leader has %+v, want %+v", got, want)
	}

	for range 3 {
		callServer(t, "DELETE", follower.URL+"/key/a", "")
	}
	leader.CloseClientConnections()
	leader.Close()
	callServer(t, "DELETE", follower.URL+"/key/a", "")
	if got := at2.Activity(); got.Forwarded != 3 || got.Unforwarded != 1 {
		t.Errorf("the follower has %+v, want 3 requests that the leader answered and one that it did not", got)
	}
}

// traced records the calls to a [Trace].
type traced struct {
	mu  sync.Mutex
	all []any
}

func (d *traced) add(what any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.all = append(d.all, what)
}

func (d *traced) expect(t *testing.T, want ...any) {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	if !reflect.DeepEqual(d.all, want) {
		t.Errorf("it was told\n%v, want\n%v", d.all, want)
	}
	d.all = nil
}

// trace traces every request that has a traceparent.
func (d *traced) trace() *Trace {
	type key struct{}
	return &Trace{
		Choose: func(_, parent string) bool { return parent != "" },
		Begin: func(r *http.Request, route string, _ bool) (context.Context, func(TraceEnd)) {
			parent := r.Header.Get("traceparent")
			if parent == "" {
				return nil, nil
			}
			d.add(parent + " " + r.Method + " " + route)
			return context.WithValue(r.Context(), key{}, parent), func(e TraceEnd) { d.add(e) }
		},
		PassOn: func(ctx context.Context, leader node.Peer) (http.Header, func(int, error)) {
			parent, has := ctx.Value(key{}).(string)
			if !has {
				return nil, nil
			}
			return http.Header{"Traceparent": {parent + ">" + leader.ID}}, func(status int, err error) {
				d.add(status)
				if err != nil {
					d.add(errors.As(err, new(*leaderlink.NotServedError)))
				}
			}
		},
		Wait: func(ctx context.Context, o node.ReadOptions) func(error) {
			if ctx.Value(key{}) == nil {
				return nil
			}
			return func(error) { d.add(o.Consistency) }
		},
	}
}

// A traced request propagates its trace to the leader, and others do not.
func TestTrace(t *testing.T) {
	var atLeader, atFollower traced
	leader := serve(t, newStateNode(), testOptions{Trace: atLeader.trace()})
	follower := newFake("n2").follow(at("n1", leader))
	s := serve(t, follower, testOptions{Trace: atFollower.trace()})
	ask := func(method, target, parent string) {
		t.Helper()
		r, err := http.NewRequest(method, s.URL+target, strings.NewReader(bodyOf[method]))
		if err != nil {
			t.Fatal(err)
		}
		if parent != "" {
			r.Header.Set("traceparent", parent)
		}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
	}
	written := TraceEnd{Status: http.StatusOK, Revision: 1}
	ask(http.MethodPut, "/key/a", "p")
	atFollower.expect(t, "p PUT /key/{key}", http.StatusOK, written)
	atLeader.expect(t, "p>n1 PUT /key/{key}", written)

	ask(http.MethodPut, "/key/a", "")
	atFollower.expect(t)
	atLeader.expect(t)

	ask(http.MethodPut, "/key/a?x=1", "p")
	atFollower.expect(t, "p PUT /key/{key}", TraceEnd{Status: http.StatusBadRequest, Code: api.CodeUnsupportedParameter})

	ask(http.MethodGet, "/key/a?consistency=linearizable", "p")
	atFollower.expect(t, "p GET /key/{key}", node.ReadLinearizable, TraceEnd{Status: http.StatusNotFound, Code: api.CodeKeyNotFound})
	atLeader.expect(t)

	// A handler that still had a connection to a closed leader might send on it, with an unknown outcome.
	s = serve(t, follower, testOptions{Trace: atFollower.trace(), Dial: refuseConn})
	ask(http.MethodPut, "/key/a", "p")
	atFollower.expect(t, "p PUT /key/{key}", 0, true, TraceEnd{Status: http.StatusServiceUnavailable, Code: api.CodeLeaderUnreachable})
}

// On a stream, only sampled operations are served individually and traced.
func TestTraceOnStream(t *testing.T) {
	var told traced
	c := openStream(t, serve(t, newStateNode(), testOptions{Trace: told.trace()}))
	for _, fields := range []mux.Fields{nil, mux.Fields(nil).With("Traceparent", "p")} {
		o := &mux.Operation{Method: http.MethodPut, Target: "/key/a", Fields: fields}
		if r, err := c.Do(t.Context(), o, time.Time{}); err != nil || r.Status != http.StatusOK {
			t.Fatal(r, err)
		}
	}
	told.expect(t, "p PUT /key/{key}", TraceEnd{Status: http.StatusOK, Revision: 2})
}

// lines are those of an audit log.
type lines struct {
	mu  sync.Mutex
	all []string
}

func (l *lines) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, string(bytes.TrimSpace(line)))
	return len(line), nil
}

// take returns the lines that came since the last time.
func (l *lines) take() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	taken := l.all
	l.all = nil
	return taken
}

// audited gives each of the two nodes of s its own audit log.
func (s *secured) audited(t *testing.T) (atLeader, elsewhere *lines) {
	t.Helper()
	serveWith := func(n Node, o testOptions) (*httptest.Server, *lines) {
		l := &lines{}
		o.Audit = audit.New(slog.New(audit.NewJSON(l)))
		return serveHandler(t, newHandler(n, o)), l
	}
	s.atLeader, atLeader = serveWith(s.stateNode, s.options(s.stateNode))
	s.follower.follow(at("n1", s.atLeader))
	s.elsewhere, elsewhere = serveWith(followingNode{s.follower}, s.options(s.follower))
	return atLeader, elsewhere
}

func TestAudit(t *testing.T) {
	s := newSecured(t)
	s.setPassword(t, "anna's secret")
	for _, test := range []struct{ as, method, target, body, want string }{
		{"anna", "PUT", "/key/a", "1", ""},
		{"anna", "GET", "/users/anna", "", ""},
		{"anna", "GET", "/key/anone", "", ""},
		{"anna", "PUT", "/key/a?x=1", "1", ""},
		{"ben", "PUT", "/key/a", "1", `refused ben PUT /key/a 403 forbidden`},
		{"ben", "GET", "/key/a", "", `refused ben GET /key/a 403 forbidden`},
		{"nobody", "GET", "/key/a", "", `refused  GET /key/a 401 unauthorized`},
		{"root", "POST", "/users", `{"name":"carl","password":"carl's secret","roles":["a"]}`, `changed root POST /users 200  {"name":"carl","roles":["a"]}`},
		{"root", "POST", "/users", `{"name":"carl","password":"carl's secret"}`, `not_changed root POST /users 409 user_exists {"name":"carl"}`},
		{"root", "POST", "/users", `{"name":"carl's secret","pasword":"carl's secret"}`, `not_changed root POST /users 400 unknown_field`},
		{"anna", "DELETE", "/users/carl", "", `refused anna DELETE /users/carl 403 forbidden`},
		{"root", "PUT", "/users/carl/password", `{"password":"carl's secret"}`, `changed root PUT /users/carl/password 200`},
		{"root", "PUT", "/users/carl/roles/a", "", `changed root PUT /users/carl/roles/a 200`},
		{"root", "POST", "/roles/a/grant", `{"right":"backup"}`, `changed root POST /roles/a/grant 200  {"right":"backup"}`},
		{"root", "POST", "/tokens", `{"name":"night","ttl":60}`, `changed root POST /tokens 200  {"name":"night","ttl":60}`},
		{"anna", "PATCH", "/settings", `{"max_operations":7}`, `changed anna PATCH /settings 200  {"max_operations":7}`},
		{"anna", "POST", "/revert?key=a9", `{"to_revision":1,"dry_run":true}`, ""},
		{"anna", "POST", "/revert?key=a9", `{"to_revision":1}`, `changed anna POST /revert?key=a9 200  {"to_revision":1}`},
		{"anna", "DELETE", "/history?prefix=a9", "", `changed anna DELETE /history?prefix=a9 200`},
		{"ben", "DELETE", "/keys?prefix=a9", "", `refused ben DELETE /keys?prefix=a9 403 forbidden`},
		{"ben", "DELETE", "/quotas?prefix=a9", "", `refused ben DELETE /quotas?prefix=a9 403 forbidden`},
		{"ben", "POST", "/archives?name=s3", "", `refused ben POST /archives?name=s3 403 forbidden`},
		{"anna", "DELETE", "/history?key=a9&token=secret", "", `not_changed anna DELETE /history?key=a9 400 unsupported_parameter`},
		{"anna", "POST", "/nothing", "", ""},
		{"anna", "POST", "/status", "", ""},
		{"anna", "DELETE", "/cluster/n3", "", `changed anna DELETE /cluster/n3 200`},
		{"nobody", "POST", "/login", `{"name":"anna","password":"anna's secret"}`, `changed anna POST /login 200  {"name":"anna"}`},
		{"nobody", "POST", "/login", `{"name":"anna","password":"another secret"}`, `login_failed anna POST /login 401 unauthorized`},
		{"nobody", "POST", "/login", `{"name":"anna's secret","password":"x"}`, `login_failed  POST /login 401 unauthorized`},
	} {
		leader, follower := s.audited(t) // a trail omits a client's refusals beyond five per second
		for where, at := range map[string]struct {
			server    *httptest.Server
			its, none *lines
		}{"the leader": {s.atLeader, leader, follower}, "the follower": {s.elsewhere, follower, leader}} {
			if where == "the leader" && test.target == "/users" && strings.HasPrefix(test.want, "changed") {
				continue // there can be one
			}
			if resp, _ := askAs(t, at.server, test.method, test.target, s.bearer[test.as], test.body); resp.StatusCode >= 500 {
				t.Fatalf("%s %s at %s: %s", test.method, test.target, where, resp.Status)
			}
			got := at.its.take()
			if test.want == "" && len(got) == 0 {
				continue
			}
			if len(got) != 1 || brief(t, got[0]) != test.want {
				t.Errorf("%s %s at %s wrote\n%s, want\n%s", test.method, test.target, where, got, test.want)
			}
			if others := at.none.take(); len(others) > 0 {
				t.Errorf("%s %s at %s: the other node wrote %s", test.method, test.target, where, others)
			}
			if strings.Contains(strings.Join(got, ""), "secret") {
				t.Errorf("a secret is in %s", got)
			}
		}
	}
}

func TestOnlyRoutineWritesAreNotAudited(t *testing.T) {
	var got []string
	for path, res := range newHandler(newStateNode(), testOptions{}).routes.named() {
		for method := range strings.SplitSeq(res.allow, ", ") {
			if r := httptest.NewRequest(method, path, nil); !isRead(r) && !isAdminRequest(res, r) {
				got = append(got, path+" "+method)
			}
		}
	}
	want := []string{
		"/archives POST", "/call POST", "/key POST", "/key/{key} DELETE", "/key/{key} PUT", "/keys DELETE",
		"/leases POST", "/leases/{id} DELETE", "/leases/{id}/keepalive POST", "/restore/{id} DELETE", "/restore/{id} PUT",
		"/sessions POST", "/sessions/{id} DELETE", "/stream POST", "/token-use POST", "/txn POST", "/watch POST",
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("got\n%q, want\n%q", got, want)
	}
}

// A client that has to learn the count of answered writes first makes one change, and no failed one.
func TestAuditOmitsExpiredIdempotencyKey(t *testing.T) {
	s := newSecured(t)
	leader, _ := s.audited(t)
	change := func(key, answered string, want int) string {
		t.Helper()
		headers := s.bearer["root"] + "\nIdempotency-Key: " + key + answered
		resp, body := askAs(t, s.atLeader, "PATCH", "/settings", headers, `{"idempotency_requests":1}`)
		if resp.StatusCode != want {
			t.Fatalf("%s: got %s %s, want %d", key, resp.Status, body, want)
		}
		return resp.Header.Get(api.HeaderAnswered)
	}
	for _, key := range []string{"a", "b", "c"} {
		change(key, "", 200)
	}
	leader.take()
	answered := change("d", "\nKeyval-Answered: 0", 422)
	change("d", "\nKeyval-Answered: "+answered, 200)
	if got := leader.take(); len(got) != 1 || !strings.HasPrefix(brief(t, got[0]), "changed ") {
		t.Errorf("got %s, want one change", got)
	}
}

// brief abbreviates a line.
func brief(t *testing.T, line string) string {
	t.Helper()
	var e struct {
		Event, User, Request, Code, From string
		Status                           json.Number
		Details                          json.RawMessage
	}
	if err := json.Unmarshal([]byte(line), &e); err != nil || !strings.HasPrefix(e.From, "127.0.0.1:") {
		t.Errorf("%s: %v", line, err)
	}
	return strings.TrimSpace(strings.Join([]string{e.Event, e.User, e.Request, e.Status.String(), e.Code, string(e.Details)}, " "))
}

// Refused stream operations are logged like refused requests.
func TestAuditOfStreams(t *testing.T) {
	s := newSecured(t)
	leader, _ := s.audited(t)
	var streams openStreams
	if status, body := streams.do(t, s.atLeader, s.bearer["ben"], mux.Operation{Method: "PUT", Target: "/key/a", Body: []byte("1")}); status != 403 {
		t.Fatalf("ben is answered %d %s", status, body)
	}
	for begun := time.Now(); ; time.Sleep(time.Millisecond) {
		if slices.ContainsFunc(leader.take(), func(l string) bool {
			return strings.HasPrefix(brief(t, l), "refused ben") && strings.Contains(l, `"status":403`)
		}) {
			break
		}
		if time.Since(begun) > time.Minute {
			t.Fatal("it does not say that ben was refused")
		}
	}
}

// Every field of an administrative request is classified as secret or not. Classify new fields
// here.
func TestAuditKnowsEachField(t *testing.T) {
	secrets := []string{"password", "password_hash", "current", "token"}
	var d struct {
		Paths map[string]map[string]struct {
			RequestBody struct {
				Content map[string]struct{ Schema json.RawMessage }
			}
		}
		Components struct {
			Schemas map[string]struct{ Properties map[string]any }
		}
	}
	if err := json.Unmarshal(openAPI, &d); err != nil {
		t.Fatal(err)
	}
	looked, routes := 0, newHandler(newStateNode(), testOptions{}).routes.named()
	for path, calls := range d.Paths {
		for method, c := range calls {
			if path == "/settings" || !isAdminRequest(routes[path], httptest.NewRequest(strings.ToUpper(method), path, nil)) {
				continue
			}
			for _, content := range c.RequestBody.Content {
				var schema struct {
					Ref        string `json:"$ref"`
					Properties map[string]any
				}
				if err := json.Unmarshal(content.Schema, &schema); err != nil {
					t.Fatal(err)
				}
				if schema.Ref != "" {
					schema.Properties = d.Components.Schemas[strings.TrimPrefix(schema.Ref, "#/components/schemas/")].Properties
				}
				for name := range schema.Properties {
					looked++
					if auditedFields[name] == slices.Contains(secrets, name) {
						t.Errorf("%s %s takes %s: is it a secret?", method, path, name)
					}
				}
			}
		}
	}
	if looked < 15 {
		t.Errorf("only %d fields were found", looked)
	}
}
