package etcdflags

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/address"
)

const (
	defaultClientURL = "http://localhost:2379"
	defaultPeerURL   = "http://localhost:2380"
)

// addresses are where a node listens, and where others reach it.
type addresses struct {
	clients []place // to listen at; the first is the main one
	told    []place // what clients were to be told
	client  place   // what they are told, and the other nodes
	peer    place   // to listen at
	raft    place   // what the other nodes are told
	metrics []place
	unused  []string // peer URLs that the node does not listen at
}

// addresses finds them. Own is this node's address in --initial-cluster; empty if that is not given.
// Remote says that some other node is on another machine.
func (g *given) addresses(own string, alone, remote bool) (a addresses, err error) {
	if err := g.peerAddresses(&a, own, alone, remote); err != nil {
		return a, err
	}
	if a.clients, err = g.places("listen-client-urls", defaultClientURL); err != nil {
		return a, err
	}
	more, err := g.places("listen-client-http-urls", "")
	if err != nil {
		return a, err
	}
	for _, p := range more {
		if !slices.Contains(a.clients, p) {
			a.clients = append(a.clients, p)
		}
	}
	if a.told, err = g.places("advertise-client-urls", ""); err != nil {
		return a, err
	}
	if a.client, err = g.clientAddress(a, alone, remote); err != nil {
		return a, err
	}
	if a.metrics, err = g.places("listen-metrics-urls", ""); err != nil {
		return a, err
	}
	if slices.ContainsFunc(a.metrics, func(p place) bool { return p.https }) {
		return a, g.wrong("listen-metrics-urls", "metrics are served in plain HTTP: write http://")
	}
	return a, nil
}

func (g *given) peerAddresses(a *addresses, own string, alone, remote bool) error {
	listen, err := g.places("listen-peer-urls", defaultPeerURL)
	if err != nil {
		return err
	}
	told, err := g.places("initial-advertise-peer-urls", "")
	if err != nil {
		return err
	}
	a.peer = listen[0]
	if len(told) > 0 {
		a.raft = told[0]
	} else {
		a.raft = place{cmp.Or(own, a.peer.addr), a.peer.https}
	}
	if i := slices.Index(listen, a.raft); i > 0 {
		a.peer = a.raft
	}
	for _, p := range listen {
		if p != a.peer {
			a.unused = append(a.unused, p.addr)
		}
	}
	switch {
	case a.raft.reachable(remote):
	case own != "" && (place{addr: own}).reachable(remote):
		a.raft.addr = own
	case alone:
		a.raft = a.raft.at("localhost")
	default:
		return g.wrong("initial-advertise-peer-urls", "the other nodes cannot connect to %s: name this host", a.raft.addr)
	}
	return nil
}

// clientAddress is what others are told. With etcd only clients go by it, and so it may name what
// the other nodes cannot reach; here they ask each other there, too.
func (g *given) clientAddress(a addresses, alone, remote bool) (place, error) {
	good := func(p place) bool { return p.reachable(remote) }
	for _, all := range [][]place{a.told, a.clients} {
		if i := slices.IndexFunc(all, good); i >= 0 {
			return all[i], nil
		}
	}
	// The host of the Raft address is this one, if something listens there.
	for _, p := range a.clients {
		if there := p.at(a.raft.host()); address.IsWildcard(p.addr) && good(there) {
			return there, nil
		}
	}
	if alone {
		return a.clients[0].at("localhost"), nil
	}
	return place{}, g.wrong("advertise-client-urls", "the other nodes reach this one at a client URL, too: listen at an address of this host with --listen-client-urls, and name it")
}

// A place is a URL of etcd's: HOST:PORT, and whether it is encrypted there.
type place struct {
	addr  string
	https bool
}

func (p place) host() string { return p.addr[:strings.LastIndexByte(p.addr, ':')] }
func (p place) port() string { return p.addr[strings.LastIndexByte(p.addr, ':')+1:] }

