//go:build long

package program_test

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	own "github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// forge uses the CA key stored at n to sign a certificate that no node would issue.
func (n *node) forge(template x509.Certificate) tls.Certificate {
	n.c.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		n.c.t.Fatal(err)
	}
	return n.forgeFor(key, template)
}

// forgeFor is forge for a given key.
func (n *node) forgeFor(key crypto.Signer, template x509.Certificate) tls.Certificate {
	n.c.t.Helper()
	ca, err := tls.LoadX509KeyPair(filepath.Join(n.security(), "ca.crt"), filepath.Join(n.security(), "ca.key"))
	if err != nil {
		n.c.t.Fatal(err)
	}
	der, err := x509.CreateCertificate(rand.Reader, &template, ca.Leaf, key.Public(), ca.PrivateKey)
	if err != nil {
		n.c.t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// nameAndKey returns the name and the key of the certificate of n.
func (n *node) nameAndKey() (nodecert.Node, crypto.Signer) {
	n.c.t.Helper()
	f := own.Folder(n.security())
	pair, err := tls.LoadX509KeyPair(f.Cert(), f.Key())
	if err != nil {
		n.c.t.Fatal(err)
	}
	name, _, err := nodecert.Of(pair.Leaf)
	if err != nil {
		n.c.t.Fatal(err)
	}
	return name, pair.PrivateKey.(crypto.Signer)
}

// nodeFrom returns the template of a node's certificate with the given validity.
func nodeFrom(from, until time.Duration, name nodecert.Node) x509.Certificate {
	return x509.Certificate{
		URIs:      []*url.URL{name.URI()},
		NotBefore: time.Now().Add(from), NotAfter: time.Now().Add(until),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
}

// Only a current node certificate authenticates a caller as a node, on either port.
func TestSecuredNodeRejectsInvalidCertificates(t *testing.T) {
	t.Parallel()
	o, other := startOwn(t, 1), startOwn(t, 1)
	n := o.nodes[0]
	name, key := n.nameAndKey()
	client := nodeFrom(-time.Hour, time.Hour, name)
	client.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	unnamed := nodeFrom(-time.Hour, time.Hour, name)
	unnamed.URIs = nil
	for what, c := range map[string]struct {
		shown tls.Certificate
		in    bool
	}{
		"a node's":             {n.forgeFor(key, nodeFrom(-time.Hour, time.Hour, name)), true},
		"a client's":           {n.forgeFor(key, client), false},
		"ended":                {n.forgeFor(key, nodeFrom(-time.Hour, -time.Minute, name)), false},
		"not valid yet":        {n.forgeFor(key, nodeFrom(time.Hour, 2*time.Hour, name)), false},
		"of another cluster's": {other.nodes[0].forge(nodeFrom(-time.Hour, time.Hour, name)), false},
		"without a name":       {n.forgeFor(key, unnamed), false},
		"none":                 {tls.Certificate{}, false},
	} {
		t.Run(what, func(t *testing.T) {
			conf := o.root.TLS()
			conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c.shown, nil }
			by := &http.Client{Transport: &http.Transport{TLSClientConfig: conf}, Timeout: patience}
			defer by.CloseIdleConnections()
			resp, err := by.Get("https://" + n.HTTP + "/status")
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close() //nolint:errcheck // read-only
			if in := resp.StatusCode == http.StatusOK; in != c.in || !in && resp.StatusCode != http.StatusUnauthorized {
				t.Errorf("HTTP: got %d, want the certificate accepted: %t", resp.StatusCode, c.in)
			}
			conn, err := tls.Dial("tcp", n.Raft, conf)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close() //nolint:errcheck // read-only
			// An accepted client receives nothing until it sends. A refusal may arrive late.
			wait := patience
			if c.in {
				wait = time.Second
			}
			if err := conn.SetReadDeadline(time.Now().Add(wait)); err != nil {
				t.Fatal(err)
			}
			_, err = io.ReadFull(conn, make([]byte, 1))
			if waited := errors.Is(err, os.ErrDeadlineExceeded); waited != c.in {
				t.Errorf("Raft: got %v, want the certificate accepted: %t", err, c.in)
			}
		})
	}
}

// expireCertificate replaces a stopped node's certificate with an expired one.
func (n *node) expireCertificate(signer *node) {
	n.c.t.Helper()
	name, key := n.nameAndKey()
	ended := signer.forgeFor(key, nodeFrom(-time.Hour, -time.Minute, name))
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ended.Certificate[0]})
	file := own.Folder(n.security()).Cert() // a running node must not find it half written
	if err := errors.Join(os.WriteFile(file+".new", text, 0o600), os.Rename(file+".new", file)); err != nil {
		n.c.t.Fatal(err)
	}
}

