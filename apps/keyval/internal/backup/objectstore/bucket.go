package objectstore

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/minio/minio-go/v7"
)

// A bucket stores objects below a prefix.
type bucket struct {
	*s3Location
	client *minio.Core

	mu      sync.Mutex
	uploads map[string]*upload // that have failed, by name
}

// An action is a kind of request, named like the permission that it needs.
type action string

const (
	actionList   action = "s3:ListBucket"
	actionGet    action = "s3:GetObject"
	actionPut    action = "s3:PutObject"
	actionDelete action = "s3:DeleteObject"
	actionAbort  action = "s3:AbortMultipartUpload"
)

// do makes a call, and explains its error.
func (b *bucket) do(ctx context.Context, a action, requests func(context.Context) error) error {
	c := newCall(ctx, a)
	defer c.cancel(nil)
	return b.explain(c, requests(c.ctx))
}

func (b *bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	return b.GetFrom(ctx, name, 0)
}

// GetFrom is like Get, but skips the first bytes.
func (b *bucket) GetFrom(ctx context.Context, name string, offset int64) (io.ReadCloser, error) {
	var o minio.GetObjectOptions
	if offset > 0 {
		o.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	c := newCall(ctx, actionGet)
	body, _, header, err := b.client.GetObject(c.ctx, b.bucket, b.prefix+name, o)
	if err != nil {
		defer c.cancel(nil)
		return nil, b.explain(c, err)
	}
	d := &download{bucket: b, call: c, body: body}
	if header.Get("Content-Range") == "" { // a proxy may ignore the range
		if _, err := io.CopyN(io.Discard, body, offset); err != nil {
			defer d.Close() //nolint:errcheck // read-only
			return nil, b.explain(c, err)
		}
	}
	return d, nil
}

// A download is the body of an object. Its call lasts until it is closed.
type download struct {
	bucket *bucket
	call   *call
	body   io.ReadCloser
}

func (d *download) Read(b []byte) (int, error) {
	n, err := d.body.Read(b)
	if err != io.EOF { //nolint:errorlint // a wrapped EOF is a failure
		err = d.bucket.explain(d.call, err)
	}
	return n, err
}

func (d *download) Close() error {
	defer d.call.cancel(nil)
	return d.body.Close()
}

func (b *bucket) List(ctx context.Context, prefix string, visit func(string)) error {
	return b.list(ctx, prefix, func(o minio.ObjectInfo) { visit(strings.TrimPrefix(o.Key, b.prefix)) })
}

func (b *bucket) list(ctx context.Context, prefix string, visit func(minio.ObjectInfo)) error {
	return b.listWith(ctx, minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true}, visit)
}

func (b *bucket) listWith(ctx context.Context, options minio.ListObjectsOptions, visit func(minio.ObjectInfo)) error {
	return b.do(ctx, actionList, func(ctx context.Context) error {
		for o := range b.client.ListObjectsIter(ctx, b.bucket, options) {
			if o.Err != nil {
				return o.Err
			}
			visit(o)
		}
		return ctx.Err() // a canceled listing just ends
	})
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	return b.do(ctx, actionDelete, func(ctx context.Context) error {
		err := b.client.RemoveObject(ctx, b.bucket, b.prefix+name, minio.RemoveObjectOptions{})
		if hasCode(err, minio.NoSuchKey) { // Google's answer if an earlier attempt has succeeded
			return nil
		}
		return err
	})
}
