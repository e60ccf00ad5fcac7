package etcdflags

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

const (
	defaultClientURL = "http://localhost:2379"
	defaultPeerURL   = "http://localhost:2380"
)

// addresses holds a node's listen and advertised addresses.
type addresses struct {
	clients    []endpoint // listen addresses; the first is the main one
	plain      []endpoint // listen addresses without TLS, if those in clients have it
	advertised []endpoint // from --advertise-client-urls
	client     endpoint   // the HTTP address in the node's member record
	peer       endpoint   // the Raft listen address
	raft       endpoint   // the advertised Raft address
	metrics    []endpoint
	unused     []string // peer URLs that the node does not listen on
}

// addresses resolves the node's addresses. Own is this node's address in --initial-cluster, or
// empty. Remote reports whether any other node is on another machine.
func (g *given) addresses(own string, alone, remote bool) (a addresses, err error) {
	if err := g.peerAddresses(&a, own, alone, remote); err != nil {
		return a, err
	}
	if a.clients, err = g.endpoints("listen-client-urls", defaultClientURL); err != nil {
		return a, err
	}
	more, err := g.endpoints("listen-client-http-urls", "")
	if err != nil {
		return a, err
	}
	for _, p := range more {
		if !slices.Contains(a.clients, p) {
			a.clients = append(a.clients, p)
		}
	}
	a.clients, a.plain = splitPlain(a.clients)
	if a.advertised, err = g.endpoints("advertise-client-urls", ""); err != nil {
		return a, err
	}
	a.client = a.clientAddress(remote)
	if a.metrics, err = g.endpoints("listen-metrics-urls", ""); err != nil {
		return a, err
	}
	if slices.ContainsFunc(a.metrics, func(p endpoint) bool { return p.https }) {
		return a, g.invalid("listen-metrics-urls", "metrics are served in plain HTTP: use http://")
	}
	return a, nil
}

func (g *given) peerAddresses(a *addresses, own string, alone, remote bool) error {
	listen, err := g.parseAll("listen-peer-urls", defaultPeerURL, peerParser(alone))
	if err != nil {
		return err
	}
	advertised, err := g.parseAll("initial-advertise-peer-urls", "", peerParser(alone))
	if err != nil {
		return err
	}
	a.peer = listen[0]
	if len(advertised) > 0 {
		a.raft = advertised[0]
	} else {
		a.raft = endpoint{cmp.Or(own, a.peer.addr), a.peer.https}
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
	case own != "" && (endpoint{addr: own}).reachable(remote):
		a.raft.addr = own
	case alone:
		a.raft = a.raft.at("localhost")
	default:
		return g.invalid("initial-advertise-peer-urls", "the other nodes cannot connect to %s: name this host", a.raft.addr)
	}
	if a.peer.anyPort() {
		port, err := fleet.PickPort(strings.Trim(a.peer.host(), "[]"))
		if err != nil {
			return g.invalid("listen-peer-urls", "%w", address.PlainError(err))
		}
		a.peer.addr = a.peer.host() + ":" + strconv.Itoa(port)
	}
	if a.raft.anyPort() {
		a.raft.addr = a.raft.host() + ":" + a.peer.port()
	}
	return nil
}

// clientAddress returns the address at which keyval's commands look for this node, as do nodes that
// cannot use the peer port. It prefers one that they can reach.
func (a addresses) clientAddress(remote bool) endpoint {
	all := slices.Concat(a.advertised, a.clients)
	if len(a.plain) > 0 {
		all, _ = splitPlain(all)
	}
	// A wildcard listener is also reachable at the host of the Raft address.
	for _, p := range a.clients {
		if address.IsWildcard(p.addr) {
			all = append(all, p.at(a.raft.host()))
		}
	}
	if i := slices.IndexFunc(all, func(p endpoint) bool { return p.reachable(remote) }); i >= 0 {
		return all[i]
	}
	if i := slices.IndexFunc(all, func(p endpoint) bool { return p.reachable(false) }); i >= 0 {
		return all[i]
	}
	return a.clients[0].at("localhost")
}

// An endpoint is a parsed etcd URL: HOST:PORT, and whether it uses TLS.
type endpoint struct {
	addr  string
	https bool
}

func (e endpoint) host() string { return e.addr[:strings.LastIndexByte(e.addr, ':')] }
func (e endpoint) port() string { return e.addr[strings.LastIndexByte(e.addr, ':')+1:] }

func (e endpoint) anyPort() bool { return e.port() == "0" }

// at returns the same port on another host.
func (e endpoint) at(host string) endpoint { return endpoint{host + ":" + e.port(), e.https} }

// reachable reports whether others can connect to e, from this machine or, if remote, from
// another.
func (e endpoint) reachable(remote bool) bool {
	return !address.IsWildcard(e.addr) && !(remote && address.IsLoopback(e.addr))
}