// Only one of two voters can sign, and neither can become leader without the other. Without a leader,
// the signer applies nothing, and knows the other voter only from its log.
func TestRenewalNeedsNoQuorum(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 2, fast...)
	signer, other := o.nodes[0], o.nodes[1]
	signer.put("user1", "batman")
	other.awaitAuthorityKey()
	kill9(o.nodes...)
	for _, n := range o.nodes {
		n.expireCertificate(signer)
	}
	if err := os.Remove(filepath.Join(other.security(), "ca.key")); err != nil {
		t.Fatal(err)
	}
	o.startAll(o.nodes...)
	o.awaitKey("user1", "batman", o.nodes...)
}

// A cluster restarts after being down for longer than its certificates were valid. So does a node that
// cannot issue its own.
func TestExpiredCertificatesAreReplaced(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 3, fast...)
	o.nodes[0].put("user1", "batman")
	o.awaitKey("user1", "batman", o.nodes...)
	without := o.follower()
	for _, n := range o.nodes {
		n.awaitAuthorityKey()
	}
	kill9(o.nodes...)
	for _, n := range o.nodes {
		n.expireCertificate(n)
	}
	if err := os.Remove(filepath.Join(without.security(), "ca.key")); err != nil {
		t.Fatal(err)
	}
	rest := others(o.nodes, without)
	o.startAll(rest...)
	without.start()
	o.members(o.nodes...)
	o.awaitKey("user1", "batman", o.nodes...)
}

// A non-voter has no signing key. It finds the voters in its log or its snapshot, waits for them, and
// skips an address that another program has taken. Once it is removed, it gets no certificate.
func TestNonvoterRenewsExpiredCertificate(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{"log": nil, "snapshot": {"-snapshot-threshold=1", "-snapshot-interval=20ms", "-trailing-logs=1"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := startOwn(t, 1)
			voter := o.nodes[0]
			o.admit(voter, 0)
			gone, n := o.node("-nonvoter"), o.node(append(flags, "-nonvoter")...)
			for _, joining := range []*node{gone, n} {
				joining.start("-join", voter.HTTP, "-join-token-file", o.join)
			}
			voter.put("user1", "batman")
			o.awaitKey("user1", "batman", n)
			if flags != nil {
				n.awaitSnapshot(int(n.mustStatus().AppliedIndex))
			}
			kill9(o.nodes...)
			n.expireCertificate(voter)
			servePlainHTTP(t, gone.HTTP)
			if err := n.launch(); err != nil {
				t.Fatal(err)
			}
			await(t, "a request to each member", func() error {
				if log := n.Stderr.String(); !strings.Contains(log, "via="+gone.HTTP) || !strings.Contains(log, "via="+voter.HTTP) {
					return errors.Join(n.Ended(), errors.New(log))
				}
				return nil
			})
			voter.start()
			if err := n.awaitServing(n.c.t); err != nil {
				t.Fatal(err)
			}
			voter.put("user2", "robin")
			o.awaitKey("user2", "robin", n)

			kill9(n)
			n.expireCertificate(voter)
			before := readFile(t, own.Folder(n.security()).Cert())
			if a := voter.ask(http.MethodDelete, "/cluster/"+n.ID, ""); a.status/100 != 2 {
				t.Fatal(a)
			}
			got := runIn(t, filepath.Dir(n.Dir), n.args()...)
			if !strings.Contains(got.stderr, "was removed") || readFile(t, own.Folder(n.security()).Cert()) != before {
				t.Errorf("after its removal: got %+v, want that it says so and has no new certificate", got)
			}
		})
	}
}

// relay passes up to limit connections from addr to target, and then stops listening.
func relay(t *testing.T, addr, target string, limit int) {
	t.Helper()
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		defer l.Close()
		for range limit {
			from, err := l.Accept()
			if err != nil {
				return
			}
			to, err := net.Dial("tcp", target)
			if err != nil {
				_ = from.Close()
				return
			}
			for _, way := range [][2]net.Conn{{from, to}, {to, from}} {
				go func() {
					_, _ = io.Copy(way[0], way[1])
					_ = way[0].Close()
				}()
			}
		}
	}()
}

