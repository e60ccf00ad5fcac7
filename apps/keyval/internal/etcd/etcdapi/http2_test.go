package etcdapi

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/core/httpapi"
)

// middleware wraps a server's handler and counts the gRPC calls that net/http serves.
type middleware struct {
	refuse atomic.Bool
	calls  atomic.Int32
}

func (m *middleware) wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if m.refuse.Load() || r.TLS == nil {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		if isGRPCType(r.Header.Get("Content-Type")) || r.Method == "PRI" {
			m.calls.Add(1)
		}
		next.ServeHTTP(w, r)
	})
}

// serveBehind starts a node that serves HTTPS through m.
func serveBehind(t *testing.T, m *middleware, o httpapi.Options, perRequest func(*tls.ConnectionState) bool) *httptest.Server {
	t.Helper()
	n := startNodes(t, 1)[0]
	_, web := serveTLSWith(t, n.Node, n.server.Config, func(s *Server) *http.Server {
		web := httpapi.NewServer(m.wrap(s.Handler(s.HTTP)), o)
		RouteHTTP2(web, HTTP2Routes{PerRequest: perRequest, Server: func(*tls.ConnectionState) *Server {
			if m.refuse.Load() {
				return nil
			}
			return s
		}})
		return web
	})
	return web
}

func connectTLS(t *testing.T, web *httptest.Server, o ...grpc.DialOption) *grpc.ClientConn {
	t.Helper()
	return connect(t, web, append(o, grpc.WithTransportCredentials(credentials.NewTLS(trusting(web))))...)
}

func mustPut(t *testing.T, conn *grpc.ClientConn) {
	t.Helper()
	if _, err := pb.NewKVClient(conn).Put(t.Context(), &pb.PutRequest{Key: []byte("a"), Value: make([]byte, 100<<10)}); err != nil {
		t.Fatal(err)
	}
}

func TestTLSSelectsTransport(t *testing.T) {
	for _, test := range []struct {
		name       string
		options    []grpc.DialOption
		perRequest bool
		want       int32 // calls that net/http serves
	}{
		{name: "defaults"},
		{name: "other settings", options: []grpc.DialOption{
			grpc.WithStaticStreamWindowSize(1 << 20), grpc.WithStaticConnWindowSize(1 << 20),
			grpc.WithMaxHeaderListSize(1 << 20), grpc.WithUserAgent("kube-apiserver"),
		}},
		{name: "checked for each request", perRequest: true, want: 2},
	} {
		t.Run(test.name, func(t *testing.T) {
			var m middleware
			web := serveBehind(t, &m, httpapi.Options{}, func(*tls.ConnectionState) bool { return test.perRequest })
			conn := connectTLS(t, web, test.options...)
			mustPut(t, conn)
			r, err := pb.NewClusterClient(conn).MemberList(t.Context(), &pb.MemberListRequest{})
			if err != nil || !strings.HasPrefix(r.Members[0].ClientURLs[0], "https://") {
				t.Errorf("got %v, %v, want an https URL", r, err)
			}
			if got := m.calls.Load(); got != test.want {
				t.Errorf("net/http served %d calls, want %d", got, test.want)
			}
		})
	}
}

