package fleet

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

func TestConfigure(t *testing.T) {
	for _, tt := range []struct {
		name  string
		nodes []*Node
		want  string
	}{
		{"one node", []*Node{{ID: "a", Dir: "dir", HTTP: "h:1", Raft: "r:1"}}, "program -id a -haddr h:1 -raddr r:1 -more dir"},
		{
			"advertised addresses",
			[]*Node{{ID: "a", Dir: "dir", HTTP: "h:1", Raft: "r:1", AdvertisedHTTP: "H:1", AdvertisedRaft: "R:1"}, {HTTP: "h:2"}},
			"program -id a -haddr h:1 -haddr-adv H:1 -raddr r:1 -raddr-adv R:1 -join H:1,h:2 -bootstrap-expect 2 -more dir",
		},
		{
			"etcd's flags",
			[]*Node{{ID: "a", Dir: "dir", HTTP: "h:1", Raft: "r:1", AdvertisedRaft: "R:1", Etcd: true, HTTPS: true}},
			"program --name a --data-dir dir --listen-client-urls https://h:1 --advertise-client-urls https://h:1 " +
				"--listen-peer-urls https://r:1 --initial-advertise-peer-urls https://R:1 --initial-cluster a=https://R:1 -more",
		},
	} {
		(&Cluster{Nodes: tt.nodes}).Configure([]string{"program"}, "-more")
		if got := strings.Join(tt.nodes[0].Command, " "); got != tt.want {
			t.Errorf("%s:\ngot  %s\nwant %s", tt.name, got, tt.want)
		}
	}
}

func TestReady(t *testing.T) {
	const (
		etcdReady = `{"leader":"7","version":"3.7.1","storageVersion":"3.7.0"}`
		etcdVoter = `{"members":[{"name":"a"}]}`
		ready     = `{}`
		voter     = `{"members":[{"id":"a","role":"leader"}]}`
	)
	for _, tt := range []struct {
		etcd                  bool
		status, members, want string
	}{
		{false, ready, voter, "<nil>"},
		{false, "", voter, "/readyz: 503 Service Unavailable: "},
		{false, ready, `{"members":[{"id":"a","role":"nonvoter"}]}`, "a does not know a as a voter"},
		{true, etcdReady, etcdVoter, "<nil>"},
		{true, `{"leader":"7","version":"3.4.23"}`, etcdVoter, "<nil>"},
		{true, `{"version":"3.7.1","storageVersion":"3.7.0"}`, etcdVoter, "a knows no leader"},
		{true, `{"leader":"7","version":"3.7.1"}`, etcdVoter, "a has not caught up"},
		{true, etcdReady, `{"members":[{"name":"a","isLearner":true}]}`, "a does not know a as a voter"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body := tt.members
			if strings.HasSuffix(r.URL.Path, "/status") || r.URL.Path == "/readyz" {
				body = tt.status
			}
			w.Header().Set(api.HeaderNode, "a")
			if body == "" {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			_, _ = w.Write([]byte(body)) // the client reports a failure
		}))
		c := Cluster{Nodes: []*Node{{ID: "a", HTTP: server.Listener.Addr().String(), Etcd: tt.etcd}}}
		if got := strings.TrimPrefix(fmt.Sprint(c.Ready(t.Context())), server.URL); got != tt.want {
			t.Errorf("with %s and %s: got %s, want %s", tt.status, tt.members, got, tt.want)
		}
		server.Close()
	}
}

func TestFindLeader(t *testing.T) {
	const (
		leadsAsA  = `{"node":{"state":"leader"},"leader":{"id":"a"}}`
		leadsAsB  = `{"node":{"state":"leader"},"leader":{"id":"b"}}`
		followsB  = `{"node":{"state":"follower"},"leader":{"id":"b"}}`
		candidate = `{"node":{"state":"candidate"}}`
		down      = ""
	)
	for _, tt := range []struct {
		name     string
		etcd     bool
		statuses []string
		want     int
	}{
		{"agreement", false, []string{followsB, leadsAsB}, 1},
		{"a node is down", false, []string{down, leadsAsB}, 1},
		{"the leader is down", false, []string{followsB, down}, -1},
		{"a deposed leader", false, []string{leadsAsA, leadsAsB}, -1},
		{"a node without a leader", false, []string{candidate, leadsAsB}, -1},
		{"etcd", true, []string{`{"header":{"member_id":"1"},"leader":"2"}`, `{"header":{"member_id":"2"},"leader":"2"}`}, 1},
		{"etcd without a leader", true, []string{`{"header":{}}`}, -1},
	} {
		var c Cluster
		for _, status := range tt.statuses {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set(api.HeaderNode, "any")
				_, _ = w.Write([]byte(status)) // the client reports a failure
			}))
			t.Cleanup(server.Close)
			exited := make(chan struct{})
			if status == down {
				close(exited)
			}
			c.Nodes = append(c.Nodes, &Node{HTTP: server.Listener.Addr().String(), Etcd: tt.etcd, Process: &Process{Exited: exited}})
		}
		if got, err := c.FindLeader(t.Context()); got != tt.want || (err != nil) != (tt.want < 0) {
			t.Errorf("%s: got %d, %v; want %d", tt.name, got, err, tt.want)
		}
	}
}
