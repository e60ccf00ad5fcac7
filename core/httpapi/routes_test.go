package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
)

// described is what the tests read of openapi.json.
type described struct {
	Paths      map[string]map[string]describedCall
	Components struct{ Parameters map[string]describedParameter }
}

type describedCall struct {
	Parameters []struct {
		Ref string `json:"$ref"`
	}
	RequestBody any
	Responses   map[string]any
}

type describedParameter struct{ Name, In string }

var description = sync.OnceValue(func() (d described) {
	if err := json.Unmarshal(openAPI, &d); err != nil {
		panic(err)
	}
	return d
})

// find is the call that a request makes, if there is one.
func (d described) find(method, target string) (name string, c describedCall, found bool) {
	path, _, _ := strings.Cut(target, "?")
	for template := range d.Paths {
		if _, managed := matches(template, path); managed && strings.Contains(template, "{name}") {
			path = template
		}
	}
	for prefix, template := range map[string]string{"/key/": "/key/{key}", "/cluster/": "/cluster/{id}", "/leases/": "/leases/{id}", "/sessions/": "/sessions/{id}", "/tokens/": "/tokens/{id}", "/restore/": "/restore/{id}"} {
		if strings.HasPrefix(path, "/leases/") && strings.HasSuffix(path, "/keepalive") {
			path = "/leases/{id}/keepalive"
			break
		}
		if len(path) > len(prefix) && strings.HasPrefix(path, prefix) {
			path = template
		}
	}
	c, found = d.Paths[path][strings.ToLower(method)]
	return method + " " + path, c, found
}

// checkDescribed fails for a response that openapi.json does not describe.
func checkDescribed(t *testing.T, method, target string, status int) {
	t.Helper()
	name, c, found := description().find(method, target)
	if _, foreseen := c.Responses[strconv.Itoa(status)]; found && !foreseen {
		t.Errorf("openapi.json does not have the answer %d of %s", status, name)
	}
}