func TestTLSProhibitedCipherSuites(t *testing.T) {
	web := serveBehind(t, new(middleware), httpapi.Options{}, nil)
	offering := func(suites ...uint16) *tls.Config {
		c := trusting(web)
		c.MinVersion, c.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
		c.CipherSuites, c.NextProtos = suites, []string{"h2"}
		return c
	}
	for _, c := range []*tls.Config{
		offering(tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256),
		offering(tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256),
	} {
		mustPut(t, connect(t, web, grpc.WithTransportCredentials(credentials.NewTLS(c))))
	}

	conn, err := tls.Dial("tcp", web.Listener.Addr().String(), offering(tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA, tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close() //nolint:errcheck // the server has closed it
	f := http2.NewFramer(conn, conn)
	_, err = io.WriteString(conn, http2.ClientPreface)
	if err := errors.Join(err, f.WriteSettings(), conn.SetDeadline(time.Now().Add(30*time.Second))); err != nil {
		t.Fatal(err)
	}
	for {
		frame, err := f.ReadFrame()
		if err != nil {
			t.Fatalf("got %v, want GOAWAY", err)
		}
		if away, ok := frame.(*http2.GoAwayFrame); ok {
			if away.ErrCode != http2.ErrCodeInadequateSecurity {
				t.Errorf("got %v, want INADEQUATE_SECURITY", away.ErrCode)
			}
			return
		}
	}
}

// Middleware can reject a client. Once it accepts the client, the client moves to gRPC's transport.
func TestTLSMiddlewareCanRejectClient(t *testing.T) {
	var m middleware
	m.refuse.Store(true)
	conn := connectTLS(t, serveBehind(t, &m, httpapi.Options{}, nil))
	for range 2 {
		_, err := pb.NewKVClient(conn).Put(t.Context(), &pb.PutRequest{Key: []byte("a")})
		if err == nil || !strings.Contains(err.Error(), "403") {
			t.Fatalf("got %v, want status 403", err)
		}
	}
	m.refuse.Store(false)
	await(t, "a call bypasses net/http", func() bool {
		before := m.calls.Load()
		mustPut(t, conn)
		return m.calls.Load() == before
	})
}

// A proxy may forward a gRPC library's headers, and then send other requests on the same connection.
func TestTLSMixedConnection(t *testing.T) {
	web := serveBehind(t, new(middleware), httpapi.Options{}, nil)
	var dials atomic.Int32
	client := web.Client()
	client.Transport.(*http.Transport).DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		dials.Add(1)
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	for _, path := range []string{healthpb.Health_Check_FullMethodName, "/keys", healthpb.Health_Check_FullMethodName} {
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, web.URL+path, nil)
		isCall := path != "/keys"
		if isCall {
			r.Method, r.Body = http.MethodPost, io.NopCloser(bytes.NewReader(make([]byte, 5))) // an empty message
			r.Header = http.Header{"Content-Type": {"application/grpc"}, "User-Agent": {"grpc-go/1.86.0"}, "Te": {"trailers"}}
		}
		resp, err := client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		_, err = io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if err != nil || resp.ProtoMajor != 2 || resp.StatusCode != http.StatusOK || isCall && resp.Trailer.Get("Grpc-Status") != "0" {
			t.Errorf("%s: got %s %s, %v, %v", path, resp.Proto, resp.Status, resp.Trailer, err)
		}
	}
	if dials.Load() != 1 {
		t.Errorf("got %d connections, want 1", dials.Load())
	}
}

// Like Node.js, this proxy sends no settings, and waits for their acknowledgment. It forwards a call
// with all headers in their order.
func TestTLSMixedConnectionWithoutSettings(t *testing.T) {
	web := serveBehind(t, new(middleware), httpapi.Options{}, nil)
	c := trusting(web)
	c.NextProtos = []string{"h2"}
	conn, err := tls.Dial("tcp", web.Listener.Addr().String(), c)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close() //nolint:errcheck // the test is over
	f := http2.NewFramer(conn, conn)
	f.ReadMetaHeaders = hpack.NewDecoder(initialTableSize, nil)
	_, err = io.WriteString(conn, http2.ClientPreface)
	if err := errors.Join(err, f.WriteSettings(), conn.SetDeadline(time.Now().Add(time.Minute))); err != nil {
		t.Fatal(err)
	}
	acks := 0
	next := func() http2.Frame {
		frame, err := f.ReadFrame()
		if settings, ok := frame.(*http2.SettingsFrame); ok && settings.IsAck() {
			acks++
		} else if ok {
			err = f.WriteSettingsAck()
		}
		if err != nil {
			t.Fatal(err)
		}
		return frame
	}
	for acks == 0 {
		next()
	}
	for i, block := range [][]byte{
		proxied(callHeaders("application/grpc", "grpc-go/1.86.0")),
		proxied([]string{":method", "GET", ":scheme", "https", ":path", "/healthz", ":authority", "node"}),
	} {
		id := uint32(2*i + 1)
		if err := f.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: block, EndHeaders: true, EndStream: true}); err != nil {
			t.Fatal(err)
		}
		var response *http2.MetaHeadersFrame
		for response == nil || response.StreamID != id {
			response, _ = next().(*http2.MetaHeadersFrame)
		}
		if got := response.PseudoValue("status"); got != "200" {
			t.Errorf("request %d: got status %s, want 200", i, got)
		}
	}
	if acks != 1 {
		t.Errorf("got %d acknowledgments of the settings, want 1", acks)
	}
}

