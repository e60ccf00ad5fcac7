//go:build long

package program_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client"
)

// awaitRenewed waits until n has loaded new certificates the given number of times.
func (n *node) awaitRenewed(times int) {
	n.c.t.Helper()
	await(n.c.t, "new certificates at "+n.ID, func() error {
		if got := strings.Count(n.Stderr.String(), "new certificates are in use"); got != times {
			return fmt.Errorf("it loaded new certificates %d times, want %d", got, times)
		}
		return nil
	})
}

// A cluster keeps serving while all its certificates are replaced, and the old ones are
// rejected afterwards.
func TestCertificatesAreRenewedWithoutDowntime(t *testing.T) {
	t.Parallel()
	before, after := newAuthority(t), newAuthority(t)
	c := newCluster(t, "", "-transport=tls", "-raft-ca=ca.crt", "-raft-cert=node.crt", "-raft-key=node.key")
	for range 3 {
		n := c.node()
		cert, key := before.issue(t, n)
		n.give("ca.crt", before.cert(t))
		n.give("node.crt", cert)
		n.give("node.key", key)
	}
	c.nodes[0].start()
	c.nodes[1].start("-join", c.nodes[0].HTTP)
	c.nodes[2].start("-join", c.nodes[0].HTTP)
	c.members(c.nodes...)
	w := startWriting("key", c.nodes...)

	// Follow docs/secure.md: first trust both CAs, then replace the certificates, then trust only the
	// new CA.
	for _, n := range c.nodes {
		n.give("ca.crt", before.cert(t)+after.cert(t))
	}
	for _, n := range c.nodes {
		n.awaitRenewed(1)
	}
	for _, n := range c.nodes {
		cert, key := after.issue(t, n)
		n.give("node.crt", cert)
		n.give("node.key", key)
	}
	for _, n := range c.nodes {
		n.awaitRenewed(2)
	}
	for _, n := range c.nodes {
		n.give("ca.crt", after.cert(t))
	}
	for _, n := range c.nodes {
		n.awaitRenewed(3)
	}
	w.awaitMore(t, 20)

	lost := c.follower()
	cert, key := before.issue(t, lost)
	for _, n := range others(c.nodes, lost) {
		n.expectRefusal(t, cert, key)
	}
	kill9(lost) // forces new connections
	lost.start()
	c.awaitKeys(w.stop(), c.nodes...)
	c.members(c.nodes...)
}

// A node that lost its certificate flags, or the environment that set them, does not fall back to plain
// text. It does so with -plain, and remembers that.
func TestNoAccidentalFallbackToPlainText(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	c := newCluster(t, "")
	n := c.node()
	cert, key := a.issue(t, n)
	n.give("ca.crt", a.cert(t))
	n.give("node.crt", cert)
	n.give("node.key", key)
	refused := func(want string, flags ...string) {
		t.Helper()
		args := slices.Concat(flags, []string{errorsOnly, "-haddr", n.HTTP, "-raddr", n.Raft, n.Dir})
		runIn(t, filepath.Dir(n.Dir), args...).expect(t, 2, want, "-plain")
	}
	n.start()
	n.term() // like a directory of an older release, or one that never used TLS
	n.start("-raft-ca=ca.crt", "-raft-cert=node.crt", "-raft-key=node.key", "-http-cert=node.crt", "-http-key=node.key")
	n.term()
	refused("encrypted Raft's connections")
	refused("served HTTPS", "-raft-ca=ca.crt", "-raft-cert=node.crt", "-raft-key=node.key")
	for _, flags := range [][]string{{"-plain"}, nil} {
		n.start(flags...)
		n.term()
	}
}

// expectRefusal checks that n disconnects a client that presents the certificate.
func (n *node) expectRefusal(t *testing.T, cert, key string) {
	t.Helper()
	pair, err := tls.X509KeyPair([]byte(cert), []byte(key))
	if err != nil {
		t.Fatal(err)
	}
	conn, err := tls.Dial("tcp", n.Raft, &tls.Config{
		InsecureSkipVerify: true, // the test is about the node's check
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &pair, nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() }) // the node has already closed it
	if got, err := conn.Read(make([]byte, 1)); err == nil {
		t.Errorf("%s answered an untrusted peer with %d bytes", n.ID, got)
	}
	await(t, "the refusal in the log of "+n.ID, func() error {
		for _, line := range n.Stderr.Lines() {
			if strings.Contains(line, "refused a connection") && strings.Contains(line, conn.LocalAddr().String()) && strings.Contains(line, "unknown authority") {
				return nil
			}
		}
		return errors.New("there is none")
	})
}

// Nodes can bootstrap a cluster over HTTPS.
func TestClusterFormsOverHTTPS(t *testing.T) {
	t.Parallel()
	s := newSecuredCluster(t)
	var all []string
	for range 3 {
		all = append(all, s.node(t).HTTP)
	}
	for _, n := range s.nodes {
		n.flags = []string{"-bootstrap-expect=3", "-join=https://" + strings.Join(all, ",https://")}
	}
	s.startAll(s.nodes...)
	s.members(s.nodes...)
}

