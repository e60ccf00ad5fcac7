//go:build long

package program_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// In these clusters, which are started with etcd's flags, no certificate tells a node from a client.
// Only the port does.

func testWithoutTLS(t *testing.T) {
	c := etcdCluster(t, "bolt", "http", "--election-timeout=2000")
	c.startAll(c.node(), c.node(), c.node())
	m := newPeerPortMatrix(c, nil)
	m.tryPeerPortRows(m.newCredential("no credential", nothing))
}

func testOneAuthority(t *testing.T) {
	ca := newAuthority(t)
	c := etcdCluster(t, "bolt", "https", strings.Fields("--election-timeout=2000 --cert-file=node.crt --key-file=node.key --trusted-ca-file=ca.crt --client-cert-auth "+
		"--peer-cert-file=node.crt --peer-key-file=node.key --peer-trusted-ca-file=ca.crt")...)
	for range 3 {
		ca.equip(t, c.node())
	}
	unknown := ca.issueClient(t, "unknown")
	c.http.Transport = overTLS(t, unknown)
	link := linkEtcdMember(c.nodes[2], "https")
	c.startAll(c.nodes...)
	m := newPeerPortMatrix(c, &unknown)
	m.linked, m.link = c.nodes[2], link
	m.prepareLag(fmt.Sprint("--election-timeout=", lagTimeout.Milliseconds()))

	cert, key := ca.issue(t, c.nodes[0])
	pair, err := tls.X509KeyPair([]byte(cert), []byte(key))
	m.require(err)
	peer := m.newCredential("certificate of a node", nothing)
	peer.setCertificate(m.founder, m.spareKey)
	peer.certificate = func() (*tls.Certificate, error) { return &pair, nil }
	m.tryPeerPortRows(peer)
	m.row("client certificate at the peer port", func() { m.expectTunnel(m.newCredential("client certificate", nothing), false) })

	m.bystander.credential = m.newAccount(0).issue(userCredentials[1])
	m.row("password changed while a member lags", func() {
		a := m.newAccount(0)
		var all []holding
		for _, kind := range []userCredential{userCredentials[0], userCredentials[1], userCredentials[5]} {
			all = append(all, holding{credential: a.issue(kind), loss: ends})
		}
		m.tryLagging(func() { setEtcdPassword("another")(a) }, all...)
	})
	m.row("user without a password", m.tryNoPassword)
	m.row("compaction", m.tryCompaction)
	m.row("certificates expired", func() { m.tryCertificateExpiry(ca) })
	m.row("CA removed", func() { m.tryAuthorityRemoved(ca) })
}

// newPeerPortMatrix enables authentication in c. Clients present certificate unless they have their own.
// Nil means that the cluster has no TLS.
func newPeerPortMatrix(c *cluster, certificate *tls.Certificate) *matrix {
	m := &matrix{
		ownCluster: &ownCluster{cluster: c}, voters: slices.Clone(c.nodes), vacant: freeAddr(c.t),
		founder: nodecert.Node{ID: c.nodes[0].ID, Incarnation: 1}, tried: map[string]bool{}, swept: map[string]bool{},
		absent: canEnroll | canRaft | canRenew | canFetchKey | impossible, plain: certificate == nil, anyClient: certificate,
	}
	m.spareKey, m.clusterID = m.newKey(), c.members(c.nodes...).ClusterID
	c.http.Transport = withToken{c.http.Transport, c.nodes[0].addRoot(matrixPassword)}
	m.admin(http.MethodPost, authEnable, "{}")
	return m
}

// tryPeerPortRows shows that peer, which is all that a node has, allows nothing at the client port.
func (m *matrix) tryPeerPortRows(peer *credential) {
	m.row("user deleted", func() {
		a := m.newAccount(0)
		password, token := a.issue(userCredentials[0]), a.issue(userCredentials[5])
		m.awaitApplied()
		m.try(func() { onAccount(http.MethodDelete, "/users/%s")(a) }, holding{credential: password, loss: ends}, holding{credential: token, loss: ends})
	})
	m.row("asserted identity", func() {
		var all []holding
		for name, header := range map[string]http.Header{
			"nothing":                  {},
			"root":                     {api.HeaderUser: {"1"}},
			"a forwarded call of root": {api.HeaderUser: {"1"}, api.HeaderForwardedBy: {m.founder.ID}, api.HeaderForwardedIn: {m.clusterID}},
			"a node":                   {api.HeaderUser: {"0"}, api.HeaderForwardedBy: {m.founder.ID}},
		} {
			c := *peer
			c.name, c.header = peer.name+", asserting "+name, header
			all = append(all, holding{credential: &c})
		}
		m.try(func() {}, all...)
	})
	m.row("peer port", func() {
		m.expectTunnel(peer, true)
		m.voters[0].awaitAnswer(http.MethodGet, "/overview", "", http.StatusOK, "peer-port-root")
	})
}

// expectTunnel checks whether c can use a route for nodes through the peer port.
func (m *matrix) expectTunnel(c *credential, granted bool) {
	v := m.visit(c, m.voters[0])
	defer v.close()
	m.check(expect(granted, nil, func(ctx context.Context) error {
		_, err := v.openTunnel(ctx)
		return err
	}))
}

// openTunnel returns a tunnel on which a route for nodes was served. It is closed when ctx ends.
func (v *visitor) openTunnel(ctx context.Context) (net.Conn, error) {
	const request, reply = "\xc1keyval\x02\x05\x00\x00\x00\x00\x00\x06tunnel", "\xc1keyval\x02\x07"
	conn, err := v.dial(ctx, v.at.Raft)
	if err != nil {
		return nil, err
	}
	_, _ = io.WriteString(conn, request) // the read has the better error
	frame := make([]byte, len(reply)+2+len(v.m.clusterID)+2+len(v.at.ID)+2)
	if _, err := io.ReadFull(conn, frame); err != nil {
		return nil, networkVerdict(err)
	}
	if !strings.HasPrefix(string(frame), reply) {
		return nil, fmt.Errorf("the handshake was answered with %q", frame)
	}
	_, _ = io.WriteString(conn, "GET /checksums HTTP/1.1\r\nHost: node\r\n\r\n") // as above
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	return conn, httpVerdict(resp.StatusCode, nil)
}

// dialPlain stands in for a TLS dialer in a cluster without TLS.
func dialPlain(ctx context.Context, network, addr string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, addr)
}
