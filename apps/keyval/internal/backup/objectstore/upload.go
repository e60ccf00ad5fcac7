package objectstore

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/forkbikash/keyval/apps/keyval/internal/backup/archive"
)

// S3's limits on an upload in parts.
const (
	minPartBytes = 5 << 20
	maxParts     = 10_000
)

var (
	errUnconfirmed = errors.New("it did not confirm the upload")
	errSource      = errors.New("cannot read the data to upload")
)

// An upload is what the server has of an object.
type upload struct {
	key   string
	id    string // empty unless a multipart upload is open
	parts []minio.CompletePart
}

// Put continues an earlier Put of the name that has failed. It buffers nothing if r is an [io.ReaderAt].
func (b *bucket) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	data, ok := r.(io.ReaderAt)
	if !ok {
		all, err := io.ReadAll(r)
		if err != nil {
			return err
		}
		data = bytes.NewReader(all)
	}
	u, resumed := b.takeUpload(name)
	if resumed && b.has(ctx, name, size) {
		return nil
	}
	err := b.do(ctx, actionPut, func(ctx context.Context) error { return b.send(ctx, u, io.NewSectionReader(data, 0, size)) })
	// The client repeats a request whose response was lost, and a locked bucket refuses the repetition.
	if err == nil || errors.As(err, new(*refusal)) && b.has(ctx, name, size) {
		return nil
	}
	if errors.Is(err, archive.ErrFull) {
		_ = b.abort(ctx, u) // the parts take space that segments need; if they stay, the next Put uses them
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.uploads[name] = u
	return err
}

// takeUpload removes and returns the failed upload of a name, or returns a new one.
func (b *bucket) takeUpload(name string) (u *upload, found bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if u, found = b.uploads[name]; !found {
		u = &upload{key: b.prefix + name}
	}
	delete(b.uploads, name)
	return u, found
}

// has reports whether an object is known to be stored. It lists, because the archiver may not read.
func (b *bucket) has(ctx context.Context, name string, size int64) (found bool) {
	err := b.list(ctx, name, func(o minio.ObjectInfo) { found = found || o.Key == b.prefix+name && o.Size == size })
	return err == nil && found
}

// send replaces the client's PutObject, which cannot resume, and holds an object for Google in memory.
func (b *bucket) send(ctx context.Context, u *upload, data *io.SectionReader) (err error) {
	if data.Size() <= minPartBytes {
		return b.sendWhole(ctx, u.key, data)
	}
	if u.id == "" {
		u.parts = nil
		u.id, err = b.client.NewMultipartUpload(ctx, b.bucket, u.key, minio.PutObjectOptions{ServerSideEncryption: b.sse})
		switch {
		case hasCode(err, minio.AccessDenied, minio.NotImplemented) && s3utils.IsGoogleEndpoint(*b.client.EndpointURL()):
			return b.sendWhole(ctx, u.key, data) // there, parts need permissions of their own
		case err != nil:
			return err
		case u.id == "":
			return errUnconfirmed
		}
	}
	switch err = b.sendParts(ctx, u, data); {
	case hasCode(err, minio.NoSuchUpload):
		u.id = ""
	case hasCode(err, minio.InvalidPart):
		u.parts = nil
	}
	return err
}

func (b *bucket) sendWhole(ctx context.Context, key string, data *io.SectionReader) error {
	sum, err := contentMD5(data)
	if err != nil {
		return err
	}
	o := minio.PutObjectOptions{DisableContentSha256: true, ServerSideEncryption: b.sse}
	stored, err := b.client.PutObject(ctx, b.bucket, key, data, data.Size(), sum, "", o)
	return confirmed(stored.ETag, err)
}

// sendParts sends the parts that the server lacks, and completes the upload.
func (b *bucket) sendParts(ctx context.Context, u *upload, data *io.SectionReader) error {
	partBytes := max(minPartBytes, data.Size()/maxParts+1)
	for offset := int64(len(u.parts)) * partBytes; offset < data.Size(); offset += partBytes {
		part := io.NewSectionReader(data, offset, min(partBytes, data.Size()-offset))
		sum, err := contentMD5(part)
		if err != nil {
			return err
		}
		o := minio.PutObjectPartOptions{Md5Base64: sum, DisableContentSha256: true}
		stored, err := b.client.PutObjectPart(ctx, b.bucket, u.key, u.id, len(u.parts)+1, part, part.Size(), o)
		if err := confirmed(stored.ETag, err); err != nil {
			return err
		}
		u.parts = append(u.parts, minio.CompletePart{PartNumber: stored.PartNumber, ETag: stored.ETag})
	}
	stored, err := b.client.CompleteMultipartUpload(ctx, b.bucket, u.key, u.id, u.parts, minio.PutObjectOptions{})
	return confirmed(stored.ETag, err)
}

// contentMD5 returns the value of that header. Every server checks it, but not all understand chunked signatures.
func contentMD5(data *io.SectionReader) (string, error) {
	sum := md5.New()
	if _, err := io.CopyN(sum, io.NewSectionReader(data.Outer()), data.Size()); err != nil {
		return "", fmt.Errorf("%w: %w", errSource, err)
	}
	return base64.StdEncoding.EncodeToString(sum.Sum(nil)), nil
}

// confirmed requires an ETag, because a console's port answers every request with its page.
func confirmed(etag string, err error) error {
	if err == nil && etag == "" {
		return errUnconfirmed
	}
	return err
}

// Abort discards what a failed Put has kept.
func (b *bucket) Abort(ctx context.Context, name string) error {
	u, _ := b.takeUpload(name)
	return b.abort(ctx, u)
}

func (b *bucket) abort(ctx context.Context, u *upload) error {
	if u.id == "" {
		return nil
	}
	return b.do(ctx, actionAbort, func(ctx context.Context) error {
		if err := b.client.AbortMultipartUpload(ctx, b.bucket, u.key, u.id); err != nil && !hasCode(err, minio.NoSuchUpload) {
			return err
		}
		u.id = ""
		return nil
	})
}
