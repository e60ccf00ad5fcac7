package tlsprobe

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
	"github.com/forkbikash/keyval/transport/grpctransport"
	"github.com/forkbikash/keyval/transport/tcp"
)

// A side sets up one end of a connection.
type side func(raw net.Conn, conf *tls.Config) net.Conn

func plain(raw net.Conn, _ *tls.Config) net.Conn     { return raw }
func client(raw net.Conn, conf *tls.Config) net.Conn { return tls.Client(raw, conf) }
func server(raw net.Conn, conf *tls.Config) net.Conn { return tls.Server(raw, conf) }

// lazy is a connection whose setup waits for the peer, and so cannot run in Accept.
type lazy struct {
	net.Conn
	ready func() io.ReadWriter
}

func (l lazy) Read(p []byte) (int, error)  { return l.ready().Read(p) }
func (l lazy) Write(p []byte) (int, error) { return l.ready().Write(p) }

// either accepts TLS and plain text.
func either(raw net.Conn, conf *tls.Config) net.Conn {
	return lazy{raw, sync.OnceValue(func() io.ReadWriter {
		first := make([]byte, 1)
		n, _ := raw.Read(first)
		again := struct {
			io.Reader
			io.Writer
		}{io.MultiReader(strings.NewReader(string(first[:n])), raw), raw}
		if first[0] != 0x16 {
			return again
		}
		return tls.Server(lazy{raw, func() io.ReadWriter { return again }}, conf)
	})}
}

// after performs the handshake of s, and then uses what choose returns.
func after(s side, choose func(raw, encrypted net.Conn) (io.Reader, io.Writer)) side {
	return func(raw net.Conn, conf *tls.Config) net.Conn {
		return lazy{raw, sync.OnceValue(func() io.ReadWriter {
			// Reading single bytes keeps TLS from buffering what follows the handshake.
			encrypted := s(unbuffered{raw}, conf).(*tls.Conn)
			_ = encrypted.Handshake() // the peer fails too
			r, w := choose(raw, encrypted)
			return struct {
				io.Reader
				io.Writer
			}{r, w}
		})}
	}
}

type unbuffered struct{ net.Conn }

func (u unbuffered) Read(p []byte) (int, error) { return u.Conn.Read(p[:min(1, len(p))]) }

// stream describes a raft.NetworkTransport. The zero value is a correct one for TCP.
type stream struct {
	dial, accept side
	fallback     bool // dials again without TLS if the handshake fails
	adapt        func(*tls.Config) *tls.Config
	resolve      func(address string) (network, socket string)
}

type layer struct {
	net.Listener
	stream
	conf *tls.Config
}

func (s stream) open(c rafttransport.Config) (rafttransport.Transport, error) {
	if s.dial == nil {
		s.dial = client
	}
	if s.accept == nil {
		s.accept = server
	}
	if s.resolve == nil {
		s.resolve = func(address string) (string, string) { return "tcp", address }
	}
	if c.TLS == nil {
		s.dial, s.accept, s.fallback = plain, plain, false
	} else if s.adapt != nil {
		c.TLS = s.adapt(c.TLS)
	}
	l, err := net.Listen(s.resolve(c.Bind))
	if err != nil {
		return nil, err
	}
	return raft.NewNetworkTransport(layer{l, s, c.TLS}, 0, time.Minute, io.Discard), nil
}

func (l layer) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.accept(raw, l.conf), nil
}

func (l layer) Dial(address raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	raw, err := net.Dial(l.resolve(string(address)))
	if err != nil {
		return nil, err
	}
	conn := l.dial(raw, l.conf)
	if l.fallback && conn.(*tls.Conn).Handshake() != nil {
		_ = raw.Close()
		return net.Dial(l.resolve(string(address)))
	}
	return conn, nil
}

// plainSnapshots sends snapshots over a second transport, which has no TLS.
type plainSnapshots struct {
	rafttransport.Transport
	second rafttransport.Transport
}

func (p plainSnapshots) InstallSnapshot(id raft.ServerID, at raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return p.second.InstallSnapshot(id, at, args, resp, data)
}

func (p plainSnapshots) Close() error { return errors.Join(p.Transport.Close(), p.second.Close()) }

func openPlainSnapshots(c rafttransport.Config) (rafttransport.Transport, error) {
	first, err := stream{}.open(c)
	if err != nil {
		return nil, err
	}
	second, err := stream{}.open(rafttransport.Config{Bind: "127.0.0.1:0"})
	return plainSnapshots{first, second}, err
}

