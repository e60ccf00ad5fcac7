package jsoncheck

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

// No request of the HTTP API needs more.
const (
	maxTxnDepth = 5                 // counting the outermost transaction
	maxDepth    = 3*maxTxnDepth + 1 // a transaction is an object with lists of objects
	maxFields   = 16
)

// Check returns an error unless text is exactly one valid JSON value, within the limits for a request.
func Check(text []byte) error {
	d := jsontext.NewDecoder(bytes.NewBuffer(text), jsontext.AllowDuplicateNames(true))
	if err := checkValue(d); err != nil {
		return Explain(text, err)
	}
	return CheckEnd(text, d)
}

func checkValue(d *jsontext.Decoder) error {
	if d.StackDepth() == maxDepth {
		if strings.Count(strings.ToLower(string(d.StackPointer())), "/txn/") == maxTxnDepth {
			return &NestingError{int(d.InputOffset())}
		}
		return &SyntaxError{int(d.InputOffset()), fmt.Sprintf("the values are nested too deeply: the limit is %d levels", maxDepth)}
	}
	begin, err := d.ReadToken()
	kind := begin.Kind()
	if err != nil || kind != '{' && kind != '[' {
		return err
	}
	var names []string
	for d.PeekKind() != '}' && d.PeekKind() != ']' {
		if kind == '{' {
			token, err := d.ReadToken()
			if err != nil {
				return err
			}
			name := strings.ToLower(token.String())
			if slices.Contains(names, name) {
				return &DuplicateError{int(d.InputOffset()), name}
			}
			if names = append(names, name); len(names) > maxFields {
				return ErrTooManyFields
			}
		}
		if err := checkValue(d); err != nil {
			return err
		}
	}
	_, err = d.ReadToken()
	return err
}

// CheckEnd returns an error if more than white space follows the part of text that d has read.
func CheckEnd(text []byte, d *jsontext.Decoder) error {
	if rest := bytes.TrimLeft(text[d.InputOffset():], space); len(rest) > 0 {
		return &SyntaxError{len(text) - len(rest), "unexpected data after the object: send one object"}
	}
	return nil
}

const space = " \t\r\n"

// IsEmpty reports whether text is only white space.
func IsEmpty(text []byte) bool { return len(bytes.TrimLeft(text, space)) == 0 }

// Explain converts the library's error about the syntax of text to a [SyntaxError]. It returns other
// errors unchanged.
func Explain(text []byte, err error) error {
	offset := len(text)
	if wrong, ok := errors.AsType[*jsontext.SyntacticError](err); ok && !errors.Is(err, io.ErrUnexpectedEOF) {
		offset = int(wrong.ByteOffset)
	} else if !ok && !errors.Is(err, io.EOF) {
		return err
	}
	return &SyntaxError{offset, Reason(text[offset:], err)}
}

// Reason describes the library's error about the syntax of a text, which continues with rest.
func Reason(rest []byte, err error) string {
	wrong, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok || errors.Is(err, io.ErrUnexpectedEOF) {
		return "the text ends too early: a value, a quote or a closing bracket is missing"
	}
	if after, comma := bytes.CutPrefix(rest, []byte(",")); comma && bytes.IndexAny(bytes.TrimLeft(after, space), "]}") == 0 {
		return "trailing comma after the last value: remove it"
	}
	reason := wrong.Err.Error()
	if end := bytes.IndexAny(rest, space+",:]}"); end > 0 && strings.HasSuffix(reason, "at start of value") {
		return fmt.Sprintf("unexpected %.16q: names and strings need double quotes", rest[:end])
	}
	if strings.Contains(reason, " in literal ") { // the word begins like true, false or null
		return "unexpected word: names and strings need double quotes"
	}
	return reason
}

// Describe names a kind of value for an error message. It returns "" if no value has that kind.
func Describe(kind jsontext.Kind) string {
	switch kind {
	case '{':
		return "an object"
	case '[':
		return "an array"
	case '"':
		return "a string"
	case 't', 'f':
		return "a boolean"
	case 'n':
		return "null"
	case '0':
		return "a number"
	}
	return ""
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
	Offset int    // of the end of the second
	Name   string // in lower case, because decoding ignores case
}

func (e *DuplicateError) Error() string {
	return "duplicate field " + strconv.Quote(e.Name)
}

// A NestingError describes a transaction that is nested too deeply.
type NestingError struct {
	Offset int // within the first transaction beyond the limit
}

func (*NestingError) Error() string {
	return fmt.Sprintf("transactions can be nested at most %d deep, counting the outermost: combine their comparisons", maxTxnDepth)
}

// LineOf returns the line, counted from 1, that an error of this package refers to. It returns
// 1 if the error has no position.
func LineOf(text []byte, err error) int {
	var syntax *SyntaxError
	var duplicate *DuplicateError
	var nesting *NestingError
	switch {
	case errors.As(err, &nesting):
		return Line(text, nesting.Offset)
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
