// Package charset turns bytes into text. A byte order mark selects UTF-8 or UTF-16, and otherwise the
// caller names the encoding. Nothing is detected, and invalid text is refused.
package charset

import (
	"bufio"
	"bytes"
	"fmt"
	"io"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// An Encoding is the character encoding of text without a byte order mark.
type Encoding string

// The supported encodings.
const (
	Auto    Encoding = "auto" // UTF-8, as is the zero value
	UTF8    Encoding = "utf-8"
	UTF16LE Encoding = "utf-16le"
	UTF16BE Encoding = "utf-16be"
	Latin1  Encoding = "latin1"
	CP1252  Encoding = "cp1252"
)

// Encodings returns all supported encodings.
func Encodings() []Encoding { return []Encoding{Auto, UTF8, UTF16LE, UTF16BE, Latin1, CP1252} }

func (e Encoding) decoder() transform.Transformer {
	switch e {
	case UTF16LE:
		return unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewDecoder()
	case UTF16BE:
		return unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM).NewDecoder()
	case Latin1, CP1252: // as in browsers: it has characters where Latin-1 has unused control codes
		return charmap.Windows1252.NewDecoder()
	}
	return transform.Nop
}

// An Error describes invalid text, without quoting it.
type Error struct {
	Line   int // from 1
	Reason string
}

func (e *Error) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Reason) }

// NewReader returns r as UTF-8 without a byte order mark. It waits for the first byte of r. Invalid
// text ends the reader with an [Error].
func NewReader(r io.Reader, e Encoding) io.Reader {
	in, decoder := bufio.NewReader(r), e.decoder()
	first, _ := in.Peek(1) // the next read reports the error
	// A byte order mark of UTF-16 begins with a byte that UTF-8 never has.
	check := &validator{converted: decoder != transform.Nop || len(first) > 0 && first[0] >= 0xfe}
	return transform.NewReader(in, transform.Chain(unicode.BOMOverride(decoder), check))
}

// Decode returns the text of a file that is UTF-8 or has a byte order mark.
func Decode(file []byte) ([]byte, error) {
	text, err := io.ReadAll(NewReader(bytes.NewReader(file), Auto))
	if err != nil {
		return nil, fmt.Errorf("%w: save it as UTF-8", err)
	}
	return text, nil
}

// validator passes valid UTF-8 through. It refuses a NUL in the first line, because ASCII in UTF-16 is
// valid UTF-8 too.
type validator struct {
	transform.NopResetter
	converted bool // by a decoder, which writes U+FFFD in place of invalid input
	lines     int
}

func (v *validator) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	n, _, err := encoding.UTF8Validator.Transform(dst, src, atEOF)
	reason := ""
	if err == encoding.ErrInvalidUTF8 { //nolint:errorlint // transformers do not wrap errors
		reason = "the text is not valid UTF-8"
	}
	first, _, _ := bytes.Cut(src[:n], []byte("\n"))
	if i := bytes.IndexByte(first, 0); i >= 0 && v.lines == 0 {
		n, reason = i, "the text has a NUL, so it is binary or in another encoding"
	}
	if i := bytes.Index(src[:n], []byte("\ufffd")); i >= 0 && v.converted {
		n, reason = i, "the text has a character that is not valid in its encoding"
	}
	if v.lines += bytes.Count(src[:n], []byte("\n")); reason != "" {
		err = &Error{v.lines + 1, reason}
	}
	return n, n, err
}