// names lists the parameters of calls in one location, without duplicates.
func (d described) names(in string, calls ...describedCall) []string {
	all := map[string]bool{}
	for _, c := range calls {
		for _, p := range c.Parameters {
			if known := d.Components.Parameters[strings.TrimPrefix(p.Ref, "#/components/parameters/")]; known.In == in {
				all[known.Name] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// The document has every path, with its methods, query parameters and headers,
// and no other.
func TestOpenAPIListsEveryCall(t *testing.T) {
	d, h := description(), newHandler(newStateNode(), testOptions{})
	offered := h.routes.named()
	for _, path := range []string{leaderlink.PathReadIndex, pathChecksums, leaderlink.PathTokenUse, leaderlink.PathCall} { // are for other nodes
		delete(offered, path)
	}
	if got, want := slices.Sorted(maps.Keys(d.Paths)), slices.Sorted(maps.Keys(offered)); !slices.Equal(got, want) {
		t.Fatalf("openapi.json has the paths\n%q, and the handler\n%q", got, want)
	}
	for path, calls := range d.Paths {
		res := offered[path]
		methods := strings.Split(strings.ToLower(strings.Replace(res.allow, "GET, HEAD", "GET", 1)), ", ")
		slices.Sort(methods)
		if got := slices.Sorted(maps.Keys(calls)); !slices.Equal(got, methods) {
			t.Errorf("%s: openapi.json has %q, and the handler %q", path, got, methods)
		}
		writes := maps.Clone(calls)
		delete(writes, "get")
		for _, c := range []struct {
			what      string
			got, want []string
		}{
			{"parameters of GET", d.names("query", calls["get"]), res.params},
			{"parameters of writes", d.names("query", slices.Collect(maps.Values(writes))...), res.writeParams},
			{"headers of writes", d.names("header", slices.Collect(maps.Values(writes))...), res.headers},
		} {
			if want := slices.Sorted(slices.Values(c.want)); !slices.Equal(c.got, want) {
				t.Errorf("%s, %s: openapi.json has %q, and the handler %q", path, c.what, c.got, want)
			}
		}
	}
}

func TestNotFoundListsDocumentedPaths(t *testing.T) {
	roots := map[string]bool{}
	for path := range description().Paths {
		roots["/"+strings.Split(path, "/")[1]] = true
	}
	want := "keyval serves " + strings.Join(slices.Sorted(maps.Keys(roots)), ", ") + ";"
	w := call(newHandler(newStateNode(), testOptions{}), "GET", "/nothing", "")
	if w.Code != http.StatusNotFound || !strings.Contains(w.Body.String(), want) {
		t.Errorf("got %d %s, want 404 with %q", w.Code, w.Body, want)
	}
}

// Each call answers as the document says, with every parameter that it lists.
func TestResponsesMatchOpenAPI(t *testing.T) {
	n := newStateNode()
	d, h := description(), newHandler(n, testOptions{
		Credentials: credentials.NewChecker(credentials.Config{Rules: n.Access}), Encryption: changeable{},
		Metrics:  http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) }),
		Diagnose: func(context.Context) api.Diagnostics { return api.Diagnostics{} },
		Overview: func(context.Context, bool) api.Overview { return api.Overview{} },
		Timeline: func(context.Context, api.TimelineQuery, []string) api.Timeline {
			return api.Timeline{Outages: []api.Outage{}, Events: []api.TimelineEvent{}, Points: []api.Point{}, Members: []api.MemberTimeline{}}
		},
	})
	defer h.stop()
	called, login, backup := map[string]bool{}, "", backupOf(t, fsm.New())
	for _, c := range []struct{ method, target, headers, body string }{
		{"POST", "/key", "Idempotency-Key: a", `{"a":"1"}`},
		{"PUT", "/key/b", "If-None-Match: *\nIdempotency-Key: b", "1"},
		{"GET", "/key/b?rev=2&consistency=stale&max_stale=1h&min_revision=1", `If-None-Match: "9"`, ""},
		{"GET", "/keys?prefix=b&limit=1&keys_only=true&count_only=false&rev=2&consistency=leader&max_stale=1h&min_revision=1", "", ""},
		{"GET", "/keys?from=a&to=b", "", ""},
		{"GET", "/keys?newest_before=2&keys_only", "", ""},
		{"GET", "/keys?prefix=&delimiter=/&keys_only", "", ""},
		{"POST", "/txn", "Idempotency-Key: c", `{"success":[{"op":"get","key":"a"}]}`},
		{"POST", "/txn", "", `{"success":[{"op":"get_range","prefix":"a"},{"op":"txn","txn":{"success":[{"op":"put","key":"a","keep_value":true,"previous":true}]}}]}`},
		{"DELETE", "/key/b?prev=true", "If-Match: \"2\"\nIf-None-Match: \"1\"\nIdempotency-Key: d", ""},
		{"DELETE", "/keys?from=a&to=b", "Idempotency-Key: e", ""},
		{"DELETE", "/keys?prefix=b", "", ""},
		{"GET", "/history?key=a&since=1&until_revision=2&limit=1&keys_only", "", ""},
		{"GET", "/diff?prefix=a&since_revision=1", "", ""},
		{"POST", "/revert?key=a", "Keyval-Message: undo", `{"to_revision":1,"dry_run":true}`},
		{"DELETE", "/history?key=z", "", ""},
		{"POST", "/leases", "Idempotency-Key: f", `{"ttl":30}`},
		{"GET", "/leases?consistency=leader", "", ""},
		{"POST", "/leases/1/keepalive", "Idempotency-Key: g", ""},
		{"GET", "/leases/1?consistency=leader", "", ""},
		{"DELETE", "/leases/1", "Idempotency-Key: h", ""},
		{"POST", "/sessions", "Idempotency-Key: i", ""},
		{"PUT", "/key/c", "Keyval-Session: 2/1/0", "1"},
		{"DELETE", "/sessions/2", "Idempotency-Key: j", ""},
		{"POST", "/stream", "", ""},
		{"POST", "/watch", "", ""},
		{"GET", "/watch?prefix=a&since=0&wait=1m", "", ""},
		{"GET", "/settings?consistency=leader", "", ""},
		{"PATCH", "/settings", "Idempotency-Key: k", `{"max_operations":256}`},
		{"PUT", "/quotas?prefix=a", "Idempotency-Key: l", `{"max_bytes":10000,"max_keys":100}`},
		{"GET", "/quotas?consistency=leader", "", ""},
		{"GET", "/usage?prefix=a&limit=5", "", ""},
		{"DELETE", "/quotas?prefix=a", "Idempotency-Key: m", ""},
		{"POST", "/archives", "Idempotency-Key: archive", `{"name":"a","keep_seconds":60,"to":"2000-01-01T00:00:00Z","error":"full"}`},
		{"GET", "/status", "", ""},
		{"DELETE", "/archives?name=a", "Idempotency-Key: forget", ""},
		{"GET", "/log?after=1", "", ""},
		{"GET", "/log/base", "", ""},
		{"GET", "/encryption", "", ""},
		{"PUT", "/encryption", "", `{"goal":"accept"}`},
		{"GET", "/access?consistency=leader", "", ""},
		{"PATCH", "/access", "", `{"enforced":false}`},
		{"POST", "/roles", "", `{"name":"app","permissions":[{"access":"read","prefix":"app/"}],"rights":["metrics"]}`},
		{"GET", "/roles?consistency=leader", "", ""},
		{"GET", "/roles/app", "", ""},
		{"POST", "/roles/app/grant", "", `{"permission":{"access":"write","key":"a"},"right":"backup"}`},
		{"POST", "/roles/app/revoke", "", `{"right":"backup"}`},
		{"POST", "/users", "", `{"name":"anna","password":"secret"}`},
		{"GET", "/users?consistency=leader", "", ""},
		{"GET", "/users/anna", "", ""},
		{"PUT", "/users/anna/password", "", `{"password":"another"}`},
		{"PUT", "/users/anna/roles/app", "", ""},
		{"DELETE", "/users/anna/roles/app", "", ""},
		{"POST", "/login", "", `{"name":"anna","password":"another"}`},
		{"GET", "/login", "", ""},
		{"DELETE", "/login", "Authorization: Bearer LOGIN", ""},
		{"POST", "/tokens", "", `{"user":"anna","ttl":60}`},
		{"GET", "/tokens?all=true", "", ""},
		{"DELETE", "/tokens/5", "", ""},
		{"DELETE", "/users/anna", "", ""},
		{"DELETE", "/roles/app", "", ""},
		{"GET", "/status", "", ""},
		{"GET", "/cluster", "", ""},
		{"PATCH", "/cluster/n2", "", `{"drained":true}`},
		{"DELETE", "/cluster/n2?force=true", "", ""},
		{"POST", "/join", "", `{"id":"n2","addr":"h:1"}`},
		{"POST", "/leader", "", `{"id":"n1"}`},
		{"GET", "/healthz", "", ""},
		{"GET", "/readyz", "", ""},
		{"GET", "/metrics", "", ""},
		{"GET", "/diagnostics", "", ""},
		{"GET", "/overview", "", ""},
		{"GET", "/timeline?since=0&until=2026-12-23T03:10:00Z&step=10&points=5&limit=1&local=true", "", ""},
		{"GET", "/backup?consistency=stale&max_stale=1h&min_revision=1", "", ""},
		{"PUT", "/restore/1?offset=0", "", backup},
		{"POST", "/restore/1", "", fmt.Sprintf(`{"size":%d,"access":false}`, len(backup))},
		{"DELETE", "/restore/1", "", ""},
		{"GET", "/openapi.json", "", ""},
		{"POST", "/compact", "Idempotency-Key: o", `{"revision":2}`},
	} {
		w := send(h, c.method, c.target, strings.Replace(c.headers, "LOGIN", login, 1), c.body)
		if w.Code != 200 {
			t.Errorf("%s %s: got %d %s, want 200", c.method, c.target, w.Code, w.Body)
		}
		checkDescribed(t, c.method, c.target, w.Code)
		if c.method+c.target == "POST/login" {
			var token api.Token
			if err := json.Unmarshal(w.Body.Bytes(), &token); err != nil {
				t.Fatal(err)
			}
			login = token.Secret
		}
		name, _, _ := d.find(c.method, c.target)
		called[name] = true
	}
	for path, calls := range d.Paths {
		for method := range calls {
			if name := strings.ToUpper(method) + " " + path; !called[name] {
				t.Errorf("nothing here calls %s", name)
			}
		}
	}
}

// No call ignores what a client asks for in a body.
func TestBodiesAreNotIgnored(t *testing.T) {
	n := newStateNode()
	h := newHandler(n, testOptions{Credentials: credentials.NewChecker(credentials.Config{Rules: n.Access})})
	defer h.stop()
	run(t, h, []step{{"PUT", "/key/1", "", "old", 200, `{"revision":1}`, `"1"`}, {"PUT", "/key/1", "", "new", 200, `{"revision":2}`, `"2"`}})
	arguments := strings.NewReplacer("{key}", "1", "{id}", "1", "{name}", "1", "{role}", "1")
	queries := map[string]string{"/keys": "?prefix=1", pathHistory: "?key=1", pathRevert: "?key=1"}
	for path, calls := range description().Paths {
		for method, c := range calls {
			method = strings.ToUpper(method)
			want := []string{api.CodeUnsupportedBody}
			switch name := method + " " + path; {
			case h.routes.named()[path].anyQuery, name == "PUT /key/{key}", name == "PUT /restore/{id}", path == pathStream, name == "POST /watch":
				continue // probes, and bodies that are not JSON
			case c.RequestBody != nil:
				want = []string{api.CodeUnknownField, api.CodeInvalidType, api.CodeInvalidSetting, api.CodeInvalidTTL}
			}
			ctx, cancel := context.WithCancel(t.Context())
			cancel() // ends a watch
			w := httptest.NewRecorder()
			query := queries[path]
			if path == "/quotas" && method != "GET" {
				query = "?prefix=1"
			}
			h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, method, arguments.Replace(path)+query, strings.NewReader(`{"if_unused":true}`)))
			var p api.Problem
			if _ = json.Unmarshal(w.Body.Bytes(), &p); w.Code != 400 || !slices.Contains(want, p.Code) {
				t.Errorf("%s %s: got %d %.200s, want 400 with one of %q", method, path, w.Code, w.Body, want)
			}
		}
	}
	run(t, h, []step{
		{"DELETE", "/history?key=1", "", `{"dry_run":true}`, 400, api.CodeUnsupportedBody, ""},
		{"DELETE", "/history?key=1", "", strings.Repeat(" ", 100) + `{"dry_run":true}`, 400, api.CodeUnsupportedBody, ""},
		{"GET", "/key/1?at_revision=1", "", "null", 200, `{"1":"old"}`, `"01"`},
		{"DELETE", "/key/1", "", "{ }\r\n", 200, `{"revision":3,"deleted":1}`, ""},
	})
}