func parseEndpoint(text string) (endpoint, error) {
	text = strings.TrimSpace(text)
	u, err := url.Parse(text)
	switch {
	case err != nil:
		return endpoint{}, fmt.Errorf("%s is not a URL", text)
	case u.Scheme == "unix" || u.Scheme == "unixs":
		return endpoint{}, fmt.Errorf("%s: keyval does not serve Unix sockets: use http://HOST:PORT", text)
	case u.Scheme != "http" && u.Scheme != "https" || u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "":
		return endpoint{}, fmt.Errorf("%s: use only http://HOST:PORT or https://HOST:PORT", text)
	}
	return endpoint{u.Host, u.Scheme == "https"}, address.Check(u.Host)
}

// peerParser returns the parser of peer URLs. A node that is alone may have port 0, because no other calls it.
func peerParser(alone bool) func(string) (endpoint, error) {
	return func(text string) (endpoint, error) {
		e, err := parseEndpoint(text)
		if host, anyPort := strings.CutSuffix(e.addr, ":0"); anyPort && alone {
			err = address.Check(host + ":1")
		}
		return e, err
	}
}

// endpoints returns the URLs in a flag, without duplicates.
func (g *given) endpoints(name, otherwise string) ([]endpoint, error) {
	return g.parseAll(name, otherwise, parseEndpoint)
}

func (g *given) parseAll(name, otherwise string, parse func(string) (endpoint, error)) (all []endpoint, err error) {
	text := g.get(name, otherwise)
	if text == "" {
		return nil, nil
	}
	for part := range strings.SplitSeq(text, ",") {
		p, err := parse(part)
		if err != nil {
			return nil, g.invalid(name, "%w", err)
		}
		if !slices.Contains(all, p) {
			all = append(all, p)
		}
	}
	return all, nil
}

// splitPlain separates the endpoints without TLS from the others, if there are both.
func splitPlain(all []endpoint) (main, plain []endpoint) {
	for _, p := range all {
		if p.https {
			main = append(main, p)
		} else {
			plain = append(plain, p)
		}
	}
	if len(main) == 0 {
		return plain, nil
	}
	return main, plain
}

// members maps the nodes in --initial-cluster to their Raft addresses. A node has only one, so
// the first of several URLs wins.
type members map[string]string

func (g *given) members() (members, error) {
	const name = "initial-cluster"
	all, anyPort := members{}, false
	for part := range strings.SplitSeq(g.text[name], ",") {
		part = strings.TrimSpace(part)
		if part == "" {
			continue
		}
		member, at, ok := strings.Cut(part, "=")
		if !ok {
			return nil, g.invalid(name, "%s: use NAME=URL for each node, separated by commas", part)
		}
		member = cmp.Or(member, part) // etcdctl member add prints no name for members that have not started
		p, err := peerParser(true)(at)
		if err != nil {
			return nil, g.invalid(name, "%w", err)
		}
		if anyPort = anyPort || p.anyPort(); all[member] == "" {
			all[member] = p.addr
		}
	}
	if anyPort && len(all) > 1 {
		return nil, g.invalid(name, "the other nodes cannot connect to port 0: use a number from 1 to 65535")
	}
	return all, nil
}

// others returns the addresses of all nodes except self.
func (m members) others(self string) (addrs []string) {
	for name, at := range m {
		if name != self {
			addrs = append(addrs, at)
		}
	}
	slices.Sort(addrs)
	return addrs
}

// bootstrap describes how a node finds its cluster.
type bootstrap struct {
	peers      []string // Raft addresses
	expect     int      // the size of a new cluster, including this node; 0 for a single node
	token      string
	errNoPeers error // set if the node must join others but none is named
}

// bootstrap reads the bootstrap flags. A returning node may have formed its cluster long ago,
// or crashed while doing so, so the checks that only concern new nodes are skipped for it.
func (g *given) bootstrap(self string, all members, returns bool) (c bootstrap, err error) {
	c = bootstrap{peers: all.others(self), token: g.get("initial-cluster-token", "etcd-cluster")}
	state := g.get("initial-cluster-state", "new")
	switch {
	case state != "new" && state != "existing":
		return c, g.invalid("initial-cluster-state", "use new or existing")
	case !returns && len(all) > 0 && all[self] == "":
		return c, g.invalid("initial-cluster", "this node is called %s, and is not in it: --name must be one of its names", self)
	case !returns && state == "existing" && len(c.peers) == 0:
		c.errNoPeers = g.invalid("initial-cluster-state", "no other node is named: list the cluster's nodes with --initial-cluster")
	case state == "new" && len(all) > 1:
		c.expect = len(all)
	}
	return c, nil
}
