package tcp

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/peering"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

// wire returns the start of a frame, up to the node's ID, with arbitrary lengths.
func wire(clusterLen uint16, cluster string, nodeLen uint16, node string) []byte {
	b := append([]byte(magic), version, kindHello, byte(clusterLen>>8), byte(clusterLen))
	b = append(b, cluster...)
	b = append(b, byte(nodeLen>>8), byte(nodeLen))
	return append(b, node...)
}

func TestFrameRoundTrip(t *testing.T) {
	long := strings.Repeat("é", peering.MaxIDLen/2)
	for _, want := range []frame{
		{kindHello, peering.Node{Cluster: "c1", ID: "node0"}, "node1"},
		{kindHello, peering.Node{Cluster: long, ID: long}, long},
		{kindAccepted, peering.Node{}, ""},
	} {
		encoded := want.encode()
		if len(encoded) > maxFrameLen {
			t.Errorf("%d bytes, the limit is %d", len(encoded), maxFrameLen)
		}
		// One byte at a time, as a network may deliver it.
		r := iotest.OneByteReader(io.MultiReader(bytes.NewReader(encoded), strings.NewReader("raft")))
		got, err := readFrame(r)
		if err != nil || got != want {
			t.Errorf("got %+v, %v, want %+v", got, err, want)
		}
		if rest, _ := io.ReadAll(r); string(rest) != "raft" {
			t.Errorf("left for raft: %q", rest)
		}
	}
}

func TestReadFrameRejectsInvalidFrames(t *testing.T) {
	tests := []struct {
		name string
		in   []byte
		want string
	}{
		{"nothing", nil, "closed the connection before it had introduced itself"},
		{"half a prefix", []byte(magic[:3]), "closed the connection"},
		{"prefix only", append([]byte(magic), version), "closed the connection"},
		{"cut in an id", wire(8, "half", 0, "")[:prefixLen+5], "closed the connection"},
		{"HTTP/1", []byte("GET /status HTTP/1.1\r\n\r\n"), "speaks HTTP"},
		{"HTTP/2", []byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), "speaks HTTP"},
		{"HTTP answer", []byte("HTTP/1.1 400 Bad Request\r\n"), "speaks HTTP"},
		{"TLS", []byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03"), "speaks TLS, but this node uses plain text"},
		{"bare Raft", []byte("\x01\x89\xa4Term\x05\xa9Cand"), "does not speak keyval's protocol (it began with \"\\x01"},
		{"another version", append([]byte(magic), 9, 0, 0, 0), "speaks version 9 of the handshake, but this node speaks version 2"},
		{"the version before", append([]byte(magic), 1, 0, 0, 0), "speaks version 1 of the handshake, but this node speaks version 2"},
		{"long cluster id", wire(peering.MaxIDLen+1, "", 0, ""), "claims a cluster id of 513 bytes, the limit is 512"},
		{"long node id", wire(1, "c", 0xffff, ""), "claims a node id of 65535 bytes"},
		{"control character", wire(2, "a\n", 0, ""), "cluster id that is not printable"},
		{"not UTF-8", wire(0, "", 1, "\xff"), "node id that is not printable"},
		{"no wanted node", wire(0, "", 1, "n"), "closed the connection"},
		{"long wanted node", append(wire(0, "", 1, "n"), 0xff, 0xff), "claims a wanted node id of 65535 bytes"},
		{"wanted node with a control character", append(wire(0, "", 1, "n"), 0, 1, 0), "wanted node id that is not printable"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if _, err := readFrame(bytes.NewReader(tt.in)); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want an error with %q", err, tt.want)
			}
		})
	}
}

func TestHandshakeChecksIdentity(t *testing.T) {
	tests := []struct {
		dialer, acceptor string
		want             string
	}{
		{"x", "x", ""},
		{"", "x", ""},
		{"x", "", ""},
		{"", "", ""},
		{"x", "y", "belongs to cluster"},
	}
	for _, tt := range tests {
		t.Run(tt.dialer+" to "+tt.acceptor, func(t *testing.T) {
			a, b := net.Pipe()
			accepted := make(chan error, 1)
			go func() {
				peer, err := receive(b, peering.Node{Cluster: tt.acceptor, ID: "b"}, "", false)
				if peer != (peering.Node{Cluster: tt.dialer, ID: "a"}) {
					t.Errorf("the acceptor met %+v", peer)
				}
				accepted <- err
			}()
			_, err := introduce(a, peering.Node{Cluster: tt.dialer, ID: "a"}, "b")
			a.Close()
			for end, got := range map[string]error{"dialer": err, "acceptor": <-accepted} {
				if (got == nil) != (tt.want == "") || got != nil && !strings.Contains(got.Error(), tt.want) {
					t.Errorf("%s: got %v, want %q", end, got, tt.want)
				}
			}
			b.Close()
		})
	}
}

