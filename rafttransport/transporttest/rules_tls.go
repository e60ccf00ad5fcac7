package transporttest

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
)

// tlsRules do not apply to a transport whose Open rejects Config.TLS.
func tlsRules() []Rule {
	rules := []Rule{
		{Name: "tls", Description: "Open rejects Config.TLS, or a node with TLS exchanges no requests with one without", Reason: "Traffic must never be unencrypted by surprise. A node checks this too.", check: withTLS(tlsNoPlainText)},
		{Name: "tls-encrypts", Description: "with Config.TLS, no entry or snapshot can be read on the network", Reason: "Entries and snapshots hold the users' data.", check: withTLS(tlsEncrypts)},
		{Name: "tls-client", Description: "with Config.TLS, a node rejects a caller with an untrusted certificate or none", Reason: "Any client could otherwise write to the log.", check: withTLS(tlsVerifiesClient)},
		{Name: "tls-server", Description: "with Config.TLS, a node sends nothing to a peer with an untrusted certificate", Reason: "Any server at a peer's address could otherwise read the data.", check: withTLS(tlsVerifiesServer)},
	}
	for i := range rules {
		// Rejecting Config.TLS is a way to keep the first rule.
		rules[i].Source, rules[i].secures, rules[i].optional = "rafttransport/transport.go:Config", true, i > 0
	}
	return rules
}

// tlsLab is a lab with two nodes that have reached each other with certificates of home.
type tlsLab struct {
	*lab
	home, away *authority
	a, b       *node
}

func (l *tlsLab) node(id string, c *tls.Config) (*node, error) {
	return l.start(rafttransport.Config{ID: id, ClusterID: homeCluster, TLS: c}, answer)
}

func withTLS(check func(*tlsLab) error) func(*lab) error {
	return func(plain *lab) error {
		l, err := newTLSLab(plain)
		if err != nil {
			return err
		}
		if l.rejectsTLS() {
			l.lacks.Store(true)
			return nil
		}
		if l.a, err = l.node("a", l.home.config(l.home)); err != nil {
			return err
		}
		if l.b, err = l.node("b", l.home.config(l.home)); err != nil {
			return err
		}
		if err := l.a.ask(l.b, new(raft.RequestVoteRequest), new(raft.RequestVoteResponse), nil); err != nil {
			return fmt.Errorf("between nodes that trust each other: %w", err)
		}
		return check(l)
	}
}

func newTLSLab(plain *lab) (*tlsLab, error) {
	addr, err := plain.address()
	if err != nil {
		return nil, err
	}
	host, _, err := net.SplitHostPort(addr)
	if err != nil || host == "" {
		host = "localhost"
	}
	l := &tlsLab{lab: plain}
	if l.home, err = newAuthority("home", host); err != nil {
		return nil, err
	}
	l.away, err = newAuthority("away", host)
	return l, err
}

// rejectsTLS reports whether Open fails with TLS and succeeds without. It tries two addresses,
// because another process may have taken one.
func (l *tlsLab) rejectsTLS() bool {
	plain := rafttransport.Config{ID: "a", ClusterID: homeCluster, Logger: new(logbook).logger()}
	secure := plain
	secure.TLS = l.home.config(l.home)
	for range 2 {
		if l.opens(secure) {
			return false
		}
	}
	return l.opens(plain)
}

// dial connects to n as any client could, and returns nil if that is not possible.
func dial(n *node) net.Conn {
	addr := n.config.Bind
	if network(addr) == "" {
		return nil
	}
	c, _ := net.Dial(network(addr), addr)
	return c
}

// ownCertificates reports whether the Opener has replaced the kit's certificates with its own:
// b speaks TLS with another certificate, and rejects the kit's. The kit then cannot make a
// node that the others distrust.
func (l *tlsLab) ownCertificates() bool {
	c := dial(l.b)
	if c == nil {
		return false
	}
	defer c.Close()
	own := false
	config := l.away.config(l.home)
	config.InsecureSkipVerify = true
	config.VerifyConnection = func(s tls.ConnectionState) error {
		if own = !s.PeerCertificates[0].Equal(l.home.node.Leaf); !own {
			return errors.New("it has the kit's certificate")
		}
		return nil
	}
	_ = c.SetDeadline(time.Now().Add(l.patience / 4)) // without it, the check's limit applies
	_, err := tls.Client(c, config).Read(make([]byte, 1))
	return own && err != nil && contains(err, "remote error")
}

