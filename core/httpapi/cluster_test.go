package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
)

func TestStatus(t *testing.T) {
	now := time.Unix(1000, 0)
	h := newHandler(newFake("n1"), testOptions{Version: "v9", Now: func() time.Time { return now }})
	now = now.Add(90 * time.Second)
	w := call(h, "GET", "/status", "")
	var s api.Status
	if err := json.Unmarshal(w.Body.Bytes(), &s); err != nil || w.Code != 200 {
		t.Fatalf("got %d %s, %v", w.Code, w.Body, err)
	}
	if s.UptimeSeconds != 90 || s.Version != "v9" || s.Checksum != "0000000000000abc" || s.Leader == nil || s.Leader.ID != "n1" || s.Node.State != "follower" {
		t.Errorf("got %+v", s)
	}
	w = call(newHandler(newFake("n1").follow(nil), testOptions{}), "GET", "/status", "")
	if strings.Contains(w.Body.String(), "shadow") {
		t.Errorf("without a shadow: got %s", w.Body)
	}
	if !strings.Contains(w.Body.String(), `"leader":null`) {
		t.Errorf("without a leader: got %s", w.Body)
	}
}

func TestStatusReportsShadowStore(t *testing.T) {
	h := newHandler(newFake("n1"), testOptions{Shadow: func() *api.Shadow { return &api.Shadow{LogStore: "pebble", Differences: 3} }})
	w := call(h, "GET", "/status", "")
	if !strings.Contains(w.Body.String(), `"shadow":{"log_store":"pebble","on":false,"writes":0,"reads":0,"skipped_reads":0,"differences":3,`) {
		t.Errorf("got %s", w.Body)
	}
}

func clusterOf(t *testing.T, body string) api.Cluster {
	t.Helper()
	var c api.Cluster
	if err := json.Unmarshal([]byte(body), &c); err != nil {
		t.Fatalf("%v: %s", err, body)
	}
	return c
}

func TestCluster(t *testing.T) {
	now := time.Unix(1000, 0)
	n := newFake("n1")
	n.members = []node.Member{
		{ID: "n1", Role: node.RoleLeader, LastContact: now.Add(-time.Second), Incarnation: 1<<63 + 1},
		{ID: "n2", Role: node.RoleVoter, LastContact: now.Add(-40 * time.Millisecond)},
		{ID: "n3", Role: node.RoleNonvoter},
	}
	s := serve(t, n, testOptions{Now: func() time.Time { return now }})
	_, body := callServer(t, "GET", s.URL+"/cluster", "")
	c := clusterOf(t, body)
	if *c.Members[0].LastContactMS != 0 || *c.Members[1].LastContactMS != 40 || c.Members[2].LastContactMS != nil {
		t.Errorf("last contacts: %s", body)
	}
	if c.Members[0].Incarnation != "8000000000000001" || c.Leader != "n1" || c.ClusterID != "c1" || c.Term != 7 {
		t.Errorf("got %s", body)
	}

	// A follower returns the leader's view while the leader is reachable.
	f := newFake("n2").follow(at("n1", s))
	f.members = []node.Member{{ID: "n1", Role: node.RoleLeader}}
	fs := serve(t, f, testOptions{})
	resp, body := callServer(t, "GET", fs.URL+"/cluster", "")
	if c := clusterOf(t, body); len(c.Members) != 3 || c.Members[1].LastContactMS == nil || resp.Header.Get(api.HeaderNode) != "n1" {
		t.Errorf("through the follower: %s", body)
	}
	fs = serve(t, f, testOptions{Dial: refuseConn})
	resp, body = callServer(t, "GET", fs.URL+"/cluster", "")
	if c := clusterOf(t, body); resp.StatusCode != http.StatusOK || len(c.Members) != 1 || c.Members[0].LastContactMS != nil || resp.Header.Get(api.HeaderNode) != "n2" {
		t.Errorf("without the leader: %d %s", resp.StatusCode, body)
	}
}

