package strictjson

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"
)

// Check says what is wrong with text that should be one JSON value.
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

// Decode reads text that [Check] has no error for, and refuses fields that v does not
// have.
func Decode(text []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	return d.Decode(v)
}

// A Field is one of an object.
type Field struct {
	Name   string
	Offset int             // of the name, in the text of the object
	Value  json.RawMessage // part of that text
	At     int             // where Value begins
}

// Fields checks text that should be one object, and splits it.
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

// Elements calls each with those of an array that [Check] has no error for, and with
// where each begins in its text.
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

// ErrTooManyFields is the error of an object that has more fields than any type.
var ErrTooManyFields = errors.New("an object has more fields than are known")

// A SyntaxError is about text that is no JSON, or not valid Unicode.
type SyntaxError struct {
	Offset int // the byte of the text at which it is wrong
	Reason string
}

func (e *SyntaxError) Error() string { return e.Reason }

// A DuplicateError is about a field that stands twice in one object.
type DuplicateError struct {
	Offset int    // of the second
	Name   string // in lower case: encoding/json does not tell it from upper case
}

func (e *DuplicateError) Error() string {
	return "the field " + strconv.Quote(e.Name) + " stands twice in one object"
}

// LineOf is the line of text that an error of this package is about, from 1; the first if
// it does not tell.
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

// Line is the number of the line in which a byte of text stands, from 1. Lines end
// with LF, CR or both.
func Line(text []byte, offset int) int {
	before := text[:min(offset, len(text))]
	return 1 + bytes.Count(before, []byte("\n")) + bytes.Count(before, []byte("\r")) - bytes.Count(before, []byte("\r\n"))
}
