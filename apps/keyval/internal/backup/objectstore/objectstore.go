// Package objectstore keeps the objects of an archive in a directory or in an S3 bucket.
package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/forkbikash/keyval/apps/keyval/internal/backup/archive"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
)

// A Location is a directory, or a path in a bucket.
type Location struct {
	dir string
	s3  *s3Location
}

// urlPattern also matches a mistyped URL, an address for scp, and a tilde that no shell has expanded. None
// of them must become a local directory.
var urlPattern = lazyregexp.New(`^(?i:[^/\\]{2,}:|s3//|[\s~])`)

// Parse reads a directory's name or an s3:// URL. Errors do not repeat the text, which may hold a secret.
func Parse(text string) (l Location, err error) {
	const expected = "expected a directory, or s3://BUCKET/PATH with ?endpoint=https://HOST for a server other than AWS"
	switch {
	case strings.HasPrefix(text, "s3://"):
		l.s3, err = parseS3(text)
	case text == "": // as from a variable that is not set
		err = errors.New("it is empty: " + expected)
	case text == "-" || urlPattern().MatchString(text):
		err = errors.New(expected)
	default:
		l.dir, err = filepath.Abs(text)
	}
	return l, err
}

// String returns the absolute directory, or the URL without its query.
func (l Location) String() string {
	if l.s3 == nil {
		return l.dir
	}
	return strings.TrimSuffix("s3://"+l.s3.bucket+"/"+l.s3.prefix, "/")
}

// SSE returns the URL's parameter sse, or "" if it has none.
// For a directory, it is "none".
func (l Location) SSE() string {
	if l.s3 == nil {
		return "none"
	}
	return l.s3.sseText
}

// Create creates a directory if it is missing. A bucket must exist.
func (l Location) Create() (err error) {
	if l.s3 == nil {
		_, err = files.MkdirAll(l.dir)
	}
	return err
}

// Open returns the store, without accessing it. The credentials for S3 come from getenv.
func (l Location) Open(getenv func(string) string) (archive.Store, error) {
	if l.s3 == nil {
		return watched{directory(l.dir)}, nil
	}
	network, err := minio.DefaultTransport(true)
	if err != nil {
		return nil, err
	}
	network.ResponseHeaderTimeout = 0 // it would count the time that an upload spends in buffers
	b, err := l.s3.open(getenv, network)
	if err != nil {
		return nil, err
	}
	return b, nil
}

// stallTimeout is how long a call may make no progress.
const stallTimeout = 30 * time.Second

var errStalled = fmt.Errorf("the store has not responded for %v: check it, and the connection to it", stallTimeout)

// watched fails the calls of a directory that hangs. For a bucket, its transport does that.
type watched struct{ store archive.Store }

// watch runs a call until it returns or stalls. It then abandons the call's goroutine, because a hung file
// system ignores the context.
func watch(ctx context.Context, call func(ctx context.Context, stall *time.Timer) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stall, done := time.NewTimer(stallTimeout), make(chan error, 1)
	go func() { done <- call(ctx, stall) }()
	select {
	case err := <-done:
		return err
	case <-stall.C:
		return errStalled
	case <-ctx.Done():
		return ctx.Err()
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

func (w watched) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	return watch(ctx, func(ctx context.Context, stall *time.Timer) error {
		return w.store.Put(ctx, name, readerFunc(func(b []byte) (int, error) {
			if stall.Reset(stallTimeout); ctx.Err() != nil {
				return 0, ctx.Err()
			}
			return r.Read(b)
		}), size)
	})
}

// Get leaves all errors to the first read.
func (w watched) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	from, to := io.Pipe()
	download := func(ctx context.Context, stall *time.Timer) error {
		r, err := w.store.Get(ctx, name)
		if err != nil {
			return err
		}
		defer r.Close() //nolint:errcheck // read-only
		_, err = io.Copy(to, readerFunc(func(b []byte) (int, error) {
			stall.Reset(stallTimeout)
			defer stall.Stop() // a slow reader is not a stalled store
			return r.Read(b)
		}))
		return err
	}
	go func() { _ = to.CloseWithError(watch(ctx, download)) }() // always returns nil
	return from, nil
}

func (w watched) List(ctx context.Context, prefix string, visit func(string)) error {
	var visiting sync.Mutex // an abandoned call must not visit after List has returned
	err := watch(ctx, func(ctx context.Context, stall *time.Timer) error {
		return w.store.List(ctx, prefix, func(name string) {
			visiting.Lock()
			defer visiting.Unlock()
			stall.Reset(stallTimeout)
			visit(name)
		})
	})
	visiting.Lock()
	defer visiting.Unlock()
	visit = func(string) {}
	return err
}

func (w watched) Delete(ctx context.Context, name string) error {
	return watch(ctx, func(ctx context.Context, _ *time.Timer) error { return w.store.Delete(ctx, name) })
}