func TestJoin(t *testing.T) {
	for _, mode := range []Forward{Proxy, Redirect, Reject} {
		leader, follower, leaderURL, url := pair(t, mode)
		resp, body := callServer(t, "POST", url+"/join", `{"id":"n3","addr":"10.0.0.3:12000","http_addr":"10.0.0.3:11000","cluster_id":"c1","incarnation":"8000000000000001","log_store":"bolt","transport":"tcp","command_version":1,"etcd_id":"2a","peer_urls":"http://a:1,http://b:1","client_urls":"http://c:1"}`)
		var got api.JoinResponse
		if err := json.Unmarshal([]byte(body), &got); err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("%v: got %d %s", mode, resp.StatusCode, body)
		}
		if got.ID != "n3" || got.ClusterID != "c1" || got.Role != "voter" || got.Leader == nil || got.Leader.ID != "n1" {
			t.Errorf("%v: got %s", mode, body)
		}
		want := node.JoinRequest{
			ID: "n3", RaftAddr: "10.0.0.3:12000", HTTPAddr: "10.0.0.3:11000", ClusterID: "c1",
			Incarnation: 1<<63 + 1, LogStore: "bolt", Transport: "tcp", CommandVersion: 1,
			EtcdID: 42, PeerURLs: "http://a:1,http://b:1", ClientURLs: "http://c:1",
		}
		if len(leader.joins) != 1 || len(follower.joins) != 0 || leader.joins[0] != want {
			t.Errorf("%v: the leader got %+v, the follower %+v", mode, leader.joins, follower.joins)
		}
		if resp, body := callServer(t, "POST", leaderURL+"/join", `{"id":"n3","addr":"h:1","announce":true}`); resp.StatusCode != http.StatusAccepted || !strings.Contains(body, "nonvoter") {
			t.Errorf("announced: got %d %s", resp.StatusCode, body)
		}
	}
}

func TestJoinRefuses(t *testing.T) {
	long := strings.Repeat("x", 257)
	for name, c := range map[string]struct {
		body   string
		status int
		code   string
	}{
		"empty":             {``, 400, api.CodeMalformedJSON},
		"malformed":         {`{"id"`, 400, api.CodeMalformedJSON},
		"trailing":          {`{"id":"a","addr":"b"} {}`, 400, api.CodeMalformedJSON},
		"trailing brace":    {`{"id":"a","addr":"b"}}`, 400, api.CodeMalformedJSON},
		"invalid UTF-8":     {"{\"id\":\"\xff\",\"addr\":\"b\"}", 400, api.CodeMalformedJSON},
		"half a pair":       {`{"id":"a","addr":"\ud83d"}`, 400, api.CodeMalformedJSON},
		"a field twice":     {`{"id":"a","addr":"b","addr":"c"}`, 400, api.CodeDuplicateField},
		"wrong type":        {`{"id":1,"addr":"b"}`, 400, api.CodeInvalidType},
		"array":             {`[]`, 400, api.CodeInvalidType},
		"version too large": {`{"id":"a","addr":"b","command_version":4294967296}`, 400, api.CodeInvalidType},
		"unknown field":     {`{"id":"a","addr":"b","role":"voter"}`, 400, api.CodeUnknownField},
		"null":              {`null`, 400, api.RefusedInvalid},
		"no id":             {`{"addr":"b"}`, 400, api.RefusedInvalid},
		"bad etcd id":       {`{"id":"a","addr":"b","etcd_id":"x"}`, 400, api.RefusedInvalid},
		"line break in URL": {`{"id":"a","addr":"b","client_urls":"http://a\n"}`, 400, api.RefusedInvalid},
		"no addr":           {`{"id":"a"}`, 400, api.RefusedInvalid},
		"long id":           {`{"id":"` + long + `","addr":"b"}`, 400, api.RefusedInvalid},
		"longer than -id":   {`{"id":"` + long[:129] + `","addr":"b"}`, 400, api.RefusedInvalid},
		"id with a slash":   {`{"id":"a/b","addr":"b"}`, 400, api.RefusedInvalid},
		"id of dots":        {`{"id":"..","addr":"b"}`, 400, api.RefusedInvalid},
		"id with a dash":    {`{"id":"-force","addr":"b"}`, 400, api.RefusedInvalid},
		"id beyond ASCII":   {`{"id":"knoten\u00e4","addr":"b"}`, 400, api.RefusedInvalid},
		"long log store":    {`{"id":"a","addr":"b","log_store":"` + long + `"}`, 400, api.RefusedInvalid},
		"newline in id":     {`{"id":"a\nb","addr":"b"}`, 400, api.RefusedInvalid},
		"space around":      {`{"id":" a","addr":"b"}`, 400, api.RefusedInvalid},
		"http without host": {`{"id":"a","addr":"b","http_addr":":11000"}`, 400, api.RefusedInvalid},
		"http without port": {`{"id":"a","addr":"b","http_addr":"host"}`, 400, api.RefusedInvalid},
		"http with a zone":  {`{"id":"a","addr":"b","http_addr":"[fe80::1%eth0]:1"}`, 400, api.RefusedInvalid},
		"http with a %":     {`{"id":"a","addr":"b","http_addr":"10.0.0.1%eth0:1"}`, 400, api.RefusedInvalid},
		"Raft with a zone":  {`{"id":"a","addr":"[fe80::1%eth0]:1"}`, 400, api.RefusedInvalid},
		"http port 0":       {`{"id":"a","addr":"b","http_addr":"host:0"}`, 400, api.RefusedInvalid},
		"http with a path":  {`{"id":"a","addr":"b","http_addr":"host/x:80"}`, 400, api.RefusedInvalid},
		"incarnation":       {`{"id":"a","addr":"b","incarnation":"-1"}`, 400, api.RefusedInvalid},
		"too large":         {`{"id":"` + strings.Repeat("x", 5<<20) + `"}`, 413, api.CodeBodyTooLarge},
	} {
		t.Run(name, func(t *testing.T) {
			n := newFake("n1")
			w := call(newHandler(n, testOptions{}), "POST", "/join", c.body)
			wantProblem(t, w.Code, w.Header(), w.Body.String(), c.status, c.code)
			if len(n.joins) != 0 {
				t.Errorf("the node was asked: %+v", n.joins)
			}
		})
	}
}