func TestDialerChecksTheReply(t *testing.T) {
	tests := []struct {
		name  string
		reply []byte
		want  string
	}{
		{"accepts but names another cluster", frame{kindAccepted, peering.Node{Cluster: "y", ID: "b"}, ""}.encode(), "belongs to cluster y, this node to x"},
		{"refuses", frame{kindOtherCluster, peering.Node{Cluster: "y", ID: "b"}, ""}.encode(), "belongs to cluster y, this node to x"},
		{"accepts but is another node", frame{kindAccepted, peering.Node{Cluster: "x", ID: "c"}, ""}.encode(), "is node c, not b"},
		{"refuses as another node", frame{kindOtherNode, peering.Node{Cluster: "x", ID: "c"}, ""}.encode(), "is node c, not b"},
		{"accepts but is this node", frame{kindAccepted, peering.Node{Cluster: "x", ID: "a"}, ""}.encode(), "is node a, not b: the address leads to this node itself"},
		{"speaks another version", append([]byte(magic), version+1, kindOtherVersion), "speaks version 3"},
		{"says hello", frame{kindHello, peering.Node{Cluster: "x", ID: "b"}, ""}.encode(), "reply of unknown kind 0"},
		{"makes up a verdict", frame{77, peering.Node{Cluster: "x", ID: "b"}, ""}.encode(), "reply of unknown kind 77"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c := struct {
				io.Reader
				io.Writer
			}{bytes.NewReader(tt.reply), io.Discard}
			if _, err := introduce(c, peering.Node{Cluster: "x", ID: "a"}, "b"); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want an error with %q", err, tt.want)
			}
		})
	}
}

// FuzzReadFrame checks that the decoder reads no more than a frame can hold, and that any frame it
// accepts encodes to the same bytes.
func FuzzReadFrame(f *testing.F) {
	f.Add(frame{kindHello, peering.Node{Cluster: "cluster", ID: "node0"}, "node1"}.encode())
	f.Add(frame{kindAccepted, peering.Node{}, ""}.encode())
	f.Add(frame{kindOtherCluster, peering.Node{Cluster: strings.Repeat("c", peering.MaxIDLen), ID: strings.Repeat("n", peering.MaxIDLen)}, ""}.encode())
	f.Add(wire(0xffff, "", 0, ""))
	f.Add(wire(2, "\xff\xfe", 1, "\x00"))
	f.Add([]byte(magic + "\x03"))
	f.Add([]byte("GET / HTTP/1.1\r\n\r\n"))
	f.Add([]byte("\x16\x03\x01\x02\x00\x01\x00\x01"))
	f.Fuzz(func(t *testing.T, in []byte) {
		r := bytes.NewReader(in)
		got, err := readFrame(r)
		used := len(in) - r.Len()
		if used > maxFrameLen {
			t.Fatalf("read %d bytes, a frame has at most %d", used, maxFrameLen)
		}
		if err != nil {
			if strings.ContainsAny(err.Error(), "\n\r\x00") {
				t.Errorf("the error is not one line: %q", err)
			}
			return
		}
		if again := got.encode(); !bytes.Equal(again, in[:used]) {
			t.Errorf("%x was read as %+v, which encodes to %x", in[:used], got, again)
		}
	})
}

const inTime = "did not introduce itself in time"

// timeoutFor is a short timeout only where the test waits for it to pass; elsewhere it is
// long enough not to interfere.
func timeoutFor(want string) string {
	if strings.Contains(want, "in time") {
		return "timeout=300ms"
	}
	return "timeout=5s"
}

