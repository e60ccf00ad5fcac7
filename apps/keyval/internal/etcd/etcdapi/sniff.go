package etcdapi

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	// maxSniffed limits what is read from a connection to classify it, in bytes.
	maxSniffed = 32 << 10

	// HTTP/2's initial values.
	initialFrameSize = 16 << 10
	initialTableSize = 4 << 10

	frameHeaderSize = 9
)

// sniff reads the start of an HTTP/2 connection, and reports whether the client is gRPC for Go,
// which sends nothing but gRPC. A server must use replay instead of conn.
//
// The headers of the first request do not tell: a proxy forwards a gRPC call with all of them, and
// then other requests on the same connection. But a proxy has its own settings and its own way to
// compress headers. Those written in Go disable server push. Others, such as Node.js, may send no
// settings, but do not compress as Go does.
//
// It fails if the client sends no settings within the first timeout, or no request within the
// second. Zero means no timeout. All other errors are left to the server that reads the replay.
func sniff(conn net.Conn, settingsTimeout, requestTimeout time.Duration) (replay io.ReadWriter, isGRPC bool, err error) {
	s := &sniffer{conn: conn}
	s.in = io.TeeReader(io.LimitReader(conn, maxSniffed), &s.read)
	s.frames = http2.NewFramer(conn, s.in)
	s.frames.SetMaxReadFrameSize(initialFrameSize)
	s.frames.MaxHeaderListSize = maxSniffed
	s.frames.ReadMetaHeaders = hpack.NewDecoder(initialTableSize, nil)

	s.setTimeout(settingsTimeout)
	answered, err := s.readSettings()
	if answered {
		s.setTimeout(requestTimeout)
		isGRPC, err = s.readRequest()
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		s.setTimeout(time.Second)
		_ = s.frames.WriteGoAway(0, http2.ErrCodeNo, nil) // lets the client retry a request that it has just sent
		return nil, false, err
	}
	s.setTimeout(0)
	return &sniffed{
		from: io.MultiReader(&s.read, conn), to: conn,
		in: ackFilter{active: answered, pass: len(http2.ClientPreface)}, out: ackFilter{active: answered},
	}, isGRPC, nil
}

type sniffer struct {
	conn   net.Conn
	in     io.Reader // reads from conn, and records in read
	read   bytes.Buffer
	frames *http2.Framer
}

func (s *sniffer) setTimeout(d time.Duration) {
	var deadline time.Time
	if d > 0 {
		deadline = time.Now().Add(d)
	}
	_ = s.conn.SetDeadline(deadline) // if the connection is closed, the next read fails
}

// readSettings reads the client's preface, and reports whether it has only settings that gRPC for
// Go sends.
func (s *sniffer) readSettings() (bool, error) {
	magic := make([]byte, len(http2.ClientPreface))
	if _, err := io.ReadFull(s.in, magic); err != nil || string(magic) != http2.ClientPreface {
		return false, err
	}
	f, err := s.frames.ReadFrame()
	settings, ok := f.(*http2.SettingsFrame)
	if err != nil || !ok || settings.IsAck() {
		return false, err
	}
	for i := range settings.NumSettings() {
		if id := settings.Setting(i).ID; id != http2.SettingInitialWindowSize && id != http2.SettingMaxHeaderListSize {
			return false, nil
		}
	}
	return true, nil
}

// readRequest reads up to the first request, and reports whether gRPC for Go sent it. A client may
// first wait for the server's settings, so it sends empty ones, and acknowledges the client's.
func (s *sniffer) readRequest() (bool, error) {
	err := errors.Join(s.frames.WriteSettings(), s.frames.WriteSettingsAck())
	for err == nil {
		before := s.read.Len()
		var f http2.Frame
		if f, err = s.frames.ReadFrame(); err != nil {
			break
		}
		switch f := f.(type) {
		case *http2.MetaHeadersFrame:
			return isFromGRPCGo(f.Fields, s.read.Bytes()[before+frameHeaderSize:]), nil
		case *http2.PingFrame: // the keepalive of an idle client
			if !f.IsAck() {
				s.read.Truncate(before)
				err = s.frames.WritePing(true, f.Data)
			}
		case *http2.SettingsFrame:
			if !f.IsAck() {
				return false, nil
			}
		case *http2.WindowUpdateFrame:
		default:
			return false, nil
		}
	}
	return false, err
}

// isFromGRPCGo reports whether the first header block of a connection, which decodes to fields,
// begins with the very bytes that gRPC for Go would send. A wrong "no" only costs CPU time.
func isFromGRPCGo(fields []hpack.HeaderField, block []byte) bool {
	names := []string{":method", ":scheme", ":path", ":authority", "content-type", "user-agent"}
	if len(fields) < len(names) {
		return false
	}
	var want bytes.Buffer
	e := hpack.NewEncoder(&want)
	for i, name := range names {
		_ = e.WriteField(hpack.HeaderField{Name: name, Value: fields[i].Value}) // a buffer does not fail
	}
	return bytes.HasPrefix(block, want.Bytes()) && isGRPCType(fields[4].Value) && strings.Contains(fields[5].Value, "grpc-go/")
}

func isGRPCType(contentType string) bool { return strings.HasPrefix(contentType, "application/grpc") }

// sniffed is a connection as its server must see it. If the sniffer has exchanged settings with the
// client, each side would get one acknowledgment too many, which is a protocol error.
type sniffed struct {
	from    io.Reader
	to      io.Writer
	in, out ackFilter
	unread  []byte // has passed the filter
}

// Read implements io.Reader.
func (c *sniffed) Read(p []byte) (int, error) {
	for len(c.unread) == 0 {
		n, err := c.from.Read(p)
		if !c.in.active || n == 0 {
			return n, err
		}
		c.unread = c.in.filter(p[:n]) // the next read repeats an error
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// Write implements io.Writer.
func (c *sniffed) Write(p []byte) (int, error) {
	if !c.out.active {
		return c.to.Write(p)
	}
	if _, err := c.to.Write(c.out.filter(p)); err != nil {
		return 0, err
	}
	return len(p), nil
}

// ackFilter removes the first acknowledgment of settings from a stream of frames.
type ackFilter struct {
	active bool   // until it has done so
	pass   int    // bytes before the next frame
	header []byte // what has arrived of that frame's header
}

// filter returns a copy of the next bytes of the stream, without that frame. It holds back a frame
// header until it is complete.
func (a *ackFilter) filter(p []byte) (passed []byte) {
	for a.active && len(p) > 0 {
		n := min(a.pass, len(p))
		passed, p, a.pass = append(passed, p[:n]...), p[n:], a.pass-n
		n = min(frameHeaderSize-len(a.header), len(p))
		a.header, p = append(a.header, p[:n]...), p[n:]
		h, err := http2.ReadFrameHeader(bytes.NewReader(a.header))
		if err != nil {
			break
		}
		if h.Type == http2.FrameSettings && h.Flags.Has(http2.FlagSettingsAck) && h.Length == 0 {
			a.active = false
			break
		}
		passed, a.header, a.pass = append(passed, a.header...), a.header[:0], int(h.Length)
	}
	return append(passed, p...)
}
