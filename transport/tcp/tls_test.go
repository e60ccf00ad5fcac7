package tcp

import (
	"crypto/tls"
	"errors"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

func TestTLS(t *testing.T) {
	const here, elsewhere = "127.0.0.1", "127.0.0.9"
	soon, past := time.Now().Add(time.Hour), time.Now().Add(-time.Hour)
	ca, otherCA := testbed.NewAuthority(t), testbed.NewAuthority(t)
	anonymous := ca.Mutual(t, here, soon)
	// A server needs a certificate, but presents none as a client.
	anonymous.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return new(tls.Certificate), nil }
	foreign := otherCA.Mutual(t, here, soon)
	foreign.RootCAs = ca.Mutual(t, here, soon).RootCAs

	tests := []struct {
		name             string
		dialer, acceptor *tls.Config
		dialErr, logged  string // empty: accepted
	}{
		{"mutual", ca.Mutual(t, here, soon), ca.Mutual(t, here, soon), "", ""},
		{"client of another CA", foreign, ca.Mutual(t, here, soon), "tls:", "certificate"},
		{"client without certificate", anonymous, ca.Mutual(t, here, soon), "tls: certificate required", "client didn't provide a certificate"},
		{"client with an expired one", ca.Mutual(t, here, past), ca.Mutual(t, here, soon), "tls:", "expired"},
		{"server of another CA", ca.Mutual(t, here, soon), otherCA.Mutual(t, here, soon), "x509: certificate signed by unknown authority", "bad certificate"},
		{"server with another host's", ca.Mutual(t, here, soon), ca.Mutual(t, elsewhere, soon), "127.0.0.9, not 127.0.0.1", "bad certificate"},
		{"plain to TLS", nil, ca.Mutual(t, here, soon), "closed the connection before it had introduced itself", "speaks plain text, but this node uses TLS"},
		{"TLS to plain", ca.Mutual(t, here, soon), nil, "hung up during the TLS handshake", "speaks TLS, but this node uses plain text"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			noLeak(t)
			var book testbed.LogBuffer
			a := open(t, rafttransport.Config{ID: "a", ClusterID: "c", TLS: tt.dialer})
			b := open(t, rafttransport.Config{ID: "b", ClusterID: "c", TLS: tt.acceptor, Logger: book.Logger()})
			testbed.Serve(t, b, testbed.GrantVotes)
			err := testbed.Vote(a, b.LocalAddr())
			if tt.dialErr == "" {
				if err != nil {
					t.Fatal(err)
				}
				return
			}
			if err == nil {
				t.Fatal("they talked")
			}
			reset := strings.Contains(err.Error(), "reset by peer") // a reset may discard the response
			if !reset && !strings.Contains(err.Error(), tt.dialErr) || !strings.HasPrefix(err.Error(), string(b.LocalAddr())) {
				t.Errorf("dialer: got %v, want %q", err, tt.dialErr)
			}
			book.Wait(t, "level=WARN", "refused a connection", "peer=127.0.0.1:", tt.logged)
		})
	}
}

func TestTLSChecksTheClusterToo(t *testing.T) {
	ca := testbed.NewAuthority(t)
	conf := ca.Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	a := open(t, rafttransport.Config{ID: "a", ClusterID: "red", TLS: conf})
	b := open(t, rafttransport.Config{ID: "b", ClusterID: "blue", TLS: conf})
	if err := testbed.Vote(a, b.LocalAddr()); err == nil || !strings.Contains(err.Error(), "belongs to cluster blue, this node to red") {
		t.Errorf("got %v", err)
	}
}

func TestTLSRefusesOldVersions(t *testing.T) {
	ca := testbed.NewAuthority(t)
	var book testbed.LogBuffer
	conf := ca.Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	n := open(t, rafttransport.Config{ID: "n", TLS: conf, Logger: book.Logger()})
	old := conf.Clone()
	old.MaxVersion = tls.VersionTLS12
	c, err := tls.Dial("tcp", string(n.LocalAddr()), old)
	if err == nil {
		_ = c.Close()
		t.Error("TLS 1.2 was accepted")
	}
	book.Wait(t, "refused a connection", "unsupported versions")

	// A per-client configuration cannot lower the minimum version either.
	lax := conf.Clone()
	lax.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return conf, nil }
	m := open(t, rafttransport.Config{ID: "m", TLS: lax, Logger: book.Logger()})
	if c, err = tls.Dial("tcp", string(m.LocalAddr()), old); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	if got, _ := io.ReadAll(c); len(got) != 0 {
		t.Errorf("TLS 1.2 was answered with %q", got)
	}
	book.Wait(t, "refused a connection", "negotiated TLS 1.2, but this node requires TLS 1.3")
}

