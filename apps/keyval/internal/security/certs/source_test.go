package certs

import (
	"bufio"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestOpenRejectsUnusableCertificates(t *testing.T) {
	dir, other := newAuthority(t), newAuthority(t)
	good := issue(t, dir, "good", day, "localhost", "127.0.0.1")
	foreign := issue(t, other, "foreign", day, "localhost")
	expired := issue(t, dir, "expired", -time.Minute, "localhost")
	garbage := good
	garbage.CA = good.Key
	leaf := good
	leaf.CA = good.Cert
	mixed := good
	mixed.Key = expired.Key
	stray := foreign
	stray.CA = good.CA
	missing := good
	missing.Cert += ".not"

	for _, tt := range []struct {
		name string
		f    Files
		o    Options
		want string // empty: accepted
	}{
		{"good", good, Options{Host: "localhost"}, ""},
		{"by its other name", good, Options{Host: "127.0.0.1"}, ""},
		{"any host", good, Options{}, ""},
		{"another host", good, Options{Host: "example.com"}, "does not name example.com, where peers dial this node"},
		{"another host, by the authority alone", good, Options{Host: "example.com", Verify: VerifyCA}, ""},
		{"of another authority", stray, Options{}, "not from an authority in " + good.CA},
		{"of another authority, by the authority alone", stray, Options{Verify: VerifyCA}, "not from an authority in"},
		{"expired", expired, Options{}, "expired"},
		{"another's key", mixed, Options{}, "private key does not match"},
		{"a key for an authority", garbage, Options{}, "holds a PRIVATE KEY"},
		{"a node for an authority", leaf, Options{}, "not a CA certificate"},
		{"a file that is not there", missing, Options{}, "no such file"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s, err := Open(tt.f, tt.o)
			if err == nil {
				if err := s.Close(); err != nil {
					t.Error(err)
				}
			}
			if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
		})
	}
}

// handshake makes a node with one configuration dial another at host, and returns the result at each
// end.
func handshake(from, to *tls.Config, host string) (dialer, acceptor error) {
	if now, err := from.GetConfigForClient(nil); err == nil {
		from = now.Clone()
	}
	from.ServerName = host
	return handshakeWith(from, to)
}

// wholeReads consumes everything that the other end of a pipe writes at once. Otherwise that end
// would still be writing when this one wants to respond.
type wholeReads struct {
	net.Conn
	in *bufio.Reader
}

func (r wholeReads) Read(p []byte) (int, error) { return r.in.Read(p) }

// handshakeWith makes one end dial the other.
func handshakeWith(from, to *tls.Config) (dialer, acceptor error) {
	a, b := net.Pipe()
	answered := make(chan error)
	go func() {
		server := tls.Server(b, to)
		err := server.Handshake()
		if err == nil {
			_, err = server.Write([]byte("."))
		}
		b.Close()
		answered <- err
	}()
	client := tls.Client(wholeReads{a, bufio.NewReaderSize(a, 64<<10)}, from)
	// In TLS 1.3 the dialer learns of a refusal only when it reads.
	_, dialer = client.Read(make([]byte, 1))
	a.Close()
	return dialer, <-answered
}