// The cluster becomes unreachable after it has issued a certificate for a join, and returns after that
// certificate has expired.
func TestJoinSurvivesCertificateExpiry(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 1)
	leader, via := o.nodes[0], freeAddr(t)
	relay(t, via, leader.HTTP, 1)
	n := o.node()
	if err := n.launch("-join", via, "-join-token-file", o.join); err != nil {
		t.Fatal(err)
	}
	await(t, "a failed attempt to join", func() error {
		if log := n.Stderr.String(); !strings.Contains(log, "could not join yet") {
			return errors.Join(n.Ended(), errors.New(log))
		}
		return nil
	})
	n.expireCertificate(leader)
	await(t, "a request for another certificate", func() error {
		a, err := n.do(http.MethodGet, "/readyz", "")
		if err == nil && !strings.Contains(a.body, "waiting for a certificate") {
			return fmt.Errorf("answered %v", a)
		}
		return err
	})
	relay(t, via, leader.HTTP, 1000)
	if err := n.awaitServing(n.c.t); err != nil {
		t.Fatal(err)
	}
	await(t, "the certificate of a member", func() error {
		cert, err := own.Folder(n.security()).Certificate()
		if err == nil && (own.OriginOf(cert) != own.Origin{} || time.Until(cert.NotAfter) < time.Hour) {
			return fmt.Errorf("got one for %+v until %v", own.OriginOf(cert), cert.NotAfter)
		}
		return err
	})
}

// A single node records its new key. A node that joins later first replays the record of the old key.
func TestLoneNodeReplacesItsKey(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 1)
	n := o.nodes[0]
	name, _ := n.nameAndKey()
	forged := n.forge(nodeFrom(-time.Hour, time.Hour, name))
	conf := o.root.TLS()
	conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &forged, nil }
	by := &http.Client{Transport: &http.Transport{TLSClientConfig: conf, DisableKeepAlives: true}, Timeout: patience}
	await(t, "the refusal of another key", func() error {
		resp, err := by.Get("https://" + n.HTTP + "/status")
		if err != nil {
			return err
		}
		defer resp.Body.Close() //nolint:errcheck // read-only
		text, err := io.ReadAll(resp.Body)
		if resp.StatusCode == http.StatusUnauthorized && resp.Header.Get("Keyval-Cluster") == "" {
			t.Error("the refusal names no cluster, so the overview cannot tell a member from another cluster's node")
		}
		return errors.Join(err, answer{resp.StatusCode, resp.Header, string(text)}.is(http.StatusUnauthorized, "certificate_refused"))
	})
	kill9(n)
	f := own.Folder(n.security())
	if err := errors.Join(os.Remove(f.Key()), os.Remove(f.Cert())); err != nil {
		t.Fatal(err)
	}
	n.start()
	o.admit(n, 0)
	o.node().start("-join", n.HTTP, "-join-token-file", o.join)
	o.members(o.nodes...)
}

// The leader admits a node that it cannot reach, and removes it again after ten seconds.
func TestPendingJoinActsForNoUser(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 1)
	leader, n := o.nodes[0], o.node()
	if err := n.launch("-raddr-adv", freeAddr(t), "-join", leader.HTTP, "-join-token-file", o.join); err != nil {
		t.Fatal(err)
	}
	await(t, "the admission", func() error {
		if log := leader.Stderr.String(); !strings.Contains(log, "admitted a node") {
			return errors.New(log)
		}
		return nil
	})
	f, password := own.Folder(n.security()), filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("correct horse"), 0o600); err != nil {
		t.Fatal(err)
	}
	run(t, "user", "passwd", "-password-file", password, "-endpoints", leader.HTTP, "-ca", f.CA(), "-cert", f.Cert(), "-key", f.Key(), "root").
		expect(t, 2, "keyval login")
}

// servePlainHTTP runs a web server that is not a node at addr.
func servePlainHTTP(t *testing.T, addr string) {
	t.Helper()
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	web := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.NotFoundHandler(), ReadHeaderTimeout: patience}}
	web.Start()
	t.Cleanup(web.Close)
}

