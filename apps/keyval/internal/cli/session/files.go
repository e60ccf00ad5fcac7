package session

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
)

// interruptible returns a reader of r whose reads fail once ctx is done. A read from a terminal
// would otherwise keep blocking.
func interruptible(ctx context.Context, r io.Reader) io.Reader {
	return &interruptibleReader{ctx: ctx, from: r}
}

type interruptibleReader struct {
	ctx  context.Context
	from io.Reader
	pipe *io.PipeReader // created by the first read
}

func (r *interruptibleReader) Read(b []byte) (int, error) {
	if r.pipe == nil {
		reader, writer := io.Pipe()
		r.pipe = reader
		context.AfterFunc(r.ctx, func() { _ = writer.CloseWithError(r.ctx.Err()) }) // always returns nil
		go func() {
			_, err := io.Copy(writer, r.from)
			_ = writer.CloseWithError(err)
		}()
	}
	return r.pipe.Read(b)
}

// StdinName is the argument that means standard input, in place of a file or a value.
const StdinName = "-"

// Open opens a file, or standard input.
func (s *Session) Open(name string) (io.ReadCloser, error) {
	if name == StdinName {
		return io.NopCloser(s.Stdin), nil
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, cmdline.Usagef("%w", ExplainBucket(name, err))
	}
	return f, nil
}

// FileSize returns the size of r in bytes, or 0 if it is unknown.
func FileSize(r io.Reader) uint64 {
	f, ok := r.(*os.File)
	if !ok {
		return 0
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return 0
	}
	return uint64(info.Size())
}

// maxInput, in bytes, exceeds the largest request body that any cluster setting allows.
const maxInput = 64 << 20

// ReadAll reads all of a file, or of standard input.
func (s *Session) ReadAll(name string) (b []byte, err error) {
	f, err := s.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	b, err = io.ReadAll(io.LimitReader(f, maxInput+1))
	if err == nil && len(b) > maxInput {
		err = fmt.Errorf("%s is larger than %d MiB, more than any cluster accepts in one request", name, maxInput>>20)
	}
	return b, err
}

// WriteFile calls write to produce the contents of file. A regular file is replaced atomically, with a note.
// Symbolic links are followed and kept, and a pipe or a device is written to directly.
func (s *Session) WriteFile(ctx context.Context, file string, write func(io.Writer) error) error {
	return s.WriteFileWith(ctx, file, FileOptions{}, write)
}

// FileOptions say what happens to a regular file that exists. By default it is replaced, and keeps its permissions.
type FileOptions struct {
	// Private makes the new file readable only by its owner.
	Private bool
	// Place is called with the existing file's path once the new contents are complete. It returns that
	// path to take the file's place, or another one in the same directory.
	Place func(existing string) string
}

// WriteFileWith is [Session.WriteFile] with options.
func (s *Session) WriteFileWith(ctx context.Context, file string, o FileOptions, write func(io.Writer) error) error {
	info, err := os.Stat(file)
	switch {
	case err == nil && s.isStdout(info):
		return write(s.Stdout)
	case err == nil && info.IsDir():
		return CannotWrite(file, errors.New("it is a directory"))
	case err == nil && !info.Mode().IsRegular():
		return writeInto(ctx, file, write)
	case err != nil && !errors.Is(err, os.ErrNotExist):
		return CannotWrite(file, err)
	}
	target, err := linkTarget(file)
	if err != nil {
		return CannotWrite(file, err)
	}
	mode := os.FileMode(0o600)
	if info != nil && !o.Private {
		mode = info.Mode().Perm()
	}
	temp, err := writeTemp(file, target, mode, write)
	if err != nil {
		return err
	}
	place := target
	if info != nil && o.Place != nil {
		place = o.Place(target)
	}
	info, _ = os.Stat(place) // Place may have moved the file
	if err := os.Rename(temp, place); err != nil {
		return errors.Join(err, os.Remove(temp))
	}
	err = files.SyncParent(place)
	if err == nil && info != nil && info.Size() > 0 && place == target { // mktemp creates an empty file
		s.Note("overwrote %s, which was last modified at %s", file, ZonedTime(info.ModTime()))
	}
	return err
}

// CannotWrite returns the usage error for an output file, which may come from a flag or an argument.
func CannotWrite(file string, err error) error {
	return cmdline.Usagef("cannot write %s: %w", file, ExplainBucket(file, WithoutPath(err)))
}