func TestRefusals(t *testing.T) {
	for code, status := range map[string]int{
		api.RefusedInvalid: 400, api.RefusedIDClash: 409, api.RefusedAddressClash: 409, api.RefusedOtherCluster: 409,
		api.RefusedUnreachable: 422, api.RefusedRemoved: 410, api.RefusedTooOld: 409,
		api.RefusedNotMember: 404, api.RefusedQuorum: 409, api.RefusedLastVoter: 409,
		api.RefusedDrained: 409, api.RefusedBehind: 409,
	} {
		n := newFake("n1")
		refusal := fmt.Errorf("asked: %w", &node.Refusal{Code: code, Detail: "because"})
		n.join = func(context.Context, node.JoinRequest) (node.JoinResult, error) { return node.JoinResult{}, refusal }
		n.remove = func(string, bool) error { return refusal }
		n.changeErr = refusal
		h := newHandler(n, testOptions{})
		for _, w := range []*struct {
			method, path, body string
		}{{"POST", "/join", `{"id":"a","addr":"b"}`}, {"DELETE", "/cluster/a", ""}, {"PATCH", "/cluster/a", `{"drained":true}`}} {
			got := call(h, w.method, w.path, w.body)
			if p := wantProblem(t, got.Code, got.Header(), got.Body.String(), status, code); p.Detail != "because" {
				t.Errorf("detail: got %q", p.Detail)
			}
		}
	}
}

func TestRemove(t *testing.T) {
	leader, follower, _, url := pair(t, Reject)
	var forced []bool
	leader.remove = func(_ string, force bool) error { forced = append(forced, force); return nil }
	for _, path := range []string{"/cluster/n3", "/cluster/n3?force=true", "/cluster/n3?force=false", "/cluster/10.0.0.3:12000%2Fx"} {
		if resp, body := callServer(t, "DELETE", url+path, ""); resp.StatusCode != http.StatusOK || !strings.Contains(body, `"id":`) {
			t.Errorf("%s: got %d %s", path, resp.StatusCode, body)
		}
	}
	if fmt.Sprint(forced) != "[false true false false]" || leader.removals[3] != "10.0.0.3:12000/x" || len(follower.removals) != 0 {
		t.Errorf("the leader removed %v, forced %v", leader.removals, forced)
	}
	for query, code := range map[string]string{"force=yes": api.CodeInvalidParameter, "force": api.CodeInvalidParameter, "force=true&force=false": api.CodeInvalidParameter, "forced=true": api.CodeUnsupportedParameter} {
		resp, body := callServer(t, "DELETE", url+"/cluster/n3?"+query, "")
		wantProblem(t, resp.StatusCode, resp.Header, body, 400, code)
	}
}

