package embed

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// member is one process of a cluster.
type member struct {
	name, dir, client, peer string // the last two are URLs
	cluster                 string // all peers, as the value of --initial-cluster
}

func (m member) flags() []string {
	return []string{
		"--name", m.name, "--data-dir", m.dir, "--listen-client-urls", m.client, "--advertise-client-urls", m.client,
		"--listen-peer-urls", m.peer, "--initial-advertise-peer-urls", m.peer, "--initial-cluster", m.cluster,
	}
}

// members returns ETCD_MEMBERS members. The first uses the addresses in cfg.
func (cfg *Config) members() ([]member, error) {
	n, err := strconv.Atoi(cmp.Or(os.Getenv("ETCD_MEMBERS"), "1"))
	if err != nil {
		return nil, fmt.Errorf("ETCD_MEMBERS: %w", err)
	}
	client, peer := cfg.ListenClientUrls[0], cfg.ListenPeerUrls[0]
	var all []member
	var peers []string
	for i := range n {
		if i > 0 {
			for _, host := range []*string{&client.Host, &peer.Host} {
				l, err := listen()
				if err != nil {
					return nil, err
				}
				defer l.Close() // held until all members have a port, so that the ports differ
				*host = net.JoinHostPort("localhost", strconv.Itoa(l.Addr().(*net.TCPAddr).Port))
			}
		}
		name := fmt.Sprintf("node%d", i+1)
		all = append(all, member{name: name, dir: filepath.Join(cfg.Dir, name), client: client.String(), peer: peer.String()})
		peers = append(peers, name+"="+peer.String())
	}
	for i := range all {
		all[i].cluster = strings.Join(peers, ",")
	}
	return all, nil
}

// listen picks a port below the ephemeral range, so that no outgoing connection takes it
// before the member listens on it.
func listen() (l net.Listener, err error) {
	for range 100 {
		port := 23000 + rand.IntN(100)
		if l, err = net.Listen("tcp", net.JoinHostPort("localhost", strconv.Itoa(port))); err == nil {
			return l, nil
		}
	}
	return nil, err
}