// At the connection limit, an idle connection is closed to admit a new one. A connection with an active
// call is not.
func TestTLSConnectionLimit(t *testing.T) {
	const limit = 8
	web := serveBehind(t, new(middleware), httpapi.Options{MaxConns: limit}, nil)
	watch := func(conn *grpc.ClientConn) {
		w, err := healthpb.NewHealthClient(conn).Watch(t.Context(), &healthpb.HealthCheckRequest{})
		if err == nil {
			_, err = w.Recv()
		}
		if err != nil {
			t.Fatal(err)
		}
		mustPut(t, conn) // the connection stays busy after this call ends
	}
	for range limit - 1 {
		watch(connectTLS(t, web))
	}
	idle := connectTLS(t, web)
	mustPut(t, idle)
	watch(connectTLS(t, web))
	await(t, "the idle connection is closed", func() bool { return idle.GetState() != connectivity.Ready })
	resp, err := web.Client().Get(web.URL + "/keys")
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("over the limit: got %s, want 503", resp.Status)
	}
	// A refused connection takes the one slot of the reserve until it is closed.
	await(t, "a gRPC call is refused", func() bool {
		conn := connectTLS(t, web)
		defer conn.Close() //nolint:errcheck // its call has ended
		_, err := pb.NewKVClient(conn).Range(t.Context(), &pb.RangeRequest{Key: []byte("a")})
		return status.Code(err) == codes.Unavailable && strings.Contains(err.Error(), "connection limit")
	})
	await(t, "a JSON call is refused", func() bool {
		defer web.Client().CloseIdleConnections() // one that has replaced an idle one is admitted
		resp, err := web.Client().Post(web.URL+"/v3/kv/range", "", strings.NewReader(`{"key":"YQ=="}`))
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusServiceUnavailable
	})
}

// clientFrames returns the bytes of the frames that write produces.
func clientFrames(write func(*http2.Framer) error) []byte {
	var b bytes.Buffer
	if err := write(http2.NewFramer(&b, nil)); err != nil {
		panic(err)
	}
	return b.Bytes()
}

// callHeaders returns names and values, in the order of gRPC for Go.
func callHeaders(contentType, userAgent string) []string {
	return []string{
		":method", "POST", ":scheme", "https", ":path", healthpb.Health_Check_FullMethodName, ":authority", "node",
		"content-type", contentType, "user-agent", userAgent, "te", "trailers",
	}
}

// compressed encodes headers as Go does.
func compressed(headers []string) []byte {
	var block bytes.Buffer
	e := hpack.NewEncoder(&block)
	for h := range slices.Chunk(headers, 2) {
		_ = e.WriteField(hpack.HeaderField{Name: h[0], Value: h[1]})
	}
	return block.Bytes()
}

// proxied encodes short headers as literals that are not indexed, as nghttp2 does with the path.
func proxied(headers []string) (block []byte) {
	for h := range slices.Chunk(headers, 2) {
		block = slices.Concat(block, []byte{0, byte(len(h[0]))}, []byte(h[0]), []byte{byte(len(h[1]))}, []byte(h[1]))
	}
	return block
}

func headersFrame(block []byte) []byte {
	return clientFrames(func(f *http2.Framer) error {
		return f.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: block, EndHeaders: true})
	})
}