func TestHealth(t *testing.T) {
	n := newFake("n1").follow(nil)
	h := newHandler(n, testOptions{})
	n.checks = []node.Check{{Name: "leader", Reason: "none is known"}, {Name: "member", OK: true}}
	if w := call(h, "GET", "/healthz?probe=1", ""); w.Code != 200 || w.Body.String() != "{\"live\":true}\n" {
		t.Errorf("healthz: got %d %q", w.Code, w.Body)
	}
	w := call(h, "GET", "/readyz", "")
	want := `{"ready":false,"checks":[{"name":"leader","ok":false,"reason":"none is known"},{"name":"member","ok":true}]}` + "\n"
	if w.Code != 503 || w.Body.String() != want {
		t.Errorf("readyz: got %d %s, want 503 %s", w.Code, w.Body, want)
	}
	n.checks[0] = node.Check{Name: "leader", OK: true}
	hangs := newHandler(n, testOptions{Checks: func() []node.Check { return []node.Check{{Name: "log_store", Reason: "it hangs"}} }})
	w = call(hangs, "GET", "/readyz", "")
	if w.Code != 503 || !strings.Contains(w.Body.String(), `{"name":"log_store","ok":false,"reason":"it hangs"}`) {
		t.Errorf("readyz with a check from outside: got %d %s", w.Code, w.Body)
	}
	if w := call(h, "GET", "/readyz", ""); w.Code != 200 || !strings.Contains(w.Body.String(), `"ready":true`) {
		t.Errorf("readyz: got %d %s", w.Code, w.Body)
	}
}

// summingNode has just deleted very many keys.
type summingNode struct{ *fakeNode }

func (n summingNode) Status() node.Status {
	s := n.fakeNode.Status()
	s.Checksum = 0
	return s
}

// A checksum that is still being computed is empty, not that of another state.
func TestStatusWithoutChecksum(t *testing.T) {
	var s api.Status
	w := call(newHandler(summingNode{newFake("n1")}, testOptions{}), "GET", "/status", "")
	if err := json.Unmarshal(w.Body.Bytes(), &s); err != nil || s.Checksum != "" || s.Revision != 3 {
		t.Errorf("got %s, %v", w.Body, err)
	}
}

// silentMembersNode is a node that has not heard from some members for a long time.
type silentMembersNode struct {
	*fakeNode
	silent []node.Silent
}

func (n silentMembersNode) Silent() []node.Silent { return n.silent }

// The cluster view and the leader's status warn of silent members, and say what to do.
func TestSilentMembers(t *testing.T) {
	now := time.Unix(1000, 0)
	n := silentMembersNode{newFake("n1"), []node.Silent{{ID: "n2", Since: now.Add(-90 * time.Second)}, {ID: "n3", Since: now.Add(-time.Hour), RemovedAfter: 2 * time.Hour}}}
	usage := &api.Usage{Warnings: []string{"the disk is full"}}
	h := newHandler(n, testOptions{Now: func() time.Time { return now }, Usage: func() *api.Usage { return usage }})
	want := []string{
		"n2 has not answered for 1m30s: restart it or, if it is gone for good, remove it with keyval members remove n2",
		"n3 has not answered for 1h0m0s: restart it or, if it is gone for good, remove it with keyval members remove n3; it is removed automatically after 2h0m0s",
	}
	if c := clusterOf(t, call(h, "GET", "/cluster", "").Body.String()); !slices.Equal(c.Warnings, want) {
		t.Errorf("GET /cluster warns of %q", c.Warnings)
	}
	var s api.Status
	if err := json.Unmarshal(call(h, "GET", "/status", "").Body.Bytes(), &s); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(s.Usage.Warnings, append([]string{"the disk is full"}, want...)) || len(usage.Warnings) != 1 {
		t.Errorf("GET /status warns of %q", s.Usage.Warnings)
	}
	usage.WarningDetails = []api.Warning{{Code: api.WarningDisk, Message: "the disk is full"}}
	if got := h.usage().WarningDetails; len(got) != 3 || got[2].Code != api.WarningSilent || got[2].Member != "n3" || got[2].RemovedAfterMS != 7_200_000 {
		t.Errorf("GET /status has the details %#v", got)
	}
}

