// Package safejson writes JSON that is safe to show on a terminal. encoding/json escapes only the
// control characters below U+0020, but terminals also obey those from U+007F to U+009F, and those that
// change the direction of text.
package safejson

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"unicode"
	"unicode/utf8"
)

// NewEncoder returns an encoder that escapes all control characters, and no HTML.
func NewEncoder(to io.Writer) *json.Encoder {
	e := json.NewEncoder(escaper{to})
	e.SetEscapeHTML(false)
	return e
}

// escaper relies on an encoder writing a whole document at once.
type escaper struct{ to io.Writer }

func (e escaper) Write(document []byte) (int, error) {
	if _, err := e.to.Write(Escape(document)); err != nil {
		return 0, err
	}
	return len(document), nil
}

// Escape returns valid JSON with the remaining control characters in its strings escaped.
func Escape(document []byte) []byte {
	var escaped []byte
	for {
		i := bytes.IndexFunc(document, isControl)
		switch {
		case i < 0 && escaped == nil:
			return document
		case i < 0:
			return append(escaped, document...)
		}
		r, size := utf8.DecodeRune(document[i:])
		escaped = fmt.Appendf(append(escaped, document[:i]...), `\u%04x`, r)
		document = document[i+size:]
	}
}

func isControl(r rune) bool {
	return r >= unicode.MaxASCII && (unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r))
}
