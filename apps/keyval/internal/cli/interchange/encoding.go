package interchange

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"io"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/text/encoding/charmap"
)

// An Encoding is a file's character encoding.
type Encoding string

// The supported encodings. By default a file is UTF-8, or UTF-16 if its first bytes indicate that.
// Latin-1 and Windows-1252 cannot be detected.
const (
	EncodingAuto    Encoding = "auto"
	EncodingUTF8    Encoding = "utf-8"
	EncodingUTF16LE Encoding = "utf-16le"
	EncodingUTF16BE Encoding = "utf-16be"
	EncodingLatin1  Encoding = "latin1"
	EncodingCP1252  Encoding = "cp1252"
)

// Encodings returns all supported encodings.
func Encodings() []Encoding {
	return []Encoding{EncodingAuto, EncodingUTF8, EncodingUTF16LE, EncodingUTF16BE, EncodingLatin1, EncodingCP1252}
}

// Text converts r to valid UTF-8 without a byte-order mark. A byte-order mark takes precedence over
// e. An invalid character is reported as an [Error].
func Text(r io.Reader, e Encoding) (io.Reader, error) {
	in := bufio.NewReader(r)
	head, err := in.Peek(4)
	if ignoreEOF(err) != nil {
		return nil, err
	}
	mark := 0
	switch {
	case bytes.HasPrefix(head, []byte("\xff\xfe\x00\x00")), bytes.Equal(head, []byte("\x00\x00\xfe\xff")):
		return nil, refusef(0, "the file is UTF-32: save it as UTF-8")
	case bytes.HasPrefix(head, []byte("\xef\xbb\xbf")):
		e, mark = EncodingUTF8, 3
	case bytes.HasPrefix(head, []byte("\xff\xfe")):
		e, mark = EncodingUTF16LE, 2
	case bytes.HasPrefix(head, []byte("\xfe\xff")):
		e, mark = EncodingUTF16BE, 2
	case e != EncodingAuto && e != "" || len(head) < 4:
	case head[0] != 0 && head[1] == 0 && head[2] != 0 && head[3] == 0: // all formats begin in ASCII
		e = EncodingUTF16LE
	case head[0] == 0 && head[1] != 0 && head[2] == 0 && head[3] != 0:
		e = EncodingUTF16BE
	}
	if _, err := in.Discard(mark); err != nil {
		return nil, err // unreachable: the mark is buffered
	}
	switch e {
	case EncodingUTF16LE:
		return &decodedText{next: utf16Decoder{in, 0, 1}.next}, nil
	case EncodingUTF16BE:
		return &decodedText{next: utf16Decoder{in, 1, 0}.next}, nil
	case EncodingLatin1:
		return &decodedText{next: charmapDecoder{in, charmap.ISO8859_1}.next}, nil
	case EncodingCP1252:
		return &decodedText{next: charmapDecoder{in, charmap.Windows1252}.next}, nil
	}
	return &checkedText{from: in}, nil
}

// checkedText passes UTF-8 through and validates it.
type checkedText struct {
	from  *bufio.Reader
	valid int // bytes in its buffer that were checked
	lines lines

	binary bool // it has a NUL, which valid text can have too
}

func (t *checkedText) Read(p []byte) (int, error) {
	if t.valid == 0 {
		if err := t.check(); err != nil {
			return 0, err
		}
	}
	n, err := t.from.Read(p[:min(len(p), t.valid)])
	t.valid -= n
	return n, err
}

func (t *checkedText) check() error {
	if _, err := t.from.Peek(utf8.UTFMax); ignoreEOF(err) != nil {
		return err
	}
	b, err := t.from.Peek(t.from.Buffered())
	if err != nil {
		return err // unreachable: that much is buffered
	}
	if len(b) == 0 {
		return io.EOF
	}
	if utf8.Valid(b) {
		t.valid = len(b)
	}
	for t.valid < len(b) {
		r, size := utf8.DecodeRune(b[t.valid:])
		if r == utf8.RuneError && size == 1 {
			break
		}
		t.valid += size
	}
	t.binary = t.binary || bytes.IndexByte(b, 0) >= 0
	if t.valid == 0 && t.binary {
		return refusef(0, "the file is binary, and not in a supported format")
	}
	if t.valid == 0 {
		return refusef(t.lines.now(), "the text is not valid UTF-8: specify its encoding with -encoding, such as cp1252 or latin1")
	}
	t.lines.pass(b[:t.valid])
	return nil
}