// A secured cluster replaces its CA while clients write. Clients that know only the old CA can still
// reach it.
func TestAuthorityIsRotatedWithoutDowntime(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 3)
	for _, n := range o.nodes {
		n.awaitAuthorityKey()
	}
	before := readFile(t, filepath.Join(o.nodes[0].security(), "ca.crt"))
	name, key := o.nodes[0].nameAndKey()
	former := o.nodes[0].forgeFor(key, nodeFrom(-time.Hour, time.Hour, name))
	w := startWriting("key", o.nodes...)
	w.awaitMore(t, 20)

	away := o.follower()
	kill9(away)
	asked := others(o.nodes, away)[1]
	rotate := []string{"cert", "rotate", "-endpoints", asked.HTTP, asked.Dir}
	run(t, rotate...).expect(t, 1, away.ID, "try again")
	away.start()
	o.members(o.nodes...)
	// As a non-voter it needs a different certificate, and must not have the CA's key.
	vote := func(votes bool) {
		t.Helper()
		if a := asked.ask(http.MethodPatch, "/cluster/"+away.ID, fmt.Sprintf(`{"votes":%t}`, votes)); a.status != http.StatusOK {
			t.Fatal(a)
		}
	}
	vote(false)
	if got := run(t, rotate...); got.code != 0 {
		t.Fatalf("got %+v", got)
	}
	if _, err := os.Stat(filepath.Join(away.security(), "ca.key")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%s does not vote, and has the authority's key: %v", away.ID, err)
	}
	vote(true)
	w.awaitMore(t, 20)
	acked := w.stop()
	o.members(o.nodes...)
	for _, n := range o.nodes {
		if readFile(t, filepath.Join(n.security(), "ca.crt")) == before {
			t.Errorf("%s trusts the old authority alone", n.ID)
		}
		known := x509.NewCertPool()
		known.AppendCertsFromPEM([]byte(before))
		conn, err := tls.Dial("tcp", n.HTTP, &tls.Config{RootCAs: known})
		if err != nil {
			t.Errorf("who knows the old authority does not reach %s: %v", n.ID, err)
			continue
		}
		_ = conn.Close()
	}

	conf := &tls.Config{InsecureSkipVerify: true, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &former, nil }} // the test is about the server's check
	by := &http.Client{Transport: &http.Transport{TLSClientConfig: conf}, Timeout: patience}
	defer by.CloseIdleConnections()
	resp, err := by.Get("https://" + o.nodes[0].HTTP + "/status")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	if resp.StatusCode != http.StatusUnauthorized {
		t.Errorf("with a node's certificate from the old authority: got %d, want 401", resp.StatusCode)
	}
	o.login(o.nodes[0]) // the file names the new CA
	o.admit(o.nodes[0], 0)
	o.node().start("-join", asked.HTTP, "-join-token-file", o.join)
	kill9(o.nodes...)
	o.flags = fast // for the election that follows
	o.startAll(o.nodes...)
	o.awaitKeys(acked, o.nodes...)
	// Returning to plain text needs certificates too.
	o.members(o.nodes...)
	await(t, "the goal of plain text", func() error {
		a, err := o.nodes[0].do(http.MethodPut, "/encryption", `{"goal":"off"}`)
		return errors.Join(err, a.is(http.StatusOK, ""))
	})
	open := &http.Client{Timeout: patience}
	defer open.CloseIdleConnections()
	for _, n := range o.nodes {
		await(t, "plain HTTP at "+n.ID, func() error {
			resp, err := open.Get("http://" + n.HTTP + "/cluster")
			if err != nil {
				return err
			}
			defer resp.Body.Close() //nolint:errcheck // read-only
			if resp.StatusCode != http.StatusOK {
				return fmt.Errorf("answered %d", resp.StatusCode)
			}
			return nil
		})
	}
}

// The command line that bootstrapped the nodes works for every later start, even with a token that the
// cluster has issued since.
func TestBootstrappedNodeRejoinsWithClusterToken(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 3, fast...)
	lost := o.follower()
	rest := others(o.nodes, lost)
	o.admit(rest[0], 0)
	kill9(lost)
	lost.wipe()
	lost.start("-bootstrap-expect=3", "-join", rest[0].HTTP+","+rest[1].HTTP+","+lost.HTTP, "-join-token-file", o.join)
	o.members(o.nodes...)
}
