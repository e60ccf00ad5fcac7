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
	isUTF16 := e == UTF16LE || e == UTF16BE || len(first) > 0 && first[0] >= 0xfe
	check, raw := &validator{converted: isUTF16 || decoder != transform.Nop}, io.Reader(in)
	if isUTF16 {
		raw = io.TeeReader(in, &check.written)
	}
	return transform.NewReader(raw, transform.Chain(unicode.BOMOverride(decoder), check))
}

// Decode returns the text of a file that is UTF-8 or has a byte order mark.
func Decode(file []byte) ([]byte, error) {
	text, err := io.ReadAll(NewReader(bytes.NewReader(file), Auto))
	if err != nil {
		return nil, fmt.Errorf("%w: save it as UTF-8", err)
	}
	return text, nil
}

// validator passes valid UTF-8 through. It refuses a NUL, because ASCII in UTF-16 is
// valid UTF-8 too.
type validator struct {
	transform.NopResetter
	converted bool         // by a decoder, which writes U+FFFD in place of invalid input
	written   replacements // the U+FFFD of the input itself, less those that were passed
	lines     int
}

// replacements counts the U+FFFD that UTF-16 in either byte order contains.
type replacements struct {
	count, offset int
	last          byte
}

func (r *replacements) Write(p []byte) (int, error) {
	for _, b := range p {
		if r.offset%2 == 1 && min(b, r.last) == 0xfd && max(b, r.last) == 0xff {
			r.count++
		}
		r.offset, r.last = r.offset+1, b
	}
	return len(p), nil
}

func (v *validator) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	n, _, err := encoding.UTF8Validator.Transform(dst, src, atEOF)
	reason := ""
	if err == encoding.ErrInvalidUTF8 { //nolint:errorlint // transformers do not wrap errors
		reason = "the text is not valid UTF-8"
	}
	if i := bytes.IndexByte(src[:n], 0); i >= 0 {
		n, reason = i, "the text has a NUL, so it or a part that was appended is binary or in another encoding"
	}
	if v.converted {
		for i, r := range string(src[:n]) {
			if r != '\ufffd' {
				continue
			}
			if v.written.count--; v.written.count < 0 {
				n, reason = i, "the text has a character that is not valid in its encoding"
				break
			}
		}
	}
	if v.lines += bytes.Count(src[:n], []byte("\n")); reason != "" {
		err = &Error{v.lines + 1, reason}
	}
	return n, n, err
}
