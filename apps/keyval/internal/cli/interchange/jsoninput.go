package interchange

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/core/jsoncheck"
)

// lenient accepts any array that is stored as its text. Keys and values are checked when they are unquoted.
var lenient = json.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

// jsonInput reads JSON values, holding only one in memory at a time, and knows their lines.
type jsonInput struct {
	*jsontext.Decoder
	window
	record []field
}

func newJSONInput(r io.Reader) *jsonInput {
	in := &jsonInput{from: r}
	in.Decoder = jsontext.NewDecoder(&in.window, lenient)
	return in
}

// A window is a reader that keeps its text until the lines in it are counted.
type window struct {
	from   io.Reader
	err    error  // of from
	text   []byte // never overwritten
	offset int64  // of text
	read   int    // how much of text Read has returned
	lines  lines  // before text
}

// lookAhead returns the next n bytes whose lines are not yet counted, or fewer at the end.
func (w *window) lookAhead(n int) []byte {
	for len(w.text) < n && w.err == nil {
		if len(w.text) == cap(w.text) {
			w.text = slices.Grow(w.text, max(len(w.text), sampleSize))
		}
		var got int
		got, w.err = w.from.Read(w.text[len(w.text):cap(w.text)])
		w.text = w.text[:len(w.text)+got]
	}
	return w.text[:min(n, len(w.text))]
}

func (w *window) Read(p []byte) (int, error) {
	if w.read > maxItem {
		return 0, refusef(w.lines.now(), "the value is larger than any cluster can store")
	}
	if len(w.lookAhead(w.read+1)) == w.read {
		return 0, w.err
	}
	n := copy(p, w.text[w.read:])
	w.read += n
	return n, nil
}

// lineAt discards the text before an offset that Read has reached, and returns its line.
func (w *window) lineAt(offset int64) int {
	n := int(max(offset-w.offset, 0))
	w.lines.pass(w.text[:n])
	w.text, w.offset, w.read = w.text[n:], w.offset+int64(n), w.read-n
	return w.lines.now()
}

// peek returns the kind and the line of the next value, at which the window then begins. After the last
// top-level value, the error is [io.EOF].
func (in *jsonInput) peek() (kind jsontext.Kind, line int, err error) {
	if kind = in.PeekKind(); jsoncheck.Describe(kind) == "" {
		_, err := in.value()
		return 0, 0, err
	}
	unread := in.UnreadBuffer()
	separator := len(unread) - len(bytes.TrimLeft(unread, " \t\r\n,:"))
	return kind, in.lineAt(in.InputOffset() + int64(separator)), nil
}

// value reads the text of a value.
func (in *jsonInput) value() (jsontext.Value, error) {
	text, err := in.ReadValue()
	if err != nil {
		return nil, in.refusal(err)
	}
	end := int(in.InputOffset() - in.offset)
	return in.text[end-len(text) : end : end], nil // the decoder reuses its buffer
}

// checkedValue is value for one that may never be decoded, but must not be ambiguous.
func (in *jsonInput) checkedValue() (jsontext.Value, error) {
	text, err := in.value()
	if err != nil || text[0] != '{' && text[0] != '[' && bytes.IndexByte(text, '\\') < 0 {
		return text, err
	}
	if err := jsoncheck.Check(text); err != nil {
		return nil, refusef(in.lineAt(in.InputOffset()-int64(len(text)))+jsoncheck.LineOf(text, err)-1, "%v", err)
	}
	return text, nil
}

