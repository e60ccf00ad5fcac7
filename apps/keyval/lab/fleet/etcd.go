package fleet

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// EtcdMember is the configuration of one member of a cluster that is started with etcd's
// flags, which both etcd and keyval accept.
type EtcdMember struct {
	Name         string
	Client, Peer string   // HOST:PORT
	Log          string   // a file for its output, for [Start]
	Flags        []string // its name, data directory and addresses, and the other members
}

// EtcdMembers configures a cluster of n members, node1 to nodeN, with their files in dir.
// Their addresses sort in the same order as their names. With https, the caller must add the
// flags for certificates.
func EtcdMembers(dir string, n int, https bool) ([]EtcdMember, error) {
	addrs, err := FreeAddrs(2 * n)
	if err != nil {
		return nil, err
	}
	slices.Sort(addrs)
	scheme := "http://"
	if https {
		scheme = "https://"
	}
	members, peers := make([]EtcdMember, n), make([]string, n)
	for i := range members {
		name := fmt.Sprintf("node%d", i+1)
		members[i] = EtcdMember{Name: name, Client: addrs[2*i], Peer: addrs[2*i+1], Log: filepath.Join(dir, name+".log")}
		peers[i] = name + "=" + scheme + members[i].Peer
	}
	for i, m := range members {
		client, peer := scheme+m.Client, scheme+m.Peer
		members[i].Flags = []string{
			"--name", m.Name, "--data-dir", filepath.Join(dir, m.Name), "--log-level", "warn",
			"--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", strings.Join(peers, ","),
		}
	}
	return members, nil
}