// Leaving these parameters out would make a key permanent, or a write unconditional.
func TestParametersOfOtherStoresGetAdvice(t *testing.T) {
	for query, want := range map[string]string{
		"ttl=30": "POST /leases", "TTL=30": "POST /leases", "Lease=3": "?lease=ID", "lease_id=3": "?lease=ID", "lease=3": "GET /leases/ID",
		"cas=4": "If-Match", "raw": "KEY?raw", "recurse": "/keys?prefix=", "x": "leave it out",
	} {
		err := checkQuery(httptest.NewRequest(http.MethodPut, "/key/k?"+query, nil), &resource{})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("?%s: got %v, want advice with %q", query, err, want)
		}
	}
	w := call(newHandler(newFake("n1"), testOptions{}), "POST", "/txn", `{"success":[{"op":"put","key":"a","value":"b","ttl":3}]}`)
	if got := w.Body.String(); !strings.Contains(got, "POST /leases") {
		t.Errorf("a put with a TTL: got %s, want advice on leases", got)
	}
}

// Generated clients group calls by their tags, and accept anything for a body without a schema.
func TestOpenAPIHasTagsAndSchemas(t *testing.T) {
	type tag struct{ Name string }
	type body struct {
		Content map[string]struct{ Schema map[string]any }
	}
	var document struct {
		Tags  []tag
		Paths map[string]map[string]struct {
			Tags        []string
			RequestBody body
			Responses   map[string]body
		}
	}
	if err := json.Unmarshal(openAPI, &document); err != nil {
		t.Fatal(err)
	}
	for path, calls := range document.Paths {
		for method, c := range calls {
			if len(c.Tags) != 1 || !slices.Contains(document.Tags, tag{c.Tags[0]}) {
				t.Errorf("%s %s has the tags %q, want one of %v", method, path, c.Tags, document.Tags)
			}
			for _, b := range append(slices.Collect(maps.Values(c.Responses)), c.RequestBody) {
				for name, content := range b.Content {
					if len(content.Schema) == 0 {
						t.Errorf("%s %s has no schema for %s", method, path, name)
					}
				}
			}
		}
	}
}