// decodedText encodes the runes from next as UTF-8.
type decodedText struct {
	next  func() (r rune, wrong string, err error)
	lines lines
	buf   []byte
	text  []byte // the unread part of buf
	err   error  // returned after text
}

func (t *decodedText) Read(p []byte) (int, error) {
	if len(t.text) == 0 && t.err == nil {
		t.fill()
	}
	n := copy(p, t.text)
	t.text = t.text[n:]
	if n == 0 {
		return 0, t.err
	}
	return n, nil
}

func (t *decodedText) fill() {
	t.buf = t.buf[:0]
	wrong := ""
	for t.err == nil && wrong == "" && len(t.buf) < 4096 {
		var r rune
		if r, wrong, t.err = t.next(); t.err == nil && wrong == "" {
			t.buf = utf8.AppendRune(t.buf, r)
		}
	}
	t.lines.pass(t.buf)
	if wrong != "" {
		t.err = refusef(t.lines.now(), "%s", wrong)
	}
	t.text = t.buf
}

// utf16Decoder decodes UTF-16. low and high are the byte offsets within a code unit.
type utf16Decoder struct {
	from      *bufio.Reader
	low, high int
}

func (d utf16Decoder) unit() (rune, string, error) {
	b, err := d.from.Peek(2)
	if len(b) == 1 && ignoreEOF(err) == nil {
		return 0, "the text ends in the middle of a UTF-16 character", nil
	}
	if err != nil {
		return 0, "", err
	}
	r := rune(b[d.low]) | rune(b[d.high])<<8
	_, err = d.from.Discard(2)
	return r, "", err
}

func (d utf16Decoder) next() (rune, string, error) {
	r, wrong, err := d.unit()
	if err != nil || wrong != "" || !utf16.IsSurrogate(r) {
		return r, wrong, err
	}
	second, wrong, err := d.unit()
	if ignoreEOF(err) != nil {
		return 0, wrong, err
	}
	if r = utf16.DecodeRune(r, second); r == utf8.RuneError {
		return 0, "the text is not valid UTF-16: it has half of a surrogate pair", nil
	}
	return r, "", nil
}

// charmapDecoder decodes a single-byte encoding.
type charmapDecoder struct {
	from *bufio.Reader
	page *charmap.Charmap
}

func (d charmapDecoder) next() (rune, string, error) {
	b, err := d.from.ReadByte()
	if err != nil {
		return 0, "", err
	}
	r := d.page.DecodeByte(b)
	if r == utf8.RuneError || 0x80 <= r && r < 0xa0 { // C1 control characters, which real text does not have
		return 0, "the byte " + string("0123456789abcdef"[b>>4]) + string("0123456789abcdef"[b&15]) +
			" (hexadecimal) is not a character in " + d.page.String() + ": the text is in another encoding", nil
	}
	return r, "", nil
}

// maxWindow limits the memory that a zstd file can make the decoder use.
const maxWindow = 128 << 20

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
	}
	for _, other := range []struct{ magic, what string }{
		{"PK\x03\x04", "a ZIP archive or a spreadsheet: unpack it, or save the sheet as CSV"},
		{"\xd0\xcf\x11\xe0", "a spreadsheet: save it as CSV"},
		{"BZh", "compressed with bzip2: decompress it"},
		{"\xfd7zXZ", "compressed with xz: decompress it"},
		{"REDIS0", "a Redis snapshot: import the output of redis-cli --csv HGETALL instead"},
		{"SQLite format 3", "an SQLite database: export a table as CSV"},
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

// AutoText is [Text] with [EncodingAuto].
func AutoText(r io.Reader) (io.Reader, error) { return Text(r, EncodingAuto) }