// TestUntrustedPeersAreRefused also checks that a valid peer keeps working meanwhile.
func TestUntrustedPeersAreRefused(t *testing.T) {
	tests := []struct {
		name      string
		send      string
		halfClose bool
		want      string
	}{
		{"silent", "", false, inTime + " (received 0 bytes)"},
		{"slow", magic[:2], false, inTime + " (received 2 bytes)"},
		{"stops within an id", string(wire(9, "half", 0, "")[:prefixLen+4]), false, inTime},
		{"half-closed", "", true, "closed the connection before it had introduced itself"},
		{"half-closed midway", magic, true, "closed the connection before it had introduced itself"},
		{"HTTP", "GET / HTTP/1.1\r\nHost: x\r\n\r\n", false, "speaks HTTP"},
		{"TLS", "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", false, "speaks TLS, but this node uses plain text"},
		{"garbage", strings.Repeat("\xde\xad", 500), false, "does not speak keyval's protocol"},
		{"bare Raft", "\x00\x8a\xa4Term\x01\xa6Leader", false, "does not speak keyval's protocol"},
		{"id too long", string(wire(0xffff, strings.Repeat("x", 4096), 0, "")), false, "claims a cluster id of 65535 bytes"},
		{"greeting of another kind", string(frame{kindAccepted, peering.Node{}, ""}.encode()), false, "greeting of unknown kind 1"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var book testbed.LogBuffer
			n := open(t, rafttransport.Config{ID: "n", ClusterID: "c", Arg: timeoutFor(tt.want), Logger: book.Logger()})
			testbed.Serve(t, n, testbed.GrantVotes)
			c := testbed.Dial(t, n)
			if _, err := io.WriteString(c, tt.send); err != nil {
				t.Fatal(err)
			}
			if tt.halfClose {
				if err := c.CloseWrite(); err != nil {
					t.Fatal(err)
				}
			}
			peer := open(t, rafttransport.Config{ID: "peer", ClusterID: "c"})
			// On a busy machine, the short timeout may hit the valid peer too.
			testbed.Until(t, "a vote for a good peer beside it", func() bool { return testbed.Vote(peer, n.LocalAddr()) == nil })
			// An untrusted peer receives nothing and is disconnected: EOF, or a reset.
			if got, _ := io.ReadAll(c); len(got) != 0 {
				t.Errorf("it was answered %q", got)
			}
			book.Wait(t, "level=WARN", "refused a connection", "peer="+c.LocalAddr().String(), tt.want)
			if lines := book.Matching("level=ERROR"); len(lines) != 0 {
				t.Errorf("raft heard of it: %q", lines)
			}
		})
	}
}

func TestVersionMismatchIsReported(t *testing.T) {
	var book testbed.LogBuffer
	n := open(t, rafttransport.Config{ID: "n", ClusterID: "c", Logger: book.Logger()})
	c := testbed.Dial(t, n)
	if _, err := c.Write(append([]byte(magic), version+1, 0, 1, 2, 3, 4, 5)); err != nil {
		t.Fatal(err)
	}
	reply, err := readFrame(c)
	if err != nil || reply.kind != kindOtherVersion || reply.from != (peering.Node{Cluster: "c", ID: "n"}) {
		t.Errorf("reply: got %+v, %v", reply, err)
	}
	_ = c.Close()
	book.Wait(t, "refused a connection", "speaks version 3 of the handshake, but this node speaks version 2")
}

// TestStallingPeersAreEvicted opens more silent connections than the limit. The oldest are closed, and
// a valid peer gets through before any deadline has passed.
func TestStallingPeersAreEvicted(t *testing.T) {
	var book testbed.LogBuffer
	n := open(t, rafttransport.Config{ID: "n", Logger: book.Logger()})
	testbed.Serve(t, n, testbed.GrantVotes)
	first := testbed.Dial(t, n)
	for range maxWaiting + 10 {
		testbed.Dial(t, n)
	}
	if got, err := io.ReadAll(first); len(got) != 0 {
		t.Errorf("the oldest got %q, %v", got, err)
	}
	book.Wait(t, "refused a connection", "was evicted")
	peer := open(t, rafttransport.Config{ID: "peer"})
	if err := testbed.Vote(peer, n.LocalAddr()); err != nil {
		t.Errorf("a good peer beside them: %v", err)
	}
	n.layer.mu.Lock()
	defer n.layer.mu.Unlock()
	if got := len(n.layer.waiting); got > maxWaiting {
		t.Errorf("%d connections wait, want at most %d", got, maxWaiting)
	}
}