// at is the same port of another host.
func (p place) at(host string) place { return place{host + ":" + p.port(), p.https} }

// reachable says whether others could connect there, who are on this machine or, if remote, on another.
func (p place) reachable(remote bool) bool {
	return !address.IsWildcard(p.addr) && !(remote && address.IsLoopback(p.addr))
}

func parsePlace(text string) (place, error) {
	text = strings.TrimSpace(text)
	u, err := url.Parse(text)
	switch {
	case err != nil:
		return place{}, fmt.Errorf("%s is no URL", text)
	case u.Scheme == "unix" || u.Scheme == "unixs":
		return place{}, fmt.Errorf("%s: keyval serves no sockets of files: write http://HOST:PORT", text)
	case u.Scheme != "http" && u.Scheme != "https" || u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "":
		return place{}, fmt.Errorf("%s: write http://HOST:PORT or https://HOST:PORT, and nothing after it", text)
	}
	return place{u.Host, u.Scheme == "https"}, address.Check(u.Host)
}

// places are those that a flag names, each once.
func (g *given) places(name, otherwise string) (all []place, err error) {
	text := g.get(name, otherwise)
	if text == "" {
		return nil, nil
	}
	for part := range strings.SplitSeq(text, ",") {
		p, err := parsePlace(part)
		if err != nil {
			return nil, g.wrong(name, "%w", err)
		}
		if !slices.Contains(all, p) {
			all = append(all, p)
		}
	}
	return all, nil
}

// encrypted says whether all places are, or none. keyval has both ways at no port.
func encrypted(all []place) (bool, error) {
	if len(all) == 0 {
		return false, nil
	}
	if slices.ContainsFunc(all, func(p place) bool { return p.https != all[0].https }) {
		return false, errors.New("some begin with http:// and some with https://: keyval encrypts at all of them or at none")
	}
	return all[0].https, nil
}

// members are the nodes that --initial-cluster names, each with its Raft address. Of several it is
// the first: a node has one.
type members map[string]string

func (g *given) members() (members, error) {
	const name = "initial-cluster"
	all := members{}
	for part := range strings.SplitSeq(g.text[name], ",") {
		part = strings.TrimSpace(part)
		if part == "" {
			continue
		}
		member, at, ok := strings.Cut(part, "=")
		if !ok || member == "" {
			return nil, g.wrong(name, "%s: write NAME=URL for each node, with commas between", part)
		}
		p, err := parsePlace(at)
		if err != nil {
			return nil, g.wrong(name, "%w", err)
		}
		if all[member] == "" {
			all[member] = p.addr
		}
	}
	return all, nil
}

// others are the addresses of all nodes but one.
func (m members) others(self string) (addrs []string) {
	for name, at := range m {
		if name != self {
			addrs = append(addrs, at)
		}
	}
	slices.Sort(addrs)
	return addrs
}

// A company is whom a node finds its cluster with.
type company struct {
	peers  []string // Raft addresses
	expect int      // how many nodes form a new cluster, this one counted; 0 for this one alone
	token  string
	nobody error // there are to be others, and none is named
}

// company finds it. A node that returns may have formed its cluster long ago, or died while it did:
// what only a new one needs is not asked of it.
func (g *given) company(self string, all members, returns bool) (c company, err error) {
	c = company{peers: all.others(self), token: g.get("initial-cluster-token", "etcd-cluster")}
	state := g.get("initial-cluster-state", "new")
	switch {
	case state != "new" && state != "existing":
		return c, g.wrong("initial-cluster-state", "take new or existing")
	case !returns && len(all) > 0 && all[self] == "":
		return c, g.wrong("initial-cluster", "this node is called %s, and is not in it: --name has to be one of its names", self)
	case !returns && state == "existing" && len(c.peers) == 0:
		c.nobody = g.wrong("initial-cluster-state", "no other node is named: list those of the cluster with --initial-cluster")
	case state == "new" && len(all) > 1:
		c.expect = len(all)
	}
	return c, nil
}
