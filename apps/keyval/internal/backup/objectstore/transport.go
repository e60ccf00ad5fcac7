package objectstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"time"
)

// What was written to a connection may still wait in the buffers of the kernel or of a proxy, where its
// progress cannot be seen. Up to bufferedBytes get the time that they take at minBytesPerSecond.
const (
	bufferedBytes     = minPartBytes
	minBytesPerSecond = 32 << 10
)

// A call is one operation on a bucket, which may take many requests. The transport finds it in their context.
type call struct {
	action action
	ctx    context.Context
	cancel context.CancelCauseFunc
	server atomic.Pointer[string] // of the last request; the client derives it from the endpoint
}

type callKey struct{}

func newCall(ctx context.Context, a action) *call {
	c := &call{action: a}
	c.ctx, c.cancel = context.WithCancelCause(context.WithValue(ctx, callKey{}, c))
	return c
}

// A transport ends a call when no bytes move. Above it, a slow request looks like one that hangs.
type transport struct{ network http.RoundTripper }

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	c, ok := r.Context().Value(callKey{}).(*call)
	if !ok {
		return t.network.RoundTrip(r)
	}
	c.server.Store(new(r.URL.Scheme + "://" + r.URL.Host))
	response, err := t.send(c, r)
	if err != nil {
		return nil, err
	}
	body := response.Body
	response.Body = readCloser{Closer: body, Reader: readerFunc(func(b []byte) (int, error) {
		stall := time.AfterFunc(stallTimeout, func() { c.cancel(errStalled) })
		defer stall.Stop() // a slow reader is not a stalled store
		return body.Read(b)
	})}
	if query := r.URL.Query(); query.Has("prefix") && response.StatusCode == http.StatusOK {
		if response.Body, err = readPage(response.Body, query.Get("continuation-token")); err != nil {
			return nil, err
		}
	}
	return response, nil
}

// send watches a request until its response begins.
func (t transport) send(c *call, r *http.Request) (*http.Response, error) {
	var done atomic.Bool // the body may still be read afterwards, which restarts the timer
	defer done.Store(true)
	stall := time.AfterFunc(stallTimeout, func() {
		if !done.Load() {
			c.cancel(errStalled)
		}
	})
	defer stall.Stop()
	if body, buffered := r.Body, 0; body != nil {
		r = r.Clone(r.Context())
		r.Body = readCloser{Closer: body, Reader: readerFunc(func(b []byte) (int, error) {
			n, err := body.Read(b)
			buffered = min(buffered+n, bufferedBytes)
			stall.Reset(stallTimeout + time.Duration(buffered/minBytesPerSecond)*time.Second)
			return n, err
		})}
	}
	return t.network.RoundTrip(r)
}

type readCloser struct {
	io.Reader
	io.Closer
}

// maxPageBytes is far more than a page of a listing takes.
const maxPageBytes = 64 << 20

// readPage buffers and checks a page of a listing. The client repeats a request that fails here. By itself, it
// would give up on a page that is cut off, take any XML for an empty bucket, and follow a token forever.
func readPage(body io.ReadCloser, token string) (io.ReadCloser, error) {
	defer body.Close() //nolint:errcheck // read-only
	page, err := io.ReadAll(io.LimitReader(body, maxPageBytes))
	has := func(text string) bool { return bytes.Contains(page, []byte(text)) }
	switch {
	case err != nil:
		return nil, err
	case !has("ListBucketResult") && !has("IsTruncated"): // not all servers name the root as AWS does
		return nil, errors.New("it sent something other than a listing")
	case has("<IsTruncated>true<") && has("<NextContinuationToken>"+token+"<"):
		return nil, errors.New("its listing does not advance")
	}
	return io.NopCloser(bytes.NewReader(page)), nil
}