func TestUntrustedTLSPeersMeetTheDeadline(t *testing.T) {
	ca := testbed.NewAuthority(t)
	conf := ca.Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	for send, want := range map[string]string{
		"":                   "did not set up TLS in time",
		"\x16\x03\x01":       "did not set up TLS in time",
		"GET / HTTP/1.1\r\n": "does not speak TLS, but this node requires it",
	} {
		t.Run(want, func(t *testing.T) {
			var book testbed.LogBuffer
			n := open(t, rafttransport.Config{ID: "n", TLS: conf, Arg: timeoutFor(want), Logger: book.Logger()})
			c := testbed.Dial(t, n)
			if _, err := io.WriteString(c, send); err != nil {
				t.Fatal(err)
			}
			book.Wait(t, "level=WARN", "refused a connection", "peer="+c.LocalAddr().String(), want)
		})
	}
}

func TestOpenTLSNeedsCertificates(t *testing.T) {
	if _, err := OpenTLS(rafttransport.Config{Bind: testbed.FreeAddr(t)}); err == nil || !strings.Contains(err.Error(), "-raft-ca, -raft-cert and -raft-key") {
		t.Errorf("got %v, want an error that names the flags", err)
	}
	n, err := OpenTLS(rafttransport.Config{Bind: testbed.FreeAddr(t), TLS: testbed.NewAuthority(t).Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))})
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Close(); err != nil {
		t.Error(err)
	}
}

