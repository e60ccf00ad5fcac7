// Package checkedstream adds checksums to both directions of a follower's POST /stream, so that a write
// that was damaged on its way to the leader is not proposed. They are part of the bodies, and so pass
// proxies. The follower offers them in a header, which the leader returns if it accepts. An older release
// does neither.
package checkedstream

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"

	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/transport/checksum"
)

const (
	header    = "Keyval-Checksums"
	algorithm = "crc32c"
)

// ErrDamaged means that data was damaged in transit.
var ErrDamaged = checksum.ErrDamaged

// Offer is the follower's side. It wraps the transport of [mux.Open], which sends no operation before the
// response has begun.
type Offer struct{ http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (o Offer) RoundTrip(r *http.Request) (*http.Response, error) {
	body := &requestBody{ReadCloser: r.Body}
	body.w = checksum.NewWriter(&body.framed)
	r = r.Clone(r.Context())
	r.Body = body
	r.Header[header] = []string{algorithm, algorithm} // two lines, so that damage to one does not withdraw the offer
	resp, err := o.RoundTripper.RoundTrip(r)
	if err == nil && resp.Header[header] != nil {
		body.accepted.Store(true)
		resp.Body = struct {
			io.Reader
			io.Closer
		}{checksum.NewReader(resp.Body), resp.Body}
	}
	return resp, err
}

type requestBody struct {
	io.ReadCloser
	accepted atomic.Bool
	w        *checksum.Writer // to framed
	framed   bytes.Buffer
}

// Read leaves room in p for the checksums, which would otherwise need a write of their own.
func (b *requestBody) Read(p []byte) (int, error) {
	if b.framed.Len() == 0 {
		n, err := b.ReadCloser.Read(p[:len(p)-len(p)/256])
		if n == 0 || !b.accepted.Load() {
			return n, err
		}
		_, _ = b.w.Write(p[:n]) // cannot fail; the next Read meets err again
	}
	return b.framed.Read(p)
}

// Accept is the leader's side. If r offers checksums and needs them, it says so in response, and adds them
// to the operations and results. At damage it calls damaged, and operations ends with [mux.ErrMalformed].
func Accept(r *http.Request, response http.Header, send func([]byte) error, damaged func()) (operations io.Reader, results io.Writer) {
	if r.Header[header] == nil || r.TLS != nil {
		return r.Body, sender(send)
	}
	response.Set(header, algorithm)
	return reader{checksum.NewReader(r.Body), damaged}, checksum.NewWriter(sender(send))
}

type sender func([]byte) error

func (s sender) Write(p []byte) (int, error) {
	if err := s(p); err != nil {
		return 0, err
	}
	return len(p), nil
}

type reader struct {
	io.Reader
	damaged func()
}

func (r reader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if errors.Is(err, ErrDamaged) {
		r.damaged()
		err = fmt.Errorf("%w: %w", mux.ErrMalformed, err)
	}
	return n, err
}
