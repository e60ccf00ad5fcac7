// Package safejson writes JSON that is safe to show on a terminal. encoding/json escapes only the
// control characters below U+0020, but terminals also obey those from U+007F to U+009F, and those that
// change the direction of text.
package safejson

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"unicode"
	"unicode/utf8"

	"github.com/forkbikash/keyval/client/api"
)

// NewEncoder returns an encoder that escapes all control characters, and no HTML.
func NewEncoder(to io.Writer) *json.Encoder {
	e := json.NewEncoder(escaper{to})
	e.SetEscapeHTML(false)
	return e
}

// WriteLine writes v as an encoder from [NewEncoder] does. It is faster for the types of which there are
// many, because it does not validate the result of their MarshalJSON.
func WriteLine(to io.Writer, v any) error {
	switch v.(type) {
	case api.KeyValue, api.Event, *api.Change, api.Difference:
		text, err := v.(json.Marshaler).MarshalJSON()
		if err == nil {
			_, err = to.Write(append(Escape(text), '\n'))
		}
		return err
	}
	return NewEncoder(to).Encode(v)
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
	copied := 0
	for i := 0; i < len(document); {
		if i+8 <= len(document) && belowDelete(binary.LittleEndian.Uint64(document[i:])) {
			i += 8
			continue
		}
		if document[i] < unicode.MaxASCII {
			i++
			continue
		}
		r, size := utf8.DecodeRune(document[i:])
		if isControl(r) {
			escaped, copied = fmt.Appendf(append(escaped, document[copied:i]...), `\u%04x`, r), i+size
		}
		i += size
	}
	if escaped == nil {
		return document
	}
	return append(escaped, document[copied:]...)
}

// belowDelete reports whether each of eight bytes is less than 0x7f.
func belowDelete(word uint64) bool {
	const ones, highs = 0x0101010101010101, 0x8080808080808080
	return (word|(word+ones))&highs == 0
}

func isControl(r rune) bool {
	return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)
}