func TestRejectsUnusableTLSConfig(t *testing.T) {
	ca := testbed.NewAuthority(t)
	old := ca.Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	old.MaxVersion = tls.VersionTLS12
	for want, conf := range map[string]*tls.Config{
		"no certificate to present":        {},
		"maximum TLS version is below 1.3": old,
	} {
		if _, err := Open(rafttransport.Config{Bind: testbed.FreeAddr(t), TLS: conf}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestImpostors(t *testing.T) { testbed.Impostors(t, Open) }

func TestRevocation(t *testing.T) { testbed.Revocation(t, Open) }

// TestRulesWhileBothAreAccepted makes the nodes of each check dial alternately with TLS and in plain
// text.
func TestRulesWhileBothAreAccepted(t *testing.T) {
	t.Parallel()
	conf := testbed.NewAuthority(t).Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	var opened atomic.Int64
	checkRules(t, "", func(c rafttransport.Config) (rafttransport.Transport, error) {
		n, err := Open(c)
		if err != nil || c.TLS != nil { // the rules about TLS forbid plain text
			return n, err
		}
		e := rafttransport.Encryption{TLS: conf, AcceptPlain: true, DialPlain: opened.Add(1)%2 == 0}
		if err := n.(rafttransport.Switchable).SetEncryption(e); err != nil {
			return nil, errors.Join(err, n.Close())
		}
		return n, nil
	})
}

// steps lead from plain text to TLS. Each is compatible with peers at the previous and the next step.
func steps(conf *tls.Config) []rafttransport.Encryption {
	return []rafttransport.Encryption{
		{},
		{TLS: conf, AcceptPlain: true, DialPlain: true},
		{TLS: conf, AcceptPlain: true},
		{TLS: conf},
	}
}

// TestNoRequestFailsWhileEncryptionChanges moves from plain text to TLS and back, node by node, while
// one node sends requests of each kind.
func TestNoRequestFailsWhileEncryptionChanges(t *testing.T) {
	noLeak(t)
	conf := testbed.NewAuthority(t).Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	var book testbed.LogBuffer
	a := open(t, rafttransport.Config{ID: "a", ClusterID: "c", Logger: book.LoggerFrom(-4)})
	b := open(t, rafttransport.Config{ID: "b", ClusterID: "c", Logger: book.LoggerFrom(-4)})
	testbed.Serve(t, b, func(rpc raft.RPC) {
		switch rpc.Command.(type) {
		case *raft.AppendEntriesRequest:
			rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
		case *raft.InstallSnapshotRequest:
			_, err := io.Copy(io.Discard, rpc.Reader)
			rpc.Respond(&raft.InstallSnapshotResponse{Success: err == nil}, err)
		default:
			testbed.GrantVotes(rpc)
		}
	})

	var done atomic.Bool
	var sent [3]atomic.Int64
	var senders sync.WaitGroup
	send := func(count *atomic.Int64, call func() error) {
		senders.Go(func() {
			for !done.Load() {
				if err := call(); err != nil {
					t.Errorf("a request failed: %v", err)
					return
				}
				count.Add(1)
			}
		})
	}
	send(&sent[0], func() error { return testbed.VoteOf("b", a, b.LocalAddr()) })
	send(&sent[1], func() error {
		const data = "everything"
		var resp raft.InstallSnapshotResponse
		return a.InstallSnapshot("b", b.LocalAddr(), &raft.InstallSnapshotRequest{Size: int64(len(data))}, &resp, strings.NewReader(data))
	})
	p, err := a.AppendEntriesPipeline("b", b.LocalAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = p.Close() }()
	send(&sent[2], func() error {
		f, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 1}, new(raft.AppendEntriesResponse))
		if err != nil {
			return err
		}
		<-p.Consumer()
		return f.Error()
	})

	forth := steps(conf)
	for _, at := range []int{1, 2, 3, 2, 1, 0} {
		e := forth[at]
		for _, n := range []*network{a, b} {
			if err := n.SetEncryption(e); err != nil {
				t.Fatal(err)
			}
			for i := range sent {
				before := sent[i].Load()
				testbed.Until(t, "more requests", func() bool { return sent[i].Load() > before+2 || t.Failed() })
			}
		}
	}
	done.Store(true)
	senders.Wait()
	for _, level := range []string{"level=WARN", "level=ERROR"} {
		if lines := book.Matching(level); len(lines) > 0 {
			t.Errorf("it was logged that %q", lines)
		}
	}
}

// TestEachStepRefusesWrongMode dials a node with and without TLS at each step.
func TestEachStepRefusesWrongMode(t *testing.T) {
	conf := testbed.NewAuthority(t).Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	want := []struct{ plain, encrypted bool }{{true, false}, {true, true}, {true, true}, {false, true}}
	for i, e := range steps(conf) {
		n := open(t, rafttransport.Config{ID: "n"})
		if err := n.SetEncryption(e); err != nil {
			t.Fatal(err)
		}
		testbed.Serve(t, n, testbed.GrantVotes)
		plain, encrypted := open(t, rafttransport.Config{ID: "p"}), open(t, rafttransport.Config{ID: "e", TLS: conf})
		if err := testbed.Vote(plain, n.LocalAddr()); (err == nil) != want[i].plain {
			t.Errorf("step %d: plain text got %v", i, err)
		}
		if err := testbed.Vote(encrypted, n.LocalAddr()); (err == nil) != want[i].encrypted {
			t.Errorf("step %d: TLS got %v", i, err)
		}
	}
}

// TestPlainConnectionsEndWhenTLSIsRequired uses a peer that did not switch.
func TestPlainConnectionsEndWhenTLSIsRequired(t *testing.T) {
	conf := testbed.NewAuthority(t).Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	a, b := open(t, rafttransport.Config{ID: "a"}), open(t, rafttransport.Config{ID: "b"})
	testbed.Serve(t, b, testbed.GrantVotes)
	if err := testbed.Vote(a, b.LocalAddr()); err != nil {
		t.Fatal(err)
	}
	if err := b.SetEncryption(rafttransport.Encryption{TLS: conf}); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the existing connection, and a new one
		if testbed.Vote(a, b.LocalAddr()) == nil {
			t.Error("a vote came in plain text")
		}
	}
}

func TestSetEncryptionRejectsUnusableConfig(t *testing.T) {
	a, b := open(t, rafttransport.Config{ID: "a"}), open(t, rafttransport.Config{ID: "b"})
	if err := a.SetEncryption(rafttransport.Encryption{TLS: &tls.Config{}}); err == nil || !strings.Contains(err.Error(), "no certificate to present") {
		t.Errorf("got %v", err)
	}
	testbed.Serve(t, b, testbed.GrantVotes)
	if err := testbed.Vote(a, b.LocalAddr()); err != nil {
		t.Errorf("it changed something: %v", err)
	}
}
