package etcdflags

import (
	"slices"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/server"
)

func TestListing(t *testing.T) {
	for line, want := range map[string]server.Listing{
		"":               {PeerURLs: "http://localhost:2380", ClientURLs: "http://localhost:2379", DefaultName: true},
		"--name default": {PeerURLs: "http://localhost:2380", ClientURLs: "http://localhost:2379"},
		"--listen-peer-urls https://h:80 --peer-auto-tls": {PeerURLs: "https://h:80", ClientURLs: "http://localhost:2379", DefaultName: true},
		"--name a --initial-cluster a=http://H:80,a=http://g:80": {
			PeerURLs: "http://H:80,http://g:80", ClientURLs: "http://localhost:2379", Advertised: true,
		},
		"--initial-advertise-peer-urls http://h:80,http://g:80 --listen-client-urls http://0.0.0.0:79 --advertise-client-urls http://h:79,http://balancer:443": {
			PeerURLs: "http://h:80,http://g:80", ClientURLs: "http://h:79,http://balancer:443", Advertised: true, DefaultName: true,
		},
	} {
		if _, cfg, err := start(strings.Fields(line)...); err != nil || cfg.Listing != want {
			t.Errorf("%s: got %+v, %v, want %+v", line, cfg.Listing, err, want)
		}
	}
}

// etcdctl member add prints no name for the other members that have not started.
func TestInitialClusterWithUnstartedMembers(t *testing.T) {
	_, cfg, err := start("--name=c", "--initial-cluster-state=existing", "--listen-client-urls=http://h3:2379", "--listen-peer-urls=http://h3:2380",
		"--initial-cluster=a=http://h1:2380,=http://h2:2380,c=http://h3:2380,=http://h4:2380")
	if want := []string{"h1:2380", "h2:2380", "h4:2380"}; err != nil || !slices.Equal(cfg.Peers, want) {
		t.Errorf("got the peers %v, %v, want %v", cfg.Peers, err, want)
	}
}
