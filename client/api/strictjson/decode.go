package strictjson

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"
)

// Check returns an error unless text is exactly one valid JSON value.
func Check(text []byte) error {
	p := NewParser(text)
	if err := p.Skip(); err != nil {
		return err
	}
	if !p.AtEnd() {
		return p.Malformed("there is more after the value")
	}
	return nil
}

// Decode decodes text that has passed [Check], and rejects fields that v does not have.
func Decode(text []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	return d.Decode(v)
}

// A Size says how many values a JSON text has. Each takes memory when it is decoded.
type Size struct {
	Elements int // of all arrays
	Fields   int // of all objects
}

// Measure counts the values in text without allocating. Elements is exact only if the text is valid.
func Measure(text []byte) (size Size) {
	items, opened := 0, false
	for i := 0; i < len(text); i++ {
		c := text[i]
		if c <= ' ' {
			continue
		}
		if c == ',' || opened && c != ']' && c != '}' {
			items++
		}
		opened = c == '[' || c == '{'
		switch c {
		case ':':
			size.Fields++
		case '"':
			i = stringEnd(text, i)
		}
	}
	size.Elements = max(0, items-size.Fields)
	return size
}

// stringEnd returns the offset of the quote that ends the string at start, or the length of text.
func stringEnd(text []byte, start int) int {
	for end := start; ; {
		n := bytes.IndexByte(text[end+1:], '"')
		if n < 0 {
			return len(text)
		}
		end += 1 + n
		escapes := 0
		for text[end-1-escapes] == '\\' {
			escapes++
		}
		if escapes%2 == 0 {
			return end
		}
	}
}

// A Field is a member of a JSON object.
type Field struct {
	Name   string
	Offset int             // of the name, in the text of the object
	Value  json.RawMessage // part of that text
	At     int             // where Value begins
}

// Fields checks that text is one JSON object and returns its fields.
func Fields(text []byte) (fields []Field, err error) {
	p := NewParser(text)
	if p.Space(); p.Peek() != '{' {
		if err := Check(text); err != nil {
			return nil, err
		}
		return nil, p.Malformed("an object was expected")
	}
	if err := p.object(0, func(f Field) { fields = append(fields, f) }); err != nil {
		return nil, err
	}
	if !p.AtEnd() {
		return nil, p.Malformed("there is more after the value")
	}
	return fields, nil
}

// Elements calls each with every element of an array and the element's offset. The text must
// have passed [Check].
func Elements(text []byte, each func(element json.RawMessage, at int) error) error {
	p := NewParser(text)
	if p.Space(); p.Peek() != '[' {
		return p.Malformed("an array was expected")
	}
	return p.list(']', func() error {
		p.Space()
		at := p.i
		if err := p.Skip(); err != nil {
			return err
		}
		return each(text[at:p.i], at)
	})
}

// ErrTooManyFields means that an object has more fields than any known type.
var ErrTooManyFields = errors.New("an object has more fields than are known")

// A SyntaxError describes text that is not valid JSON or not valid Unicode.
type SyntaxError struct {
	Offset int // byte offset of the error
	Reason string
}

func (e *SyntaxError) Error() string { return e.Reason }

// A DuplicateError describes a field that appears twice in one object.
type DuplicateError struct {
	Offset int    // of the second
	Name   string // in lower case, because encoding/json ignores case
}

func (e *DuplicateError) Error() string {
	return "duplicate field " + strconv.Quote(e.Name)
}

// LineOf returns the line, counted from 1, that an error of this package refers to. It returns
// 1 if the error has no position.
func LineOf(text []byte, err error) int {
	var syntax *SyntaxError
	var duplicate *DuplicateError
	switch {
	case errors.As(err, &syntax):
		return Line(text, syntax.Offset)
	case errors.As(err, &duplicate):
		return Line(text, duplicate.Offset)
	}
	return 1
}

// Line returns the line, counted from 1, of the byte at offset. Lines end with LF, CR or CRLF.
func Line(text []byte, offset int) int {
	before := text[:min(offset, len(text))]
	return 1 + bytes.Count(before, []byte("\n")) + bytes.Count(before, []byte("\r")) - bytes.Count(before, []byte("\r\n"))
}
