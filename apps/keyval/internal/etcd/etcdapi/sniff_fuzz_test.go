package etcdapi

import (
	"bytes"
	"io"
	"net"
	"testing"
	"testing/iotest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// scriptedConn is a connection whose client has sent all its bytes, and ignores the responses.
type scriptedConn struct {
	net.Conn
	from io.Reader
}

func (c scriptedConn) Read(p []byte) (int, error) { return c.from.Read(p) }
func (scriptedConn) Write(p []byte) (int, error)  { return len(p), nil }
func (scriptedConn) SetDeadline(time.Time) error  { return nil }

// Any client can send these bytes before it logs in. They must not cause a panic or an unbounded read, and
// the server must get them unchanged, except for frames that the sniffer has answered.
func FuzzSniff(f *testing.F) {
	var block, stream bytes.Buffer
	headers := hpack.NewEncoder(&block)
	for _, h := range [][2]string{{":method", "POST"}, {":scheme", "http"}, {":path", "/a/B"}, {":authority", "c"}, {"content-type", "application/grpc"}, {"user-agent", "grpc-go/1"}} {
		_ = headers.WriteField(hpack.HeaderField{Name: h[0], Value: h[1]}) // a buffer does not fail
	}
	frames := http2.NewFramer(&stream, nil)
	for _, write := range []func() error{
		func() error { return frames.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1}) },
		func() error { return frames.WritePing(false, [8]byte{1}) },
		frames.WriteSettingsAck,
		func() error {
			return frames.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: block.Bytes(), EndHeaders: true})
		},
		func() error { return frames.WriteData(1, true, []byte("request")) },
	} {
		if err := write(); err != nil {
			f.Fatal(err)
		}
		f.Add(bytes.Clone(stream.Bytes()), true)
	}
	f.Add([]byte("GET / HTTP/1.1\r\n\r\n"), false)

	f.Fuzz(func(t *testing.T, sent []byte, preface bool) {
		if preface {
			sent = append([]byte(http2.ClientPreface), sent...)
		}
		run := func(wrap func(io.Reader) io.Reader) (replayed []byte, isGRPC bool) {
			client := bytes.NewReader(sent)
			replay, isGRPC, err := sniff(scriptedConn{from: wrap(client)}, time.Second, time.Second)
			if read := len(sent) - client.Len(); err != nil || read > maxSniffed {
				t.Fatalf("read %d bytes, and returned %v", read, err)
			}
			if replayed, err = io.ReadAll(wrap(replay)); err != nil {
				t.Fatal(err)
			}
			return replayed, isGRPC
		}
		replayed, isGRPC := run(func(r io.Reader) io.Reader { return r })
		if slowly, again := run(iotest.OneByteReader); !bytes.Equal(slowly, replayed) || again != isGRPC {
			t.Errorf("byte by byte, the result is %t and %x, but at once %t and %x", again, slowly, isGRPC, replayed)
		}
		if !bytes.HasPrefix(sent, []byte(http2.ClientPreface)) && (isGRPC || !bytes.Equal(replayed, sent)) {
			t.Errorf("without the preface of HTTP/2, the result is %t and %x", isGRPC, replayed)
		}
		rest := sent
		for _, c := range replayed {
			i := bytes.IndexByte(rest, c)
			if i < 0 {
				t.Fatalf("the server gets %x, which the client has not sent", replayed)
			}
			rest = rest[i+1:]
		}
	})
}