func TestClusterWarnsOfAMemberThatIsBehind(t *testing.T) {
	n := newFake("n1")
	n.members = []node.Member{{ID: "n1"}, {ID: "n2", Behind: "behind by 1MiB", BehindRemedy: "write less", ReceivesSnapshot: true}}
	c := clusterOf(t, call(newHandler(n, testOptions{}), "GET", "/cluster", "").Body.String())
	details := []api.Warning{{Code: api.WarningBehind, Member: "n2", Snapshot: true, Message: "behind by 1MiB", Remedy: "write less"}}
	if !slices.Equal(c.WarningDetails, details) {
		t.Errorf("got the details %#v, want %#v", c.WarningDetails, details)
	}
	if want := []string{"n2 is behind by 1MiB: write less"}; !slices.Equal(c.Warnings, want) {
		t.Errorf("got the warnings %q, want %q", c.Warnings, want)
	}
}

type announcingNode struct {
	*fakeNode
	announced []node.Announcement
}

func (n announcingNode) Cluster() node.Cluster { return node.Cluster{Announced: n.announced} }

func TestClusterWarnsOfOldAnnouncements(t *testing.T) {
	now := time.Unix(10_000, 0)
	n := announcingNode{newFake("n1"), []node.Announcement{
		{ID: 42, PeerURLs: []string{"http://a:1"}, Time: now.Add(-time.Hour)}, {ID: 43, Time: now.Add(-time.Minute)},
	}}
	c := clusterOf(t, call(newHandler(n, testOptions{Now: func() time.Time { return now }}), "GET", "/cluster", "").Body.String())
	want := []string{"member 2a at http://a:1 was announced 1h0m0s ago and has not joined: start it, or remove it with etcdctl member remove 2a"}
	if !slices.Equal(c.Warnings, want) {
		t.Errorf("got the warnings %q, want %q", c.Warnings, want)
	}
}

// Any node forwards member changes to the leader.
func TestChangeMembers(t *testing.T) {
	for _, mode := range []Forward{Proxy, Redirect, Reject} {
		leader, follower, _, url := pair(t, mode)
		leader.members = []node.Member{{ID: "n1", Role: node.RoleLeader}, {ID: "n3", Role: node.RoleNonvoter, Drained: true, Joining: true}}
		for _, body := range []string{`{"drained":true}`, `{"drained":false}`, `{"votes":true}`, `{"votes":false}`} {
			resp, answer := callServer(t, "PATCH", url+"/cluster/n3", body)
			var m api.Member
			if err := json.Unmarshal([]byte(answer), &m); err != nil || resp.StatusCode != http.StatusOK || m.ID != "n3" || m.Role != "nonvoter" || !m.Drained || !m.Joining {
				t.Errorf("%v, %s: got %d %s", mode, body, resp.StatusCode, answer)
			}
		}
		if got, want := fmt.Sprint(leader.changes), "[n3 drained true n3 drained false n3 votes true n3 votes false]"; got != want || len(follower.changes) != 0 {
			t.Errorf("%v: the leader was asked for %s, the follower for %v", mode, got, follower.changes)
		}
	}
}

func TestChangeMembersRefuses(t *testing.T) {
	n := newFake("n1")
	h := newHandler(n, testOptions{})
	for body, code := range map[string]string{
		``: api.CodeMalformedJSON, `{`: api.CodeMalformedJSON, `[]`: api.CodeInvalidType, `{"drained":"yes"}`: api.CodeInvalidType, `{"drain":true}`: api.CodeUnknownField,
		`{}`: api.CodeMissingField, `{"drained":null}`: api.CodeMissingField, `{"drained":true,"votes":true}`: api.CodeMissingField,
	} {
		w := call(h, "PATCH", "/cluster/n3", body)
		wantProblem(t, w.Code, w.Header(), w.Body.String(), 400, code)
	}
	if n.changes != nil {
		t.Errorf("the node was asked for %v", n.changes)
	}
}