// Browsers use HTTP/2, in which one connection carries many requests.
func TestHTTP2(t *testing.T) {
	t.Parallel()
	s := newSecuredCluster(t)
	n := s.node(t)
	n.start()
	n.put("user1", "batman")
	h2 := &http.Client{Transport: &http.Transport{TLSClientConfig: s.tls, ForceAttemptHTTP2: true}, Timeout: patience}
	defer h2.CloseIdleConnections()
	watch, err := h2.Get("https://" + n.HTTP + "/watch?since=0")
	if err != nil {
		t.Fatal(err)
	}
	defer watch.Body.Close() //nolint:errcheck // read-only
	begin := make([]byte, 16)
	if _, err := io.ReadFull(watch.Body, begin); err != nil || watch.ProtoMajor != 2 {
		t.Errorf("a watch began with %q over %s: %v", begin, watch.Proto, err)
	}
	kv, err := client.New([]string{"https://" + n.HTTP}, client.Options{Transport: h2.Transport})
	if err != nil {
		t.Fatal(err)
	}
	defer kv.Close()
	done := make(chan error)
	const writers = 32 // enough to share a stream
	for i := range writers {
		go func() {
			_, err := kv.Put(t.Context(), fmt.Sprint("key", i), []byte("value"))
			done <- err
		}()
	}
	for range writers {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

// A client finds the leader from the response of a follower that rejects writes.
func TestClientFollowsTheLeaderOverHTTPS(t *testing.T) {
	t.Parallel()
	s := newSecuredCluster(t)
	s.start(t, "-forward=reject")
	kv, err := client.New([]string{"https://" + s.follower().HTTP}, client.Options{TLS: s.tls, Timeout: patience})
	if err != nil {
		t.Fatal(err)
	}
	defer kv.Close()
	if _, err := kv.Put(t.Context(), "user1", []byte("batman")); err != nil {
		t.Error(err)
	}
}

// A client that connects the wrong way learns how to connect, and nothing else.
func TestSecuredNodeRejectsUntrustedClients(t *testing.T) {
	t.Parallel()
	s := newSecuredCluster(t)
	n := s.node(t)
	n.start()
	n.put("user1", "batman")
	bare := s.tls.Clone()
	bare.Certificates = nil
	stranger := &http.Client{Transport: &http.Transport{TLSClientConfig: bare}, Timeout: patience}
	defer stranger.CloseIdleConnections()
	for _, c := range []struct {
		url    string
		status int
		want   string
	}{
		{"https://" + n.HTTP + "/healthz", http.StatusOK, `{"live":true}`},
		{"https://" + n.HTTP + "/readyz", http.StatusOK, `{"ready":true,"checks":[]}`},
		{"https://" + n.HTTP + "/key/user1", http.StatusForbidden, `"code":"certificate_required"`},
		{"https://" + n.HTTP + "/status", http.StatusForbidden, `"code":"certificate_required"`},
		{"http://" + n.HTTP + "/healthz", http.StatusBadRequest, `"code":"https_required"`},
	} {
		resp, err := stranger.Get(c.url)
		if err != nil {
			t.Errorf("%s: %v", c.url, err)
			continue
		}
		body, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close() // read-only
		if err != nil || resp.StatusCode != c.status || !strings.Contains(string(body), c.want) || strings.Contains(string(body), "batman") {
			t.Errorf("%s: got %s, %s, %v, want %d and %s", c.url, resp.Status, body, err, c.status, c.want)
		}
	}
	run(t, "get", "-endpoints", n.HTTP, "user1").expect(t, 2, "put https:// before its address")
	run(t, "put", "-endpoints", n.HTTP, "user1", "robin").expect(t, 2, "put https:// before its address")
	run(t, "get", "-endpoints", n.HTTP, "-ca", s.files.CA, "user1").expect(t, 2, "-cert and -key")

	// A client's certificate is not accepted on the Raft port.
	cert, key := readFile(t, s.files.Cert), readFile(t, s.files.Key)
	n.expectRefusal(t, cert, key)
}

// Either all nodes of a cluster serve HTTPS, or none does.
func TestPlainNodeCannotJoinSecuredCluster(t *testing.T) {
	t.Parallel()
	s := newSecuredCluster(t)
	n := s.node(t)
	n.start()
	plain := newCluster(t, "").node()
	if err := plain.launch(errorsOnly, "-join", n.HTTP); err != nil {
		t.Fatal(err)
	}
	plain.expectRefused(t, n.HTTP, "-http-cert and -http-key")
}

// A node reports invalid certificates before it touches its directory.
func TestBadCertificatesForHTTPS(t *testing.T) {
	t.Parallel()
	s := newSecuredCluster(t)
	n := s.node(t)
	home := filepath.Dir(n.Dir)
	for _, c := range []struct{ flags, want string }{
		{"-http-cert=node.crt", "-http-cert and -http-key go together"},
		{"-http-cert=node.crt -http-key=ca.crt", "ca.crt"},
		{"-http-cert=node.crt -http-key=node.key -http-ca=ca.crt -raft-ca=ca.crt -raft-cert=node.crt -raft-key=node.key", "could pose as a node"},
	} {
		got := runIn(t, home, append(strings.Fields(c.flags), errorsOnly, "-haddr", n.HTTP, "-raddr", n.Raft, n.Dir)...)
		got.expect(t, 2, c.want)
	}
	if _, err := os.Stat(n.Dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("there is a data directory: %v", err)
	}
}

// New certificates are served without a restart.
func TestHTTPSCertificateIsRenewed(t *testing.T) {
	t.Parallel()
	s := newSecuredCluster(t)
	n := s.node(t)
	n.start()
	served := func() string {
		conn, err := tls.Dial("tcp", n.HTTP, s.tls)
		if err != nil {
			return err.Error()
		}
		defer conn.Close() //nolint:errcheck // nothing was sent
		return conn.ConnectionState().PeerCertificates[0].SerialNumber.String()
	}
	before := served()
	cert, key := s.nodesCA.issue(t, n)
	n.give("node.crt", cert)
	n.give("node.key", key)
	await(t, "the new certificate", func() error {
		if got := served(); got == before {
			return errors.New("the old certificate is still served")
		}
		return nil
	})
}