// at returns an opener that listens at addr, whatever Bind says.
func at(t *testing.T, addr string, open func(rafttransport.Config, net.Listener) (rafttransport.Transport, error)) rafttransport.Opener {
	return func(c rafttransport.Config) (rafttransport.Transport, error) {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			t.Errorf("the transport was opened twice at once: %v", err)
			return nil, err
		}
		return open(c, l)
	}
}

func withoutTLS(open rafttransport.Opener) rafttransport.Opener {
	return func(c rafttransport.Config) (rafttransport.Transport, error) {
		c.TLS = nil
		return open(c)
	}
}

// exportingKey copies the private key, as a transport on another library's TLS does.
func exportingKey(open rafttransport.Opener) rafttransport.Opener {
	return func(c rafttransport.Config) (rafttransport.Transport, error) {
		if c.TLS != nil {
			if _, err := x509.MarshalPKCS8PrivateKey(c.TLS.Certificates[0].PrivateKey); err != nil {
				return nil, err
			}
		}
		return open(c)
	}
}

func freeAddrs(t *testing.T, n int) []string {
	t.Helper()
	addrs, err := fleet.FreeAddrs(n)
	if err != nil {
		t.Fatal(err)
	}
	return addrs
}

func TestCheck(t *testing.T) {
	sockets, err := os.MkdirTemp("", "raft") // the path of t.TempDir() may be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(sockets) })
	addrs := freeAddrs(t, 4)
	node := rafttransport.Config{Bind: addrs[0], Advertise: addrs[1]} // nothing listens at the second
	onListener := func(c rafttransport.Config, l net.Listener) (rafttransport.Transport, error) {
		return tcp.OpenOn(c, l, nil)
	}
	byName := func(name string) (string, string) { return "unix", filepath.Join(sockets, name) }
	own, err := certs.Unverified("localhost")
	if err != nil {
		t.Fatal(err)
	}
	onRaw := func(raw, _ net.Conn) (io.Reader, io.Writer) { return raw, raw }
	for _, tt := range []struct {
		name      string
		open      rafttransport.Opener
		config    rafttransport.Config
		want      error
		anonymous bool
	}{
		{name: "tcp", open: tcp.Open, config: node},
		{name: "tls", open: tcp.OpenTLS, config: node},
		{name: "grpc", open: grpctransport.Open, config: node},
		{name: "raft.NetworkTransport", open: stream{}.open, config: node},
		{name: "cloned config", open: stream{adapt: (*tls.Config).Clone}.open, config: node},
		{name: "rebuilt config", config: node, open: stream{adapt: func(c *tls.Config) *tls.Config {
			return &tls.Config{Certificates: c.Certificates, RootCAs: c.RootCAs, ClientCAs: c.ClientCAs, ClientAuth: c.ClientAuth, ServerName: "node.example"}
		}}.open},
		{name: "TLS 1.2", config: node, open: stream{adapt: func(c *tls.Config) *tls.Config {
			c = c.Clone()
			c.MinVersion, c.MaxVersion, c.GetConfigForClient = tls.VersionTLS12, tls.VersionTLS12, nil
			return c
		}}.open},
		{name: "no client certificates", config: node, anonymous: true, open: stream{adapt: func(c *tls.Config) *tls.Config {
			return &tls.Config{Certificates: c.Certificates, RootCAs: c.RootCAs, ServerName: "localhost"}
		}}.open},
		{name: "socket path", config: rafttransport.Config{Bind: filepath.Join(sockets, "path")}, open: stream{resolve: func(a string) (string, string) { return "unix", a }}.open},
		{name: "socket name", config: rafttransport.Config{Bind: "one", Advertise: "elsewhere"}, open: stream{resolve: byName}.open},
		{name: "scheme", config: rafttransport.Config{Bind: "raft://" + addrs[0]}, open: stream{resolve: func(a string) (string, string) { return "tcp", strings.TrimPrefix(a, "raft://") }}.open},
		{name: "fixed port", config: rafttransport.Config{Bind: addrs[2], Advertise: addrs[1]}, open: at(t, addrs[2], onListener)},
		{name: "own certificates", config: node, anonymous: true, open: func(c rafttransport.Config) (rafttransport.Transport, error) {
			c.TLS = own
			return stream{}.open(c)
		}},
		{name: "exported key", open: exportingKey(tcp.Open), config: node},
		{name: "exported key without client certificates", config: node, anonymous: true, open: exportingKey(stream{adapt: func(c *tls.Config) *tls.Config {
			return &tls.Config{Certificates: c.Certificates, RootCAs: c.RootCAs, ServerName: "localhost"}
		}}.open)},

		{name: "exports the key and ignores TLS", open: exportingKey(withoutTLS(tcp.Open)), config: node, want: errReadable},
		{name: "ignores TLS", open: withoutTLS(tcp.Open), config: node, want: errNoHandshake},
		{name: "grpc ignores TLS", open: withoutTLS(grpctransport.Open), config: node, want: errNoHandshake},
		{name: "memory ignores TLS", open: withoutTLS(new(memtransport.Network).Open), config: rafttransport.Config{Bind: "one"}, want: errNoHandshake},
		{name: "fixed port ignores TLS", config: rafttransport.Config{Bind: addrs[3]}, open: withoutTLS(at(t, addrs[3], onListener)), want: errNoHandshake},
		{name: "only accepts TLS", open: stream{dial: plain}.open, config: node, want: errNoHandshake},
		{name: "only dials TLS", open: stream{accept: plain}.open, config: node, want: errNoHandshake},
		{name: "accepts both and dials plain", open: stream{dial: plain, accept: either}.open, config: node, want: errNoHandshake},
		{name: "accepts both", open: stream{accept: either}.open, config: node, want: errAcceptsPlain},
		{name: "socket name accepts both", open: stream{accept: either, resolve: byName}.open, config: rafttransport.Config{Bind: "two"}, want: errAcceptsPlain},
		{name: "falls back", open: stream{fallback: true}.open, config: node, want: errDialsPlain},
		{name: "plain after the handshake", open: stream{dial: after(client, onRaw), accept: after(server, onRaw)}.open, config: node, want: errReadable},
		{name: "plain responses", config: node, want: errReadable, open: stream{
			dial:   after(client, func(raw, encrypted net.Conn) (io.Reader, io.Writer) { return raw, encrypted }),
			accept: after(server, func(raw, encrypted net.Conn) (io.Reader, io.Writer) { return encrypted, raw }),
		}.open},
		{name: "plain snapshots", open: openPlainSnapshots, config: node, want: errReadable},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if runtime.GOOS == "windows" && strings.HasPrefix(tt.name, "socket") {
				t.Skip("it needs Unix sockets")
			}
			tt.config.ID = "node"
			got, err := Probe{Open: tt.open, Config: tt.config, Hosts: []string{"node.example"}, shortPatience: patience}.Check()
			if !errors.Is(err, tt.want) || err == nil && got.Mutual == tt.anonymous {
				t.Errorf("got %+v, %v, want %v", got, err, tt.want)
			}
		})
	}
}