func TestSniff(t *testing.T) {
	var (
		magic    = []byte(http2.ClientPreface)
		settings = clientFrames(func(f *http2.Framer) error { return f.WriteSettings() })
		noPush   = clientFrames(func(f *http2.Framer) error { return f.WriteSettings(http2.Setting{ID: http2.SettingEnablePush}) })
		ack      = clientFrames((*http2.Framer).WriteSettingsAck)
		ping     = clientFrames(func(f *http2.Framer) error { return f.WritePing(false, [8]byte{1}) })
		pong     = clientFrames(func(f *http2.Framer) error { return f.WritePing(true, [8]byte{1}) })
		goAway   = clientFrames(func(f *http2.Framer) error { return f.WriteGoAway(0, http2.ErrCodeNo, nil) })
		data     = clientFrames(func(f *http2.Framer) error { return f.WriteData(1, false, ack) })
		window   = clientFrames(func(f *http2.Framer) error { return f.WriteWindowUpdate(0, 1) })
		call     = headersFrame(compressed(callHeaders("application/grpc", "grpc-go/1.86.0")))
		passedOn = headersFrame(proxied(callHeaders("application/grpc", "grpc-go/1.86.0")))
		other    = headersFrame(compressed(callHeaders("application/json", "grpc-go/1.86.0")))
		byHand   = headersFrame(compressed(callHeaders("application/grpc", "node")))
		short    = headersFrame(compressed([]string{":method", "GET"}))
		large    = headersFrame(compressed(callHeaders("application/grpc", strings.Repeat("~", maxSniffed))))
		many     = bytes.Repeat(window, maxSniffed/len(window))
		served   = slices.Concat(settings, data, ack, ack) // what the server writes
	)
	type frames = [][]byte
	exchanged := frames{settings, ack, settings, data, ack}
	for _, test := range []struct {
		name                  string
		sent, replay, answers frames // no replay means a timeout
		isGRPC                bool
	}{
		{"gRPC for Go", frames{magic, settings, ack, call, data, ack}, frames{magic, settings, call, data, ack}, exchanged, true},
		{"idle at first", frames{magic, settings, ack, ping, call, ping}, frames{magic, settings, call, ping}, frames{settings, ack, pong, settings, data, ack}, true},
		{"proxy", frames{magic, noPush, call, ack}, frames{magic, noPush, call, ack}, frames{served}, false},
		{"proxy without settings", frames{magic, settings, ack, passedOn}, frames{magic, settings, passedOn}, exchanged, false},
		{"more settings", frames{magic, settings, noPush, ack, call}, frames{magic, settings, noPush, call}, exchanged, false},
		{"late acknowledgment", frames{magic, settings, other, data, ack, ack}, frames{magic, settings, other, data, ack}, exchanged, false},
		{"gRPC without a library", frames{magic, settings, ack, byHand}, frames{magic, settings, byHand}, exchanged, false},
		{"few headers", frames{magic, settings, ack, short}, frames{magic, settings, short}, exchanged, false},
		{"large headers", frames{magic, settings, large, ack}, frames{magic, settings, large}, exchanged, false},
		{"many frames", frames{magic, settings, many, ack, call}, frames{magic, settings, many, call}, exchanged, false},
		{"not HTTP/2", frames{call, call}, frames{call, call}, frames{served}, false},
		{"no settings", frames{magic}, nil, frames{goAway}, false},
		{"no request", frames{magic, settings, ack}, nil, frames{settings, ack, goAway}, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, server := net.Pipe()
				answers := make(chan []byte)
				go func() { _, _ = client.Write(slices.Concat(test.sent...)) }()
				go func() {
					all, _ := io.ReadAll(client)
					answers <- all
				}()
				replay, isGRPC, err := sniff(server, time.Second, time.Minute)
				if isGRPC != test.isGRPC || errors.Is(err, os.ErrDeadlineExceeded) != (test.replay == nil) {
					t.Errorf("got %t, %v, want %t", isGRPC, err, test.isGRPC)
				}
				if err == nil {
					time.Sleep(time.Hour) // no deadline remains
					for piece := range slices.Chunk(served, 4) {
						if n, err := replay.Write(piece); n != len(piece) || err != nil {
							t.Errorf("wrote %d of %d bytes: %v", n, len(piece), err)
						}
					}
					time.AfterFunc(time.Second, func() { _ = client.Close() })
					got, err := io.ReadAll(iotest.OneByteReader(replay))
					if want := slices.Concat(test.replay...); err != nil || !bytes.Equal(got, want) {
						t.Errorf("replay: got %.200q, %v, want %.200q", got, err, want)
					}
				}
				_ = server.Close()
				if got, want := <-answers, slices.Concat(test.answers...); !bytes.Equal(got, want) {
					t.Errorf("answers: got %q, want %q", got, want)
				}
			})
		})
	}
}