// TestDialingOtherServices checks the errors from dialing an address that serves another protocol.
func TestDialingOtherServices(t *testing.T) {
	tests := []struct {
		name, answer string
		hold         bool
		want         string
	}{
		{"hangs up", "", false, "closed the connection before it had introduced itself"},
		{"silent", "", true, inTime},
		{"HTTP", "HTTP/1.1 400 Bad Request\r\n\r\n", true, "speaks HTTP"},
		{"SSH", "SSH-2.0-OpenSSH_9.6\r\n", true, "does not speak keyval's protocol"},
		{"newer release", magic + "\x03", true, "speaks version 3 of the handshake, but this node speaks version 2"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			served := make(chan struct{})
			go func() {
				defer close(served)
				c, err := listener.Accept()
				if err != nil {
					return
				}
				defer c.Close()
				_, _ = io.ReadFull(c, make([]byte, len(frame{kindHello, peering.Node{Cluster: "", ID: "a"}, ""}.encode())))
				_, _ = io.WriteString(c, tt.answer)
				if tt.hold {
					_, _ = io.Copy(io.Discard, c)
				}
			}()
			t.Cleanup(func() { listener.Close(); <-served })

			a := open(t, rafttransport.Config{ID: "a", Arg: timeoutFor(tt.want)})
			err = testbed.Vote(a, raft.ServerAddress(listener.Addr().String()))
			if want := listener.Addr().String() + " " + tt.want; err == nil || !strings.HasPrefix(err.Error(), want) {
				t.Errorf("got %v, want %s", err, want)
			}
		})
	}
}

const someHTTP = "client.example:2379"

// TestLocate queries nodes that have no cluster yet, and a node of another cluster. The caller has no
// cluster itself.
func TestLocate(t *testing.T) {
	conf := testbed.NewAuthority(t).Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	for name, conf := range map[string]*tls.Config{"in plain text": nil, "with TLS": conf} {
		t.Run(name, func(t *testing.T) {
			var book testbed.LogBuffer
			asks := open(t, rafttransport.Config{ID: "a", TLS: conf, Logger: book.Logger()})
			for _, cluster := range []string{"", "c"} {
				n := open(t, rafttransport.Config{ID: "b", ClusterID: cluster, HTTPAddr: someHTTP, TLS: conf, Logger: book.Logger()})
				for range 2 { // Raft is not served there
					if got, err := asks.Locate(t.Context(), n.LocalAddr()); err != nil || got != someHTTP {
						t.Errorf("of a node of cluster %q: got %q, %v", cluster, got, err)
					}
				}
			}
			if lines := book.Matching("level=WARN"); len(lines) != 0 {
				t.Errorf("it was logged that %q", lines)
			}
		})
	}
}

// TestLocateFindsNone checks that the error describes what was found instead.
func TestLocateFindsNone(t *testing.T) {
	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	conf := testbed.NewAuthority(t).Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	for _, tt := range []struct{ name, at, want string }{
		{"a node without HTTP", string(open(t, rafttransport.Config{ID: "b"}).LocalAddr()), "did not report an HTTP address"},
		{"a node that encrypts", string(open(t, rafttransport.Config{ID: "b", TLS: conf}).LocalAddr()), "it uses TLS while this node does not"},
		{"a node that hangs up", answers(t, ""), "it uses TLS while this node does not"},
		{"an HTTP server", strings.TrimPrefix(other.URL, "http://"), "an etcd node waiting for HTTP"},
		{"another reply", answers(t, string(frame{kindAccepted, peering.Node{}, someHTTP}.encode())), "sent a reply of unknown kind 1"},
		{"garbage", answers(t, "\xde\xad\xbe\xef\xde\xad\xbe\xef"), "does not speak keyval's protocol"},
		{"nobody", testbed.FreeAddr(t), "refused"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := rafttransport.Config{ID: "a"}
			if strings.Contains(tt.want, "waiting for HTTP") {
				c.Arg = "timeout=300ms" // the test waits for it
			}
			a := open(t, c)
			got, err := a.Locate(t.Context(), raft.ServerAddress(tt.at))
			if err == nil || !strings.Contains(err.Error(), tt.want) || !strings.Contains(err.Error(), tt.at) {
				t.Errorf("got %q, %v, want an error that says %s %s", got, err, tt.at, tt.want)
			}
		})
	}
}

// answers accepts one peer, and replies to its first bytes.
func answers(t *testing.T, with string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	t.Cleanup(func() {
		l.Close()
		<-done
	})
	go func() {
		defer close(done)
		c, err := l.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		_, _ = readFrame(c)
		_, _ = io.WriteString(c, with)
	}()
	return l.Addr().String()
}