func open(t *testing.T, f Files, o Options) *Source {
	t.Helper()
	s, err := Open(f, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

func TestPeerVerification(t *testing.T) {
	dir, other := newAuthority(t), newAuthority(t)
	a := open(t, issue(t, dir, "a", day, "a.example"), Options{})
	b := open(t, issue(t, dir, "b", day, "b.example", "127.0.0.1"), Options{})
	lax := open(t, issue(t, dir, "lax", day, "lax.example"), Options{Verify: VerifyCA})
	stray := open(t, issue(t, other, "b", day, "b.example"), Options{Verify: VerifyCA})
	for _, tt := range []struct {
		name             string
		from, to         *Source
		host             string
		dialer, acceptor string
	}{
		{"by name", a, b, "b.example", "", ""},
		{"by IP address", a, b, "127.0.0.1", "", ""},
		{"by a name that it has not", a, b, "c.example", "valid for b.example, not c.example", "bad certificate"},
		{"by a name that does not matter", lax, b, "c.example", "", ""},
		{"of another authority", a, stray, "b.example", "unknown authority", "bad certificate"},
		{"of another authority, whatever its name", lax, stray, "b.example", "unknown authority", "bad certificate"},
		{"from another authority", stray, lax, "b.example", "unknown authority", "bad certificate"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dialer, acceptor := handshake(tt.from.TLS(), tt.to.TLS(), tt.host)
			for want, got := range map[string]error{tt.dialer: dialer, tt.acceptor: acceptor} {
				if (got == nil) != (want == "") || got != nil && !strings.Contains(got.Error(), want) {
					t.Errorf("got %v, want %q", got, want)
				}
			}
		})
	}
}

// TestChangedFilesAreReloaded renews a node's certificate and then the CA as an operator would: one file
// after another, one of them half-written, while the other nodes keep running.
func TestChangedFilesAreReloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, next := newAuthority(t), newAuthority(t)
		used := issue(t, dir, "node", 5*day, "old.example")
		peer := open(t, issue(t, dir, "peer", day, "peer.example"), Options{})
		var log syncBuffer
		s := open(t, used, Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		node := s.TLS() // as a transport has it: once
		soon := func() {
			synctest.Sleep(2 * checkEvery)
		}
		reaches := func(host string) {
			t.Helper()
			soon()
			if dialer, acceptor := handshake(peer.TLS(), node, host); dialer != nil || acceptor != nil {
				t.Errorf("%s is not reached: %v, %v", host, dialer, acceptor)
			}
			if dialer, acceptor := handshake(node, peer.TLS(), "peer.example"); dialer != nil || acceptor != nil {
				t.Errorf("%s does not reach its peer: %v, %v", host, dialer, acceptor)
			}
		}
		says := func(what string, times int) {
			t.Helper()
			if got := strings.Count(log.String(), what); got != times {
				t.Errorf("it said %d times %q, want %d:\n%s", got, what, times, log.String())
			}
		}
		reaches("old.example")

		renewed := issue(t, dir, "renewed", 5*day, "new.example")
		replace(t, used.Cert, contentsOf(t, renewed.Cert)[:100])
		synctest.Sleep(checkEvery)
		says("cannot be used", 0) // it may be about to be written
		reaches("old.example")
		reaches("old.example")
		says("cannot be used", 1)
		replace(t, used.Cert, contentsOf(t, renewed.Cert))
		reaches("old.example")
		says("does not match", 1)
		if err := os.Remove(used.Key); err != nil {
			t.Fatal(err)
		}
		reaches("old.example")
		says("no such file", 1)
		replace(t, used.Key, contentsOf(t, renewed.Key))
		reaches("new.example")
		says("new certificates are in use", 1)

		// Both authorities first, then the certificates.
		both := contentsOf(t, used.CA) + contentsOf(t, issue(t, next, "x", day, "x").CA)
		replace(t, used.CA, both) // the peer has the same file
		reaches("new.example")
		moved := issue(t, next, "moved", 10*time.Minute, "moved.example")
		replace(t, used.Cert, contentsOf(t, moved.Cert))
		replace(t, used.Key, contentsOf(t, moved.Key))
		reaches("moved.example")
		says("new certificates are in use", 3)

		says("expires soon", 0)
		synctest.Sleep(4 * time.Minute) // the last tenth of 70 minutes
		says("expires soon", 1)
	})
}

// syncBuffer can be read while it is written to.
type syncBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

func contentsOf(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func replace(t *testing.T, name, with string) {
	t.Helper()
	if err := errors.Join(os.WriteFile(name+".new", []byte(with), 0o600), os.Rename(name+".new", name)); err != nil {
		t.Fatal(err)
	}
}
