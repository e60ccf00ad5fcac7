package transporttest

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
)

func contains(err error, text string) bool { return strings.Contains(err.Error(), text) }

// identityRules cover which node a request reaches. Raft names a node and its last known
// address. Reaching another node is harmful: one disk could count as two.
func identityRules() []Rule {
	return []Rule{
		{Name: "other-node", Description: "a request reaches only the node that it names, not another node at that address", Reason: "An address may now belong to another node, whose response would count as the wrong node's.", Source: promised, check: otherNode},
		{Name: "other-node-connected", Description: "a request reaches only the node that it names, even over an existing connection", Reason: "Two ids may have the same address, and one disk would count as two.", Source: promised, check: otherNodeConnected},
		{Name: "new-owner", Description: "another node can take over an address", Reason: "Machines reuse addresses, and the new owner must not respond for the old one.", Source: promised, check: newOwner},
	}
}

// wantUnreachable sends each kind of request, and pipelines one, to a node that is not
// at to's address.
func wantUnreachable(from, to *node, id raft.ServerID) error {
	before := len(to.requests())
	for _, e := range exchangesOf(from.Transport) {
		if err := ask(from.Transport, id, to.LocalAddr(), filled(e.req), e.resp, nil); err == nil {
			return fmt.Errorf("%s: node %s answered for node %s", e.name, to.id, id)
		}
	}
	if err := pipelineTo(from, id, to.LocalAddr()); err == nil {
		return fmt.Errorf("pipeline: node %s answered for node %s", to.id, id)
	}
	if got := to.requests()[before:]; len(got) > 0 {
		return fmt.Errorf("node %s received a %T meant for node %s", to.id, got[0], id)
	}
	return nil
}

func otherNode(l *lab) error {
	a, b, err := l.pair(answer)
	if err != nil {
		return err
	}
	return wantUnreachable(a, b, "c")
}

func otherNodeConnected(l *lab) error {
	a, b, err := l.pair(answer)
	if err != nil {
		return err
	}
	for range 3 {
		for _, e := range exchangesOf(a.Transport) {
			if err := a.ask(b, filled(e.req), e.resp, nil); err != nil {
				return fmt.Errorf("%s: %w", e.name, err)
			}
		}
		if err := wantUnreachable(a, b, "c"); err != nil {
			return err
		}
	}
	return nil
}

func newOwner(l *lab) error {
	a, b, err := l.pair(echoTerm)
	if err != nil {
		return err
	}
	for i, id := range []string{"c", "b", "c"} {
		if err := errors.Join(wantEcho(a, b, uint64(i)), b.stop()); err != nil {
			return err
		}
		config, old := b.config, b.id
		config.ID = id
		if b, err = l.start(config, echoTerm); err != nil {
			return err
		}
		if err := errors.Join(wantUnreachable(a, b, old), l.reaches(a, b), wantUnreachable(a, b, old)); err != nil {
			return fmt.Errorf("after %s took over the address of %s: %w", b.id, old, err)
		}
	}
	return nil
}

func clusterRules() []Rule {
	const connects = "rafttransport/transport.go:Config"
	return []Rule{
		{Name: "other-cluster", Description: "a node of another cluster is rejected, whichever side connects", Reason: "Entries of another cluster would corrupt the log. A node checks this too, but only if the transport keeps every field.", Source: connects, check: otherCluster},
		{Name: "other-cluster-logged", Description: "both sides log a rejection once, naming the other cluster, regardless of retries", Reason: "Raft retries forever, which would flood the log.", Source: connects, check: otherClusterLogged},
		{Name: "no-cluster", Description: "a node without a cluster ID can talk to any cluster", Reason: "An empty Config.ClusterID disables the check.", Source: connects, check: noCluster},
	}
}

func (l *lab) ofTwoClusters(handle func(raft.RPC)) (home, away *node, err error) {
	if home, err = l.start(rafttransport.Config{ID: "a", ClusterID: homeCluster}, handle); err != nil {
		return nil, nil, err
	}
	away, err = l.start(rafttransport.Config{ID: "b", ClusterID: awayCluster}, handle)
	return home, away, err
}

func otherCluster(l *lab) error {
	home, away, err := l.ofTwoClusters(answer)
	if err != nil {
		return err
	}
	return errors.Join(wantUnreachable(home, away, away.id), wantUnreachable(away, home, home.id))
}

func otherClusterLogged(l *lab) error {
	home, away, err := l.ofTwoClusters(answer)
	if err != nil {
		return err
	}
	for range 3 {
		if err := away.ask(home, &raft.RequestVoteRequest{}, new(raft.RequestVoteResponse), nil); err == nil {
			return errors.New("the node was not rejected")
		}
	}
	l.poll(func() bool {
		return len(home.log.having(awayCluster)) > 0 && len(away.log.having(homeCluster)) > 0
	})
	// Once both are closed, all is logged that ever will be.
	if err := errors.Join(away.stop(), home.stop()); err != nil {
		return err
	}
	for n, other := range map[*node]string{home: awayCluster, away: homeCluster} {
		if lines := n.log.having(other); len(lines) != 1 {
			return fmt.Errorf("the node of cluster %s logged %d lines that mention %s, want 1: %q", n.config.ClusterID, len(lines), other, n.log.having(""))
		}
	}
	return nil
}

