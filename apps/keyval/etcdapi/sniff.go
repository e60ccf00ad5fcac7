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
)

// sniff reads the start of an HTTP/2 connection, and reports whether the client is a gRPC library,
// which sends nothing but gRPC. A server must read from replay instead of conn.
//
// The first request does not tell: a proxy forwards a gRPC call with all its headers, and then other
// requests on the same connection. But the SETTINGS frame is the proxy's own, and general-purpose
// clients use it to disable server push, which gRPC for Go does not.
//
// It fails if the client sends no settings within the first timeout, or no request within the
// second. Zero means no timeout. All other errors are left to the server that reads the replay.
func sniff(conn net.Conn, settingsTimeout, requestTimeout time.Duration) (replay io.Reader, isGRPC bool, err error) {
	s := &sniffer{conn: conn}
	s.in = io.TeeReader(io.LimitReader(conn, maxSniffed), &s.read)
	s.frames = http2.NewFramer(conn, s.in)
	s.frames.SetMaxReadFrameSize(initialFrameSize)
	s.frames.MaxHeaderListSize = maxSniffed
	s.frames.ReadMetaHeaders = hpack.NewDecoder(initialTableSize, nil)
	replay = io.MultiReader(&s.read, conn)

	s.setTimeout(settingsTimeout)
	if isGRPC, err = s.readSettings(); isGRPC {
		s.setTimeout(requestTimeout)
		isGRPC, err = s.readRequest()
		replay = &ackFilter{from: replay, pass: len(http2.ClientPreface)}
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		s.setTimeout(time.Second)
		_ = s.frames.WriteGoAway(0, http2.ErrCodeNo, nil) // lets the client retry a request that it has just sent
		return nil, false, err
	}
	s.setTimeout(0)
	return replay, isGRPC, nil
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

// readRequest reads up to the first request, and reports whether a gRPC library sent it. Such a
// client waits for the server's settings first, so it sends empty ones.
func (s *sniffer) readRequest() (bool, error) {
	err := s.frames.WriteSettings()
	for err == nil {
		before := s.read.Len()
		var f http2.Frame
		if f, err = s.frames.ReadFrame(); err != nil {
			break
		}
		switch f := f.(type) {
		case *http2.MetaHeadersFrame:
			return isGRPCType(headerOf(f, "content-type")) && strings.Contains(headerOf(f, "user-agent"), "grpc-"), nil
		case *http2.PingFrame: // the keepalive of an idle client
			if !f.IsAck() {
				s.read.Truncate(before)
				err = s.frames.WritePing(true, f.Data)
			}
		case *http2.SettingsFrame, *http2.WindowUpdateFrame:
		default:
			return false, nil
		}
	}
	return false, err
}

func headerOf(f *http2.MetaHeadersFrame, name string) string {
	for _, field := range f.RegularFields() {
		if field.Name == name {
			return field.Value
		}
	}
	return ""
}

func isGRPCType(contentType string) bool { return strings.HasPrefix(contentType, "application/grpc") }

// ackFilter removes the acknowledgment of the sniffer's settings from what a client sends. To the
// server, which did not send them, it would be a protocol error.
type ackFilter struct {
	from    io.Reader
	header  []byte // what remains to be returned of a frame header
	pass    int    // bytes between that and the next frame
	removed bool
}

// Read implements io.Reader.
func (a *ackFilter) Read(p []byte) (int, error) {
	if !a.removed && len(a.header) == 0 && a.pass == 0 {
		var raw bytes.Buffer
		h, err := http2.ReadFrameHeader(io.TeeReader(a.from, &raw))
		if err != nil {
			return 0, err
		}
		a.removed = h.Type == http2.FrameSettings && h.Flags.Has(http2.FlagSettingsAck) && h.Length == 0
		if !a.removed {
			a.header, a.pass = raw.Bytes(), int(h.Length)
		}
	}
	switch {
	case a.removed:
		return a.from.Read(p)
	case len(a.header) > 0:
		n := copy(p, a.header)
		a.header = a.header[n:]
		return n, nil
	}
	n, err := a.from.Read(p[:min(len(p), a.pass)])
	a.pass -= n
	return n, err
}
