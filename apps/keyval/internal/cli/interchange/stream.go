package interchange

// This file has the steps from a file's bytes to its text.

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/charset"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
	"github.com/forkbikash/keyval/core/jsoncheck"
)

// Text returns r as UTF-8, for a command with the flag -encoding. Invalid text is reported as an [Error].
func Text(r io.Reader, e charset.Encoding) io.Reader { return textReader{charset.NewReader(r, e)} }

type textReader struct{ io.Reader }

func (t textReader) Read(p []byte) (int, error) {
	n, err := t.Reader.Read(p)
	if wrong, ok := errors.AsType[*charset.Error](err); ok {
		err = refusef(wrong.Line, "%s: specify its encoding with -encoding, such as cp1252 or utf-16le", wrong.Reason)
	}
	return n, err
}

// checkNotJoined refuses the byte order mark of a second file. The text begins on the given line.
func checkNotJoined(text string, line int) error {
	if at := strings.Index(text, "\ufeff"); at >= 0 {
		return refusef(line+jsoncheck.Line([]byte(text), at)-1, "unexpected byte-order mark: if these are concatenated files, import them one by one")
	}
	return nil
}

// Incomplete is the line that ends the output of a failed export, so that an import behind it fails
// too. It begins with the ASCII character CAN (cancel), which no [Writer] writes.
const Incomplete = "\x18 this export failed, and is incomplete\n"

// completeReader fails when it reaches [Incomplete].
type completeReader struct {
	io.Reader
	inLine bool // the last byte so far ends no line
}

func (c *completeReader) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	if n > 0 {
		c.inLine = p[n-1] != '\n'
	}
	if bytes.IndexByte(p[:n], Incomplete[0]) >= 0 {
		return 0, refusef(0, "the export that wrote it failed, so it is incomplete")
	}
	return n, err
}

// maxWindow limits the memory that a zstd file can make the decoder use.
const maxWindow = 128 << 20

// redisSnapshot matches the version of an RDB file and the binary byte after it, but no name such as REDIS0_HOST.
var redisSnapshot = lazyregexp.New(`^REDIS\d{4}[^ -~\s]`)

// decompress returns the decompressed contents of r and the name of the compression, if any. It
// rejects known binary formats by name.
func decompress(r *bufio.Reader) (text io.Reader, compression string, err error) {
	head, err := r.Peek(16)
	if ignoreEOF(err) != nil {
		return nil, "", err
	}
	switch {
	case bytes.HasPrefix(head, []byte("\x1f\x8b")):
		z, err := gzip.NewReader(r)
		if err != nil {
			return nil, "", refusef(0, "the file is damaged: %v", err)
		}
		return decompressReader{z}, "gzip", nil
	case bytes.HasPrefix(head, []byte("\x28\xb5\x2f\xfd")):
		z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(maxWindow))
		if err != nil {
			return nil, "", refusef(0, "the file is damaged: %v", err)
		}
		return decompressReader{z}, "zstd", nil
	case redisSnapshot().Match(head):
		return nil, "", refusef(0, "it is a Redis snapshot: import the output of redis-cli --csv HGETALL instead")
	}
	for _, other := range []struct{ magic, what string }{
		{"PK\x03\x04", "a ZIP archive or a spreadsheet: unpack it, or save the sheet as CSV"},
		{"\xd0\xcf\x11\xe0", "a spreadsheet: save it as CSV"},
		{"BZh91AY&SY", "compressed with bzip2: decompress it"},
		{"\xfd7zXZ", "compressed with xz: decompress it"},
		{"SQLite format 3\x00", "an SQLite database: export a table as CSV"},
	} {
		if bytes.HasPrefix(head, []byte(other.magic)) {
			return nil, "", refusef(0, "it is %s", other.what)
		}
	}
	return r, "", nil
}

// decompressReader turns a decompressor's errors into an [Error].
type decompressReader struct{ io.Reader }

func (d decompressReader) Read(p []byte) (int, error) {
	n, err := d.Reader.Read(p)
	if ignoreEOF(err) != nil {
		err = refusef(0, "the file is damaged or truncated: %v", err)
	}
	return n, err
}