func noCluster(l *lab) error {
	home, err := l.node("a", echoTerm)
	if err != nil {
		return err
	}
	fresh, err := l.start(rafttransport.Config{ID: "b"}, echoTerm)
	if err != nil {
		return err
	}
	return errors.Join(wantEcho(home, fresh, 1), wantEcho(fresh, home, 2))
}

// reaches waits until to answers. A connection that was in use before may fail.
func (l *lab) reaches(from, to *node) (err error) {
	l.poll(func() bool {
		err = wantEcho(from, to, 1)
		return err == nil
	})
	return err
}

// untrustedPeerRules apply to transports that any client can connect to: those whose
// addresses are HOST:PORT or a Unix socket path.
func untrustedPeerRules() []Rule {
	return []Rule{
		{Name: "strangers", Description: "a client that does not speak the protocol is disconnected without affecting other nodes", Reason: "Port scanners must not disturb the cluster.", Source: promised, optional: true, check: untrustedPeers},
		{Name: "stranger-silent", Description: "a client that sends nothing is disconnected within a minute without affecting other nodes", Reason: "Idle connections would use up the file descriptors.", Source: promised, waits: true, optional: true, check: silentPeer},
		{Name: "listener-silent", Description: "a request to a listener that never responds fails within a minute", Reason: "The kernel of a frozen process still accepts connections, and Raft has no timeouts of its own.", Source: "state.go:waitShutdown", waits: true, optional: true, check: listenerSilent},
	}
}

// network returns the network for dialing addr, or "" if only the transport can dial it.
func network(addr string) string {
	if _, _, err := net.SplitHostPort(addr); err == nil {
		return "tcp"
	}
	if info, err := os.Stat(addr); err == nil && info.Mode()&os.ModeSocket != 0 {
		return "unix"
	}
	return ""
}

// cannotReach records that a rule about the network cannot use addr. The rule does not apply to a Unix
// socket, or to a plain name as in an in-memory transport. Any other address, such as a URL, may be on a network.
func (l *lab) cannotReach(addr string) {
	if network(addr) == "unix" || !strings.ContainsAny(addr, ":/.@") {
		l.lacks.Store(true)
	} else {
		l.skip(errCannotDial)
	}
}

// reachable reports whether arbitrary clients can connect to n.
func (n *node) reachable() bool {
	addr := string(n.LocalAddr())
	if network(addr) == "" {
		n.lab.cannotReach(addr)
		return false
	}
	c, err := net.Dial(network(addr), addr)
	if err != nil { // HOST:PORT may be for UDP, or only a name
		n.lab.skip(errCannotDial)
		return false
	}
	c.Close()
	return true
}

// disturb connects to b as many times, sends something on each connection and
// waits until b has closed them all. In the meantime b must answer another node.
func disturb(a, b *node, times int, sends string) error {
	addr := string(b.LocalAddr())
	var open []net.Conn
	defer func() {
		for _, c := range open {
			c.Close()
		}
	}()
	for range times {
		c, err := net.Dial(network(addr), addr)
		if err != nil {
			return err
		}
		open = append(open, c)
		_, _ = io.WriteString(c, sends) // b may hang up at the first byte
	}
	if err := wantEcho(a, b, 1); err != nil {
		return fmt.Errorf("concurrent request from another node: %w", err)
	}
	for _, c := range open {
		_, _ = io.Copy(io.Discard, c) // to the end, or a reset
	}
	return nil
}

func untrustedPeers(l *lab) error {
	a, b, err := l.pair(echoTerm)
	if err != nil || !b.reachable() {
		return err
	}
	for what, sends := range map[string]string{
		"HTTP":             "GET / HTTP/1.1\r\nHost: x\r\n\r\n",
		"TLS":              "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + strings.Repeat("r", 600),
		"a frame of 4 GiB": "\xff\xff\xff\xff" + strings.Repeat("\x00", 60),
		"bare Raft":        "\x01\x83\xa4Term\x05\xa9Candidate\xa1c\xacLastLogIndex\x01",
		"garbage":          strings.Repeat("\xde\xad\xbe\xef", 5000),
	} {
		if err := disturb(a, b, 1, sends); err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
	}
	if got, want := len(b.requests()), 5; got != want {
		return fmt.Errorf("%d requests reached Raft, want %d", got, want)
	}
	return nil
}

func silentPeer(l *lab) error {
	a, b, err := l.pair(echoTerm)
	if err != nil || !b.reachable() {
		return err
	}
	const many = 100
	return disturb(a, b, many, "")
}

func listenerSilent(l *lab) error {
	a, b, err := l.pair(nil)
	if err != nil {
		return err
	}
	if !b.reachable() {
		return nil
	}
	kind := network(string(b.LocalAddr()))
	if err := b.stop(); err != nil {
		return err
	}
	silent, err := net.Listen(kind, string(b.LocalAddr()))
	if err != nil {
		return fmt.Errorf("the address %s is still in use after Close: %w", b.LocalAddr(), err)
	}
	defer silent.Close()
	if err := a.ask(b, new(raft.RequestVoteRequest), new(raft.RequestVoteResponse), nil); err == nil {
		return errors.New("got no error")
	}
	return nil
}
