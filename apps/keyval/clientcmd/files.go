package clientcmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/datadir"
)

// interruptible reads from r until ctx ends. A read from a terminal would go on.
func interruptible(ctx context.Context, r io.Reader) io.Reader {
	return &interruptibleReader{ctx: ctx, from: r}
}

type interruptibleReader struct {
	ctx  context.Context
	from io.Reader
	pipe *io.PipeReader // from the first read on
}

func (r *interruptibleReader) Read(b []byte) (int, error) {
	if r.pipe == nil {
		reader, writer := io.Pipe()
		r.pipe = reader
		context.AfterFunc(r.ctx, func() { _ = writer.CloseWithError(r.ctx.Err()) }) // it always returns nil
		go func() {
			_, err := io.Copy(writer, r.from)
			_ = writer.CloseWithError(err)
		}()
	}
	return r.pipe.Read(b)
}

// stdinName stands for standard input where a file or a value can be named.
const stdinName = "-"

// open opens a file, or standard input.
func (s *session) open(name string) (io.ReadCloser, error) {
	if name == stdinName {
		return io.NopCloser(s.stdin), nil
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, cmdline.Usagef("%w", err)
	}
	return f, nil
}

// fileSize is how many bytes a file has; 0 where nobody knows.
func fileSize(r io.Reader) uint64 {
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

// maxInput is more than the body of any request may have, in bytes, whatever the cluster's
// settings are.
const maxInput = 64 << 20

// readAll reads all of a file, or of standard input.
func (s *session) readAll(name string) (b []byte, err error) {
	f, err := s.open(name)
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

// writeFile has write fill what a file's name stands for. A regular file appears at once,
// in the place of the one before; a link stays, and so does a pipe or a device, which is
// written to.
func (s *session) writeFile(ctx context.Context, file string, write func(io.Writer) error) error {
	info, err := os.Stat(file)
	switch {
	case err == nil && s.isStdout(info):
		return write(s.stdout)
	case err == nil && info.IsDir():
		return cmdline.Usagef("-file %s: it is a directory", file)
	case err == nil && !info.Mode().IsRegular():
		return writeInto(ctx, file, write)
	case err != nil && !errors.Is(err, os.ErrNotExist):
		return cmdline.Usagef("-file %s: %w", file, withoutPath(err))
	}
	target, err := linkTarget(file)
	if err != nil {
		return cmdline.Usagef("-file %s: %w", file, withoutPath(err))
	}
	mode := os.FileMode(0o600)
	if info != nil {
		mode = info.Mode().Perm()
	}
	return replaceFile(file, target, mode, write)
}

// writeBinary writes to standard output what a terminal would damage, and refuses a terminal.
func (s *session) writeBinary(write func(io.Writer) error) error {
	if cmdline.IsTerminal(s.childStdout) {
		return cmdline.Usagef("standard output is a terminal, which would damage binary data: name a file, or redirect it to a file or a pipe")
	}
	return write(s.stdout)
}

// isStdout says whether a file is the one that standard output goes to, as /dev/stdout is:
// a shell may have opened it to append.
func (s *session) isStdout(info os.FileInfo) bool {
	f, ok := s.childStdout.(*os.File)
	if !ok {
		return false
	}
	own, err := f.Stat()
	return err == nil && os.SameFile(own, info)
}

// writeInto writes to what is there. A named pipe opens once somebody reads it.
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
			return cmdline.Usagef("-file %s: %w", file, withoutPath(f.err))
		}
		stop := context.AfterFunc(ctx, func() { _ = f.SetWriteDeadline(time.Now()) }) // its reader may stand still
		defer stop()
		to := bufio.NewWriter(f)
		return errors.Join(write(to), to.Flush(), f.Close())
	}
}

// replaceFile writes a file that appears at once. Errors name it as the user did.
func replaceFile(file, target string, mode os.FileMode, write func(io.Writer) error) (err error) {
	dir, name := filepath.Split(target)
	f, err := os.CreateTemp(cmp.Or(dir, "."), name+".*.tmp")
	if err != nil {
		return cmdline.Usagef("-file %s: %w", file, withoutPath(err))
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(f.Name()))
		}
	}()
	to := bufio.NewWriter(&datadir.Steady{File: f})
	err = errors.Join(write(to), to.Flush(), f.Chmod(mode), f.Sync(), f.Close())
	if err != nil {
		return err
	}
	return os.Rename(f.Name(), target)
}

// maxLinks is how many links may lead to a file, as on Linux.
const maxLinks = 40

// linkTarget is the file that a name leads to, which need not exist.
func linkTarget(file string) (string, error) {
	for range maxLinks {
		to, err := os.Readlink(file)
		if err != nil {
			return file, nil // it is no link, or not there
		}
		if !filepath.IsAbs(to) {
			dir, _ := filepath.Split(file) // uncleaned: what .. is above depends on links
			to = dir + to
		}
		file = to
	}
	return "", errors.New("too many levels of symbolic links")
}

// withoutPath is an error about a file whose name is not the user's.
func withoutPath(err error) error {
	var about *os.PathError
	if errors.As(err, &about) {
		return about.Err
	}
	return err
}