// rejects checks that no request of from reaches to.
func (l *tlsLab) rejects(from, to *node, what string) error {
	if err := wantUnreachable(from, to, to.id); err != nil {
		if l.ownCertificates() {
			l.skip(errOwnCertificates)
			return nil
		}
		return fmt.Errorf("%s: pass Config.TLS to both tls.Server and tls.Client, or return an error from Open", what)
	}
	return nil
}

func tlsNoPlainText(l *tlsLab) error {
	config := rafttransport.Config{ID: "c", ClusterID: homeCluster, Logger: new(logbook).logger()}
	if !l.opens(config) {
		return nil // it has no plain text at all
	}
	plain, err := l.start(config, answer)
	if err != nil {
		return err
	}
	return errors.Join(
		l.rejects(plain, l.b, "a node with TLS accepted a request from one without"),
		l.rejects(l.a, plain, "a node with TLS sent a request to one without"))
}

func tlsVerifiesClient(l *tlsLab) error {
	untrusted, err := l.node("c", l.away.config(l.home))
	if err != nil {
		return err
	}
	none := l.away.config(l.home)
	none.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return new(tls.Certificate), nil }
	anonymous, err := l.node("d", none)
	if err != nil {
		return err
	}
	return errors.Join(
		l.rejects(untrusted, l.b, "a node accepted a certificate of another authority"),
		l.rejects(anonymous, l.b, "a node accepted a caller without a certificate"))
}

func tlsVerifiesServer(l *tlsLab) error {
	untrusted, err := l.node("c", l.away.config(l.home))
	if err != nil {
		return err
	}
	return l.rejects(l.a, untrusted, "a node sent a request to a peer with a certificate of another authority")
}

// tlsEncrypts records what passes between two nodes, through a relay at the advertised address.
func tlsEncrypts(l *tlsLab) error {
	c := dial(l.b)
	if c == nil {
		l.skip(errCannotDial)
		return nil
	}
	c.Close()
	listener, err := l.listenBeside(l.b)
	if err != nil {
		return err
	}
	defer listener.Close()
	to, err := l.start(rafttransport.Config{ID: "c", ClusterID: homeCluster, TLS: l.home.config(l.home), Advertise: listener.Addr().String()}, answer)
	if err != nil {
		return err
	}
	var wire wiretap
	go wire.relay(listener, to, l.over)
	const secret = "the quick brown fox jumps over a lazy dog"
	entries := func() *raft.AppendEntriesRequest {
		req := numbered(1)
		req.Entries[0].Data = []byte(secret)
		return req
	}
	err = errors.Join(
		l.a.ask(to, entries(), new(raft.AppendEntriesResponse), nil),
		l.a.install(to, int64(len(secret)), strings.NewReader(secret)))
	if p, failed := l.a.AppendEntriesPipeline(to.id, to.LocalAddr()); failed == nil {
		if f, failed := p.AppendEntries(entries(), new(raft.AppendEntriesResponse)); failed == nil {
			_ = f.Error() // other rules check pipelines
		}
		_ = p.Close()
	}
	if wire.saw(secret) {
		return errors.New("the data crossed the network in plain text")
	}
	if !wire.used.Load() {
		l.skip(errNoRelay)
	}
	return err
}

// listenBeside listens at a new address of the same kind as n's.
func (l *lab) listenBeside(n *node) (listener net.Listener, err error) {
	for range 3 { // another process may have taken the port
		var addr string
		if addr, err = l.address(); err != nil {
			break
		}
		if listener, err = net.Listen(network(n.config.Bind), addr); err == nil {
			break
		}
	}
	return listener, err
}

// wiretap keeps the bytes that were sent to a node.
type wiretap struct {
	used atomic.Bool
	mu   sync.Mutex
	sent []byte
}

// Write implements io.Writer.
func (w *wiretap) Write(p []byte) (int, error) {
	w.used.Store(true)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sent = append(w.sent, p...)
	return len(p), nil
}

func (w *wiretap) saw(text string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return bytes.Contains(w.sent, []byte(text))
}

// relay connects each client of listener to the node, until over is closed.
func (w *wiretap) relay(listener net.Listener, to *node, over <-chan struct{}) {
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		server := dial(to)
		if server == nil {
			client.Close()
			continue
		}
		ended := make(chan struct{}, 2)
		forward := func(to io.Writer, from io.Reader) {
			_, _ = io.Copy(to, from) // until either side closes
			ended <- struct{}{}
		}
		go forward(server, io.TeeReader(client, w))
		go forward(client, server)
		go func() {
			select {
			case <-ended:
			case <-over:
			}
			client.Close()
			server.Close()
		}()
	}
}