// ExplainBucket replaces the error for a file whose name is the URL of a bucket.
func ExplainBucket(file string, err error) error {
	if strings.HasPrefix(file, "s3://") {
		return errors.New("expected a file, not a bucket: for an archive, use -archive URL or keyval archive; for a file, give - and pipe it through an S3 client")
	}
	return err
}

// WriteBinary writes binary data to standard output. It refuses a terminal, which would damage the
// data.
func (s *Session) WriteBinary(write func(io.Writer) error) error {
	if cmdline.IsTerminal(s.ChildStdout) {
		return cmdline.Usagef("standard output is a terminal, which would damage binary data: name a file, or redirect it to a file or a pipe")
	}
	return write(s.Stdout)
}

// NamesStdout reports whether file means standard output, where no message may follow its contents.
func (s *Session) NamesStdout(file string) bool {
	info, err := os.Stat(file)
	return file == StdinName || err == nil && s.isStdout(info)
}

// isStdout reports whether info is the file behind standard output, as /dev/stdout is. Such a file
// must not be replaced, since the shell may have opened it for appending.
func (s *Session) isStdout(info os.FileInfo) bool {
	f, ok := s.ChildStdout.(*os.File)
	if !ok {
		return false
	}
	own, err := f.Stat()
	return err == nil && os.SameFile(own, info)
}

// writeInto writes to an existing pipe or device. Opening a named pipe blocks until it has a
// reader.
func writeInto(ctx context.Context, file string, write func(io.Writer) error) error {
	type opened struct {
		*os.File
		err error
	}
	result := make(chan opened, 1)
	go func() {
		f, err := os.OpenFile(file, os.O_WRONLY, 0)
		result <- opened{f, err}
	}()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case f := <-result:
		if f.err != nil {
			return CannotWrite(file, f.err)
		}
		stop := context.AfterFunc(ctx, func() { _ = f.SetWriteDeadline(time.Now()) }) // the reader may have stalled
		defer stop()
		to := bufio.NewWriter(f)
		return errors.Join(write(to), to.Flush(), f.Close())
	}
}

// writeTemp writes a temporary file beside target, and returns its name. Errors mention file, the name that
// the user gave.
func writeTemp(file, target string, mode os.FileMode, write func(io.Writer) error) (string, error) {
	dir, name := filepath.Split(target)
	f, err := os.CreateTemp(cmp.Or(dir, "."), name+".*.tmp")
	if err != nil {
		return "", CannotWrite(file, err)
	}
	to := bufio.NewWriterSize(&files.SyncingWriter{File: f}, outputBuffer)
	if err := errors.Join(write(to), to.Flush(), f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return "", errors.Join(err, os.Remove(f.Name()))
	}
	return f.Name(), nil
}

// outputBuffer is how many bytes of output are written at once. A pipe takes that many on Linux.
const outputBuffer = 64 << 10

// maxLinks limits a chain of symbolic links, as on Linux.
const maxLinks = 40

// linkTarget follows symbolic links from file. The result need not exist.
func linkTarget(file string) (string, error) {
	for range maxLinks {
		to, err := os.Readlink(file)
		if err != nil {
			return file, nil // not a link, or does not exist
		}
		if !filepath.IsAbs(to) {
			dir, _ := filepath.Split(file) // not cleaned: the meaning of .. depends on links
			to = dir + to
		}
		file = to
	}
	return "", errors.New("too many levels of symbolic links")
}

// FullName returns the absolute name of a file, or else file. A name with .. is left alone, because
// its meaning depends on links, also in the name of the working directory.
func FullName(file string) string {
	if abs, err := filepath.Abs(file); err == nil && !strings.Contains(filepath.ToSlash(file), "../") {
		return abs
	}
	return file
}

// WithoutPath strips the path from an os.PathError, since it may not be the name that the user
// gave.
func WithoutPath(err error) error {
	if about, ok := errors.AsType[*os.PathError](err); ok {
		return about.Err
	}
	return err
}

// InCheckout reports whether dir, an absolute path, is in a version control system's working tree.
func InCheckout(dir string) bool {
	for _, name := range []string{".git", ".hg", ".jj", ".svn"} {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			return true
		}
	}
	parent := filepath.Dir(dir)
	return parent != dir && InCheckout(parent)
}

// FileTime is the layout of a time in a file's name.
const FileTime = "20060102-150405"