// altered changes the argument of SetEncryption.
type altered struct {
	rafttransport.Switchable
	alter func(*rafttransport.Encryption)
}

func (a altered) SetEncryption(e rafttransport.Encryption) error {
	a.alter(&e)
	return a.Switchable.SetEncryption(e)
}

func TestCheckSwitch(t *testing.T) {
	for _, tt := range []struct {
		name  string
		alter func(*rafttransport.Encryption)
		want  error
	}{
		{"correct", func(*rafttransport.Encryption) {}, nil},
		{"ignores it", func(e *rafttransport.Encryption) { e.TLS = nil }, errNoHandshake},
		{"keeps dialing plain", func(e *rafttransport.Encryption) { e.DialPlain, e.AcceptPlain = true, true }, errNoHandshake},
		{"keeps accepting plain", func(e *rafttransport.Encryption) { e.AcceptPlain = true }, errAcceptsPlain},
	} {
		t.Run(tt.name, func(t *testing.T) {
			open := func(c rafttransport.Config) (rafttransport.Transport, error) {
				wire, err := tcp.Open(c)
				if err != nil {
					return nil, err
				}
				return altered{wire.(rafttransport.Switchable), tt.alter}, nil
			}
			p := Probe{Open: open, Config: rafttransport.Config{ID: "node", Bind: freeAddrs(t, 1)[0]}, shortPatience: patience}
			if _, err := p.CheckSwitch(); !errors.Is(err, tt.want) {
				t.Errorf("got %v, want %v", err, tt.want)
			}
		})
	}
}
