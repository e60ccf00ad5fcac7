package session

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

func TestLoginFollowsMembers(t *testing.T) {
	all := nodes{"a": {ClusterID: "1"}, "b": {ClusterID: "1"}, "starting": {}, "other": {ClusterID: "2"}}
	urls := func(hosts string) (list []string) {
		for host := range strings.FieldsSeq(hosts) {
			list = append(list, "https://"+host)
		}
		return list
	}
	for _, c := range []struct {
		name                      string
		authority                 string
		endpoints, tried, members string
		retry                     bool
		wantEndpoints, wantTried  string
	}{
		{"a node joined", "ca", "a", "a", "b a", false, "a b", "a b"},
		{"a login of an earlier release", "ca", "a", "", "a b", false, "a b", "a b"},
		{"a load balancer stays", "ca", "balancer", "", "a", false, "balancer a", "a"},
		{"a node was removed", "ca", "a b", "a b", "b", false, "b", "b"},
		{"a node was removed, without an own CA", "", "a b", "a b", "b", false, "a b", "b"},
		{"the last endpoint stays", "ca", "a", "a", "off", false, "a", "off"},
		{"a timeout is remembered", "ca", "a", "a", "a off", false, "a", "a off"},
		{"and not repeated", "ca", "a", "a b", "a b", false, "a", "a b"},
		{"unless asked", "ca", "a", "a b", "a b", true, "a b", "a b"},
		{"a quick failure is repeated", "ca", "a", "a", "a other starting", false, "a", "a"},
	} {
		synctest.Test(t, func(t *testing.T) {
			to, err := client.New(urls(c.endpoints), client.Options{Transport: all})
			if err != nil {
				t.Fatal(err)
			}
			cluster := api.Cluster{ClusterID: "1", HTTPS: true}
			for id := range strings.FieldsSeq(c.members) {
				cluster.Members = append(cluster.Members, api.Member{ID: id, HTTPAddr: id})
			}
			l := client.Login{ClusterID: "1", Authority: c.authority, Endpoints: urls(c.endpoints), Members: urls(c.tried)}
			l = WithMembers(t.Context(), to, l, cluster, c.retry)
			if !slices.Equal(l.Endpoints, urls(c.wantEndpoints)) || !slices.Equal(l.Members, urls(c.wantTried)) {
				t.Errorf("%s: got the endpoints %v and members %v, want %q and %q", c.name, l.Endpoints, l.Members, c.wantEndpoints, c.wantTried)
			}
		})
	}
}

func TestLoginFollowsRecoveredCluster(t *testing.T) {
	own := []string{"https://a"}
	l := client.Login{ClusterID: "old", Authority: "ca", Endpoints: own}
	if !describes(l, "new", own) {
		t.Error("the login does not follow its own nodes to a new cluster id")
	}
	if describes(l, "new", []string{"https://copy"}) {
		t.Error("the login follows another cluster with the same CA")
	}
	if l.Authority = ""; describes(l, "new", own) {
		t.Error("the login follows another cluster that no CA identifies")
	}
}

func TestLoginIsRefreshedPastSilentMachines(t *testing.T) {
	for _, up := range []string{"a", "b", "c"} {
		synctest.Test(t, func(t *testing.T) {
			endpoints := []string{"https://a", "https://b", "https://c"}
			c, err := client.New(endpoints, client.Options{Transport: nodes{up: {ClusterID: "1"}}})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if got := firstMembers(t.Context(), c, len(endpoints)); got.ClusterID != "1" {
				t.Errorf("with only %s up: got %+v, want its answer", up, got)
			}
		})
	}
}
