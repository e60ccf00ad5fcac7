package grpctransport

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/credentials"

	"github.com/forkbikash/keyval/transport/internal/peering"
	"github.com/forkbikash/keyval/transport/internal/throttle"
)

// maxWaiting bounds the connections that have not had a call admitted yet. Beyond it the
// oldest is closed: a legitimate peer calls within milliseconds.
const maxWaiting = 64

// listener accepts connections from other nodes, and also serves as gRPC's transport
// credentials for them. It rejects any that do not start with the HTTP/2 preface within
// the server's ConnectionTimeout.
type listener struct {
	net.Listener
	creds
	warnings *throttle.Warnings
	present  peering.Presence

	mu      sync.Mutex
	closed  bool
	waiting []*inbound // no call admitted yet, oldest first
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		raw.Close()
		return nil, net.ErrClosed
	}
	in := &inbound{Conn: raw, listener: l}
	l.waiting = append(l.waiting, in)
	if len(l.waiting) > maxWaiting {
		l.waiting[0].evicted = true
		l.waiting[0].Conn.Close()
		l.waiting = slices.Delete(l.waiting, 0, 1)
	}
	return in, nil
}

// close stops listening and closes the connections that gRPC does not track yet.
func (l *listener) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	l.Listener.Close()
	for _, in := range l.waiting {
		in.Conn.Close()
	}
}

// ServerHandshake implements credentials.TransportCredentials.
func (l *listener) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	in := raw.(*inbound)
	c, err := l.handshake(in)
	if err != nil {
		l.mu.Lock()
		if in.evicted {
			err = fmt.Errorf("was evicted: %d newer connections were waiting to make a call", maxWaiting)
		}
		l.mu.Unlock()
		l.refused(in.RemoteAddr(), peering.Node{}, err)
		return nil, nil, err
	}
	return c, in, nil
}

func (l *listener) handshake(in *inbound) (net.Conn, error) {
	if l.conf == nil {
		return readPreface(in)
	}
	c, info, err := l.TransportCredentials.ServerHandshake(in)
	if err != nil {
		if reason := peering.Unencrypted(err, http2.ClientPreface); reason != "" {
			return nil, errors.New(reason)
		}
		return nil, fmt.Errorf("set up TLS: %w", err)
	}
	if err := peering.CheckTLSVersion(info.(credentials.TLSInfo).State); err != nil {
		return nil, err
	}
	in.peerCert = peerCertificate(info)
	in.recheck.Start(l.checker, in.peerCert, func(err error) {
		l.refused(in.RemoteAddr(), peering.Node{}, err)
		_ = in.Conn.Close()
	})
	return readPreface(c)
}

// readPreface reads and checks the HTTP/2 client preface, and returns a connection that
// replays it.
func readPreface(c net.Conn) (net.Conn, error) {
	var seen bytes.Buffer
	r := io.TeeReader(c, &seen)
	// The first bytes identify most foreign clients, which may already be waiting for a
	// response.
	for _, size := range []int{8, len(http2.ClientPreface) - 8} {
		if _, err := io.ReadFull(r, make([]byte, size)); err != nil {
			return nil, describeReadError(err, seen.Len())
		}
		if !bytes.HasPrefix([]byte(http2.ClientPreface), seen.Bytes()) {
			return nil, errors.New(peering.DescribeProtocol(seen.Bytes()))
		}
	}
	first, err := http2.NewFramer(io.Discard, r).ReadFrame()
	if err != nil {
		return nil, describeReadError(err, seen.Len())
	}
	if _, ok := first.(*http2.SettingsFrame); !ok {
		return nil, errors.New("violates HTTP/2: its first frame is not SETTINGS")
	}
	return &opened{Conn: c, r: io.MultiReader(&seen, c)}, nil
}

func describeReadError(err error, got int) error {
	if reason := peering.DescribeReadError(err, got); reason != "" {
		return errors.New(reason)
	}
	return err
}

// refused logs a rejected peer and the reason, unless the listener is closed.
func (l *listener) refused(addr net.Addr, peer peering.Node, reason error) {
	l.mu.Lock()
	closed := l.closed
	l.mu.Unlock()
	if !closed {
		l.warnings.Refused(addr, peer.ID, reason)
	}
}

// opened is a connection that replays bytes already read from it.
type opened struct {
	net.Conn
	r io.Reader
}

func (o *opened) Read(p []byte) (int, error) { return o.r.Read(p) }

// inbound is an accepted connection. It is also the AuthInfo in the context of its calls.
type inbound struct {
	net.Conn
	listener *listener
	peerCert *x509.Certificate // the peer's certificate; nil if none
	evicted  bool              // guarded by listener.mu
	recheck  peering.Recheck

	first sync.Once // the first admitted call, or Close
	ended func()    // set by that call
}

// AuthType implements credentials.AuthInfo.
func (in *inbound) AuthType() string { return in.listener.Info().SecurityProtocol }

// settle removes in from the waiting list, once a call is admitted or it is closed.
func (in *inbound) settle() {
	in.listener.mu.Lock()
	defer in.listener.mu.Unlock()
	if i := slices.Index(in.listener.waiting, in); i >= 0 {
		in.listener.waiting = slices.Delete(in.listener.waiting, i, i+1)
	}
}

// admitted is called with the caller of each call that is admitted.
func (in *inbound) admitted(caller string) {
	in.first.Do(func() {
		in.settle()
		in.ended = sync.OnceFunc(in.listener.present.Add(caller))
	})
}

// Close implements net.Conn.
func (in *inbound) Close() error {
	if in.first.Do(in.settle); in.ended != nil {
		in.ended()
	}
	in.recheck.Stop()
	return in.Conn.Close()
}
