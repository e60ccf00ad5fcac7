package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node"
)

func TestQuotas(t *testing.T) {
	h := newHandler(newStateNode(), testOptions{})
	defer h.stop()
	for _, step := range []struct {
		method, target, body string
		status               int
		says                 string
	}{
		{"PUT", "/key/a/1", "1", 200, ""},
		{"PUT", "/quotas?prefix=a/", `{"max_keys":1}`, 200, `"max_keys":1,"keys":1`},
		{"PUT", "/key/a/2", "1", 507, `the prefix \"a/\" beyond its quota of 1 key`},
		{"POST", "/txn", `{"success":[{"op":"put","key":"a/2","value":"1"}]}`, 507, api.CodePrefixQuotaExceeded},
		{"PUT", "/key/a/1", "2", 200, ""},
		{"PUT", "/quotas?prefix=%ff", `{"max_bytes":1}`, 200, `"prefix":"/w=="`},
		{"PUT", "/quotas?prefix=a", `{"max_bytes":-1}`, 400, "max_bytes is out of range or not a whole number"},
		{"PUT", "/quotas?prefix=a", "", 400, "the body is empty; send a JSON object such as"},
		{"GET", "/quotas", "", 200, `{"quotas":[{"prefix":"a/"`},
		{"GET", "/usage", "", 200, `"parts":[{"prefix":"a/","keys":1`},
		{"GET", "/usage?prefix=a/", "", 200, `"parts":[{"prefix":"a/1","is_key":true`},
		{"POST", "/leases", `{"ttl":30}`, 200, ""},
		{"GET", "/usage", "", 200, `"leases":{"count":1,"bytes":64}`},
		{"GET", "/usage?limit=501", "", 400, api.CodeInvalidParameter},
		{"PUT", "/quotas", `{"max_keys":1}`, 400, "needs a prefix"},
		{"PUT", "/quotas?prefix=" + strings.Repeat("x", 257), `{"max_keys":1}`, 400, "longer than 256 bytes"},
		{"PUT", "/quotas?prefix=a/", `{"max_keys":0}`, 400, api.CodeInvalidQuota},
		{"PUT", "/quotas?prefix=a/", `{"max_keys":-1}`, 400, ""},
		{"DELETE", "/quotas?prefix=a", "", 404, api.CodeQuotaNotFound},
		{"DELETE", "/quotas?prefix=a/", "", 200, ""},
		{"PUT", "/key/a/2", "1", 200, ""},
	} {
		if w := call(h, step.method, step.target, step.body); w.Code != step.status || !strings.Contains(w.Body.String(), step.says) {
			t.Errorf("%s %.40s: got %d %s, want %d with %s", step.method, step.target, w.Code, w.Body, step.status, step.says)
		}
	}
}

// No response names a prefix that the user may not read.
func TestPrefixesFollowPermissions(t *testing.T) {
	runVirtual(t, false, func(t *testing.T, g *virtual) {
		const own, other = "annas/", "secret/"
		say := func(ctx context.Context) string {
			visible := VisiblePrefixes(ctx)
			return fmt.Sprint(api.PrefixWarning{Prefix: own}.Redacted(visible), api.PrefixWarning{Prefix: other}.Redacted(visible))
		}
		o := &g.handler.opts
		o.Usage = func() *api.Usage { return &api.Usage{Prefixes: []api.PrefixWarning{{Prefix: own}, {Prefix: other}}} }
		o.Metrics = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = fmt.Fprint(w, say(r.Context())) })
		o.Overview = func(ctx context.Context, _ bool) api.Overview {
			return api.Overview{Health: api.Health{Title: say(ctx)}}
		}
		o.Timeline = func(ctx context.Context, _ api.TimelineQuery, _ []string) api.Timeline {
			return api.Timeline{Events: []api.TimelineEvent{{Message: say(ctx)}}}
		}
		reads := []*commandpb.Permission{{From: []byte("a"), To: []byte("b"), Read: true}}
		g.change(t, command.AddRole(&commandpb.Role{Name: "m", Rights: []commandpb.Right{commandpb.Right_RIGHT_METRICS}, Permissions: reads}))
		g.addUser(t, "carl", "m")
		for _, prefix := range []string{own, other} {
			g.change(t, command.Write(command.Put([]byte(prefix+"key"), nil)))
			g.change(t, command.SetQuota([]byte(prefix), 0, 5))
		}
		for _, path := range []string{"/usage", "/quotas", "/status", "/metrics", "/overview", "/timeline"} {
			for _, user := range []string{"root", "carl"} {
				got := send(g.handler, "GET", path, g.bearer[user], "").Body.String()
				if !strings.Contains(got, own) || strings.Contains(got, other) != (user == "root") || user != "root" && strings.Contains(got, `"total"`) {
					t.Errorf("%s for %s: %s", path, user, got)
				}
			}
		}
		if got := send(g.handler, "GET", "/quotas", g.bearer["anna"], "").Body.String(); !strings.Contains(got, other) {
			t.Errorf("for a user who can set quotas: %s", got)
		}
		g.outdated.Store(&node.ErrTooStale)
		if got := send(g.handler, "GET", "/status", g.bearer["root"], "").Body.String(); strings.Contains(got, other) {
			t.Errorf("by outdated rules: %s", got)
		}
	})
}