// Tools reject the whole document if one reference is dangling.
func TestOpenAPIReferencesResolve(t *testing.T) {
	var document any
	if err := json.Unmarshal(openAPI, &document); err != nil {
		t.Fatal(err)
	}
	found := 0
	var visit func(any)
	visit = func(v any) {
		switch v := v.(type) {
		case []any:
			for _, one := range v {
				visit(one)
			}
		case map[string]any:
			for name, one := range v {
				if ref, is := one.(string); is && name == "$ref" {
					at := document
					for part := range strings.SplitSeq(strings.TrimPrefix(ref, "#/"), "/") {
						in, _ := at.(map[string]any)
						at = in[part]
					}
					if found++; at == nil {
						t.Errorf("%s leads nowhere", ref)
					}
				}
				visit(one)
			}
		}
	}
	visit(document)
	if found < 100 {
		t.Errorf("only %d references were looked at", found)
	}
}

// A browser sends the origin of a request; curl and other nodes do not.
func TestCrossOriginRequests(t *testing.T) {
	for name, c := range map[string]struct {
		header, value string
		refused       bool
	}{
		"another site":             {"Sec-Fetch-Site", "cross-site", true},
		"a sibling host":           {"Sec-Fetch-Site", "same-site", true},
		"a page of the node's own": {"Sec-Fetch-Site", "same-origin", false},
		"the user":                 {"Sec-Fetch-Site", "none", false},
		"an older browser":         {"Origin", "http://evil.example", true},
		"a sandboxed page":         {"Origin", "null", true},
		"its own, older browser":   {"Origin", "http://node0:11000", false},
		"no browser":               {"User-Agent", "curl/8.0", false},
	} {
		for _, call := range []struct{ method, path, body string }{
			{"POST", "/key", `{"a":"1"}`},
			{"DELETE", "/key/a", ""},
			{"PUT", "/key/a", "1"},
			{"POST", "/txn", `{"success":[{"op":"put","key":"a","value":"1"}]}`},
			{"DELETE", "/keys?prefix=a", ""},
			{"POST", "/join", `{"id":"a","addr":"b:1"}`},
			{"DELETE", "/cluster/a", ""},
			{"GET", "/key/a", ""},
		} {
			n := newFake("n1")
			n.keys["a"] = node.Read{Value: fsm.ValueOf([]byte("1")), Found: true}
			r := httptest.NewRequest(call.method, "http://node0:11000"+call.path, strings.NewReader(call.body))
			r.Header.Set(c.header, c.value)
			w := httptest.NewRecorder()
			newHandler(n, testOptions{}).ServeHTTP(w, r)
			if c.refused && call.method != http.MethodGet {
				wantProblem(t, w.Code, w.Header(), w.Body.String(), 403, api.CodeCrossOrigin)
				if n.proposed()+len(n.joins)+len(n.removals) != 0 {
					t.Errorf("%s: %s %s reached the node", name, call.method, call.path)
				}
			} else if w.Code != http.StatusOK {
				t.Errorf("%s: %s %s: got %d %s", name, call.method, call.path, w.Code, w.Body)
			}
		}
	}
}
