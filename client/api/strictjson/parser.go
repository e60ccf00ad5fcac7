package strictjson

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// maxDepth limits the nesting of values, and the number of fields in a skipped object. No
// request of the HTTP API needs more.
const maxDepth = 16

// A Parser scans JSON text. The zero value has no input.
type Parser struct {
	b []byte
	i int
}

// NewParser returns a parser positioned at the start of text.
func NewParser(text []byte) Parser { return Parser{b: text} }

// Offset returns the number of bytes consumed.
func (p *Parser) Offset() int { return p.i }

// Space skips white space.
func (p *Parser) Space() {
	for p.i < len(p.b) && (p.b[p.i] == ' ' || p.b[p.i] == '\t' || p.b[p.i] == '\n' || p.b[p.i] == '\r') {
		p.i++
	}
}

// AtEnd skips white space and reports whether the input is exhausted.
func (p *Parser) AtEnd() bool {
	p.Space()
	return p.i == len(p.b)
}

// Peek returns the next byte, or 0 at the end.
func (p *Parser) Peek() byte {
	if p.i < len(p.b) {
		return p.b[p.i]
	}
	return 0
}

// Take consumes the next byte if it is c, and reports whether it did.
func (p *Parser) Take(c byte) bool {
	if p.i < len(p.b) && p.b[p.i] == c {
		p.i++
		return true
	}
	return false
}

// Malformed returns a [SyntaxError] at the current offset.
func (p *Parser) Malformed(reason string) error {
	return &SyntaxError{Offset: p.i, Reason: reason}
}

// Skip validates and consumes one value.
func (p *Parser) Skip() error { return p.skip(0) }

func (p *Parser) skip(depth int) error {
	if depth == maxDepth {
		return p.Malformed("the values are nested too deeply")
	}
	p.Space()
	switch c := p.Peek(); c {
	case '{':
		return p.skipObject(depth)
	case '[':
		return p.list(']', func() error { return p.skip(depth + 1) })
	case '"':
		_, err := p.String("")
		return err
	}
	start := p.i
	for p.i < len(p.b) && !strings.ContainsRune(" \t\r\n,:]}", rune(p.b[p.i])) {
		p.i++
	}
	if word := p.b[start:p.i]; !json.Valid(word) {
		p.i = start
		if len(word) == 0 || len(word) > len("undefined") {
			return p.Malformed("a JSON value was expected")
		}
		return p.Malformed(fmt.Sprintf("a JSON value was expected, not %q", word))
	}
	return nil
}

func (p *Parser) skipObject(depth int) error { return p.object(depth, nil) }

// object consumes an object and calls found, if not nil, for each field.
func (p *Parser) object(depth int, found func(Field)) error {
	var seen []string
	return p.list('}', func() error {
		p.Space()
		f := Field{Offset: p.i}
		name, err := p.String("a name in double quotes was expected")
		if err != nil {
			return err
		}
		f.Name = string(name)
		// encoding/json matches names case-insensitively.
		folded := strings.ToLower(f.Name)
		if slices.Contains(seen, folded) {
			return &DuplicateError{Offset: f.Offset, Name: folded}
		}
		if seen = append(seen, folded); len(seen) > maxDepth {
			return ErrTooManyFields
		}
		if p.Space(); !p.Take(':') {
			return p.Malformed("a colon was expected")
		}
		p.Space()
		f.At = p.i
		err = p.skip(depth + 1)
		if f.Value = p.b[f.At:p.i]; err == nil && found != nil {
			found(f)
		}
		return err
	})
}

// list consumes comma-separated items between brackets.
func (p *Parser) list(end byte, one func() error) error {
	p.i++
	if p.Space(); p.Take(end) {
		return nil
	}
	for {
		if err := one(); err != nil {
			return err
		}
		if p.Space(); p.Take(end) {
			return nil
		}
		if !p.Take(',') {
			return p.Malformed("a comma or a closing bracket was expected")
		}
		if p.Space(); p.Peek() == end {
			return p.Malformed("trailing comma after the last value: remove it")
		}
	}
}

// Kind names the JSON value that begins with c; empty when none does.
func Kind(c byte) string {
	switch {
	case c == '{':
		return "an object"
	case c == '[':
		return "an array"
	case c == '"':
		return "a string"
	case c == 't' || c == 'f':
		return "a boolean"
	case c == 'n':
		return "null"
	case c == '-' || '0' <= c && c <= '9':
		return "a number"
	}
	return ""
}

// String reads a string. If it has no escapes, the result aliases the input. If the next value
// is not a string, expected is the reason in the error.
func (p *Parser) String(expected string) ([]byte, error) {
	if !p.Take('"') {
		return nil, p.Malformed(expected)
	}
	start := p.i
	var unescaped []byte // nil until the first escape
	for p.i < len(p.b) {
		switch c := p.b[p.i]; {
		case c == '"':
			part := p.b[start:p.i:p.i]
			p.i++
			if unescaped == nil {
				return part, nil
			}
			return append(unescaped, part...), nil
		case c == '\\':
			unescaped = append(unescaped, p.b[start:p.i]...)
			r, err := p.escape()
			if err != nil {
				return nil, err
			}
			unescaped = utf8.AppendRune(unescaped, r)
			start = p.i
		case c < ' ':
			return nil, p.Malformed("a control character in a string must be escaped, as \\n or \\u000a is")
		case c < utf8.RuneSelf:
			p.i++
		default:
			r, size := utf8.DecodeRune(p.b[p.i:])
			if r == utf8.RuneError && size == 1 {
				return nil, p.Malformed("the text is not valid UTF-8")
			}
			p.i += size
		}
	}
	return nil, p.Malformed("the text ends within a string")
}

// escape reads one escape, or two that make a surrogate pair.
func (p *Parser) escape() (rune, error) {
	p.i++
	c := p.Peek()
	p.i++
	switch c {
	case '"', '\\', '/':
		return rune(c), nil
	case 'b':
		return '\b', nil
	case 'f':
		return '\f', nil
	case 'n':
		return '\n', nil
	case 'r':
		return '\r', nil
	case 't':
		return '\t', nil
	case 'u':
		return p.unicode()
	}
	p.i -= 2
	return 0, p.Malformed("unknown escape sequence")
}

// unicode reads what follows \u. It rejects unpaired surrogates.
func (p *Parser) unicode() (rune, error) {
	start := p.i - 2
	r, ok := p.hex4()
	if ok && utf16.IsSurrogate(r) {
		second := rune(-1)
		if bytes.HasPrefix(p.b[p.i:], []byte(`\u`)) {
			p.i += 2
			second, ok = p.hex4()
		}
		if r = utf16.DecodeRune(r, second); ok && r == utf8.RuneError {
			p.i = start
			return 0, p.Malformed("an escape is half of a surrogate pair")
		}
	}
	if !ok {
		p.i = start
		return 0, p.Malformed("an escape is not \\u and four hexadecimal digits")
	}
	return r, nil
}

func (p *Parser) hex4() (rune, bool) {
	if len(p.b)-p.i < 4 {
		return 0, false
	}
	var r rune
	for _, c := range p.b[p.i : p.i+4] {
		switch {
		case '0' <= c && c <= '9':
			c -= '0'
		case 'a' <= c && c <= 'f':
			c -= 'a' - 10
		case 'A' <= c && c <= 'F':
			c -= 'A' - 10
		default:
			return 0, false
		}
		r = r<<4 | rune(c)
	}
	p.i += 4
	return r, true
}
