package etcdflags

import (
	"cmp"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/server"
)

// listing returns the node's URLs as they were given, because installers compare them as text. Without
// a flag, it uses the addresses in cfg.
func (n *Node) listing(cfg server.Config) server.Listing {
	var own []string
	for _, part := range splitList(n.given.text["initial-cluster"]) {
		if url, found := strings.CutPrefix(part, n.self+"="); found {
			own = append(own, url)
		}
	}
	flag := func(name string) string { return strings.Join(strings.Fields(n.given.text[name]), "") }
	peers := cmp.Or(flag("initial-advertise-peer-urls"), strings.Join(own, ","))
	return server.Listing{
		PeerURLs:   cmp.Or(peers, urlOf(cmp.Or(cfg.RaftAdvertise, cfg.RaftAddr), n.raft.https)),
		ClientURLs: cmp.Or(flag("advertise-client-urls"), urlOf(cmp.Or(cfg.HTTPAdvertise, cfg.HTTPAddr), n.client.https)),
		Advertised: peers != "" && !strings.HasSuffix(peers, ":0"),

		DefaultName: !n.given.has("name"),
	}
}

func urlOf(addr string, https bool) string {
	if https {
		return "https://" + addr
	}
	return "http://" + addr
}
