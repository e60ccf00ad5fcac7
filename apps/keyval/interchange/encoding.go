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

// An Encoding is how a file has its characters.
type Encoding string

// The encodings. Without one a file is in UTF-8, or in the UTF-16 that its first bytes
// tell. Latin-1 and Windows' code page cannot be told from each other, nor from others.
const (
	EncodingAuto    Encoding = "auto"
	EncodingUTF8    Encoding = "utf-8"
	EncodingUTF16LE Encoding = "utf-16le"
	EncodingUTF16BE Encoding = "utf-16be"
	EncodingLatin1  Encoding = "latin1"
	EncodingCP1252  Encoding = "cp1252"
)

// Encodings are all there are.
func Encodings() []Encoding {
	return []Encoding{EncodingAuto, EncodingUTF8, EncodingUTF16LE, EncodingUTF16BE, EncodingLatin1, EncodingCP1252}
}

// Text is r as valid UTF-8 without a byte-order mark. A byte-order mark counts more than
// e. Whatever is no character is an [Error].
func Text(r io.Reader, e Encoding) (io.Reader, error) {
	in := bufio.NewReader(r)
	head, err := in.Peek(4)
	if atEnd(err) != nil {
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
		return nil, err // cannot be: the mark was read
	}
	switch e {
	case EncodingUTF16LE:
		return &decodedText{next: wide{in, 0, 1}.next}, nil
	case EncodingUTF16BE:
		return &decodedText{next: wide{in, 1, 0}.next}, nil
	case EncodingLatin1:
		return &decodedText{next: narrow{in, charmap.ISO8859_1}.next}, nil
	case EncodingCP1252:
		return &decodedText{next: narrow{in, charmap.Windows1252}.next}, nil
	}
	return &checkedText{from: in}, nil
}

// checkedText passes UTF-8 on.
type checkedText struct {
	from  *bufio.Reader
	valid int // bytes in its buffer that were checked
	lines lines

	binary bool // it has a NUL, which text may have, too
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
	if _, err := t.from.Peek(utf8.UTFMax); atEnd(err) != nil {
		return err
	}
	b, err := t.from.Peek(t.from.Buffered())
	if err != nil {
		return err // cannot be: so much is buffered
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

// decodedText makes UTF-8 of characters.
type decodedText struct {
	next  func() (r rune, wrong string, err error)
	lines lines
	buf   []byte
	text  []byte // of buf, that was not read yet
	err   error  // after it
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

// wide is UTF-16 whose lower byte stands at low of each two.
type wide struct {
	from      *bufio.Reader
	low, high int
}

func (w wide) unit() (rune, string, error) {
	b, err := w.from.Peek(2)
	if len(b) == 1 && atEnd(err) == nil {
		return 0, "the text ends in the middle of a UTF-16 character", nil
	}
	if err != nil {
		return 0, "", err
	}
	r := rune(b[w.low]) | rune(b[w.high])<<8
	_, err = w.from.Discard(2)
	return r, "", err
}

func (w wide) next() (rune, string, error) {
	r, wrong, err := w.unit()
	if err != nil || wrong != "" || !utf16.IsSurrogate(r) {
		return r, wrong, err
	}
	second, wrong, err := w.unit()
	if atEnd(err) != nil {
		return 0, wrong, err
	}
	if r = utf16.DecodeRune(r, second); r == utf8.RuneError {
		return 0, "the text is not valid UTF-16: it has half of a surrogate pair", nil
	}
	return r, "", nil
}

// narrow is text with a byte for each character.
type narrow struct {
	from *bufio.Reader
	page *charmap.Charmap
}

func (n narrow) next() (rune, string, error) {
	b, err := n.from.ReadByte()
	if err != nil {
		return 0, "", err
	}
	r := n.page.DecodeByte(b)
	if r == utf8.RuneError || 0x80 <= r && r < 0xa0 { // control characters, which nobody types
		return 0, "the byte " + string("0123456789abcdef"[b>>4]) + string("0123456789abcdef"[b&15]) +
			" (hexadecimal) is not a character in " + n.page.String() + ": the text is in another encoding", nil
	}
	return r, "", nil
}

// maxWindow is what a zstd file may have a reader keep in memory.
const maxWindow = 128 << 20

// unpacked is what r holds when it is decompressed, and how it was packed. A file that is
// no text is refused by its name.
func unpacked(r *bufio.Reader) (text io.Reader, packed string, err error) {
	head, err := r.Peek(16)
	if atEnd(err) != nil {
		return nil, "", err
	}
	switch {
	case bytes.HasPrefix(head, []byte("\x1f\x8b")):
		z, err := gzip.NewReader(r)
		if err != nil {
			return nil, "", refusef(0, "the file is damaged: %v", err)
		}
		return damaged{z}, "gzip", nil
	case bytes.HasPrefix(head, []byte("\x28\xb5\x2f\xfd")):
		z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(maxWindow))
		if err != nil {
			return nil, "", refusef(0, "the file is damaged: %v", err)
		}
		return damaged{z}, "zstd", nil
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

// damaged names the errors of a reader that decompresses.
type damaged struct{ io.Reader }

func (d damaged) Read(p []byte) (int, error) {
	n, err := d.Reader.Read(p)
	if atEnd(err) != nil {
		err = refusef(0, "the file is damaged or truncated: %v", err)
	}
	return n, err
}