// refusal converts an error of the decoder.
func (in *jsonInput) refusal(err error) error {
	wrong, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok {
		if cause := errors.Unwrap(err); cause != nil { // from reading
			return cause
		}
		return err
	}
	offset := wrong.ByteOffset
	if errors.Is(err, io.ErrUnexpectedEOF) {
		offset = in.offset + int64(in.read)
	}
	line := in.lineAt(offset)
	rest := in.lookAhead(80)
	switch {
	case wrong.JSONPointer != "" || in.StackDepth() > 0 || len(rest) == 0:
		return refusef(line, "invalid JSON: %s; correct it, or %s", jsoncheck.Reason(rest, err), storeWhole)
	case rest[0] == ',':
		return refusef(line, "unexpected comma between two objects: remove it, or put all objects in brackets")
	}
	rest, _, _ = bytes.Cut(rest, []byte("\n"))
	return refusef(line, "expected a JSON object or array, not %s", shortened(string(rest)))
}

// list calls one for each element of the array, or each field of the object, that comes next.
func (in *jsonInput) list(one func() error) error {
	if _, err := in.ReadToken(); err != nil {
		return in.refusal(err)
	}
	for in.PeekKind() != ']' && in.PeekKind() != '}' {
		if err := one(); err != nil {
			return err
		}
	}
	if _, err := in.ReadToken(); err != nil {
		return in.refusal(err)
	}
	return nil
}

// name reads the name of a field.
func (in *jsonInput) name() (name string, line int, err error) {
	text, err := in.value()
	if err != nil {
		return "", 0, err
	}
	line = in.lineAt(in.InputOffset())
	b, err := unquote(text, line)
	for _, known := range keyvalFields { // saves an allocation for each field of a record
		if string(b) == known {
			return known, line, err
		}
	}
	return string(b), line, err
}

// leaf reads a value, and returns the contents of a string, or else its text without white space.
func (in *jsonInput) leaf() ([]byte, error) {
	text, err := in.value()
	switch {
	case err != nil:
		return nil, err
	case text.Kind() == '"':
		b, err := unquote(text, in.lineAt(in.InputOffset()))
		return bytes.Clone(b), err
	}
	text = text.Clone()
	err = text.Compact()
	return text, err
}

// unquote returns the contents of a string, which may be part of text.
func unquote(text jsontext.Value, line int) ([]byte, error) {
	if bytes.IndexByte(text, '\\') < 0 { // the file is known to be UTF-8
		return text[1 : len(text)-1], nil
	}
	b, err := jsontext.AppendUnquote(make([]byte, 0, len(text)), text)
	if err != nil {
		return nil, refusef(line, "an escape is half of a surrogate pair") // the decoder has checked the rest
	}
	return b, nil
}

// A field belongs to a record.
type field struct {
	name, folded string // the second in lower case
	line         int
	value        jsontext.Value
}

// maxFields is more than any record has.
const maxFields = 16

// fields reads a record. The result is valid until the next call.
func (in *jsonInput) fields() (_ []field, line int, err error) {
	kind, line, err := in.peek()
	if err != nil {
		return nil, 0, err
	}
	if kind != '{' {
		return nil, 0, refusef(line, "an object was expected")
	}
	in.record = in.record[:0]
	err = in.list(func() (err error) {
		var f field
		if f.name, f.line, err = in.name(); err != nil {
			return err
		}
		f.folded = strings.ToLower(f.name)
		switch {
		case slices.ContainsFunc(in.record, func(other field) bool { return other.folded == f.folded }):
			return refusef(f.line, "duplicate field %q", f.folded)
		case len(in.record) == maxFields:
			return refusef(line, "%v", jsoncheck.ErrTooManyFields)
		}
		if f.folded == "value" { // which is always decoded, and may be large
			f.value, err = in.value()
		} else {
			f.value, err = in.checkedValue()
		}
		in.record = append(in.record, f)
		return err
	})
	return in.record, line, err
}

// text returns a field's string, or nil for null. It may be part of the input.
func (f field) text() ([]byte, error) {
	switch kind := f.value.Kind(); kind {
	case 'n':
		return nil, nil
	case '"':
		return unquote(f.value, f.line)
	default:
		return nil, refusef(f.line, "%q is %s: expected a string in double quotes", f.name, jsoncheck.Describe(kind))
	}
}
