package interchange

import (
	"bytes"
	"io"
	"slices"
)

// withoutComments returns in without the comments of JSON as .NET and many editors write it.
// The lines keep their numbers, and trailing commas become spaces.
func withoutComments(in *input) io.Reader {
	return &commentFilter{from: in, comma: -1}
}

type filterState int

const (
	inCode filterState = iota
	inString
	afterBackslash // in a string
	afterSlash
	inLineComment
	inBlockComment
	afterStar // in a block comment
)

type commentFilter struct {
	from  *input
	state filterState
	last  byte   // the last byte of code other than white space
	line  int    // on which the last block comment began
	text  []byte // converted, and not yet read
	comma int    // the index in text of a comma that only white space follows, or -1
	err   error  // returned after text
}

func (f *commentFilter) Read(p []byte) (int, error) {
	for f.err == nil && (len(f.text) == 0 || f.comma == 0) {
		f.fill()
	}
	ready := f.text
	if f.comma >= 0 {
		ready = ready[:f.comma]
	}
	n := copy(p, ready)
	if f.text = f.text[n:]; f.comma >= 0 {
		f.comma -= n
	}
	if len(f.text) > 0 {
		return n, nil
	}
	return n, f.err
}

// fill converts what the source has buffered.
func (f *commentFilter) fill() {
	if _, f.err = f.from.Peek(1); f.err != nil {
		f.comma = -1
		switch {
		case f.state == afterSlash:
			f.code('/')
		case f.state >= inBlockComment && ignoreEOF(f.err) == nil:
			f.err = refusef(f.line, "unterminated comment: end it with */")
		}
		return
	}
	if len(f.text) > sampleSize {
		f.comma = -1 // don't hold white space without a limit
	}
	chunk, _ := f.from.Peek(f.from.Buffered()) // it reads nothing, so it cannot fail
	f.text = slices.Grow(f.text, len(chunk))
	counted := 0
	for i := 0; i < len(chunk); i++ {
		switch c := chunk[i]; {
		case f.state == inString && c != '"':
			end := i
			for ; end < len(chunk) && chunk[end] != '"'; end++ {
				if chunk[end] == '\\' {
					end++
				}
			}
			if end > len(chunk) {
				f.state, end = afterBackslash, len(chunk)
			}
			f.text, i = append(f.text, chunk[i:end]...), end-1
		case f.state == afterSlash && c == '*':
			f.from.lines.pass(chunk[counted:i])
			f.state, f.line, f.text, counted = inBlockComment, f.from.lines.now(), append(f.text, ' '), i
		default:
			f.convert(c)
		}
	}
	f.from.lines.pass(chunk[counted:])
	_, f.err = f.from.Discard(len(chunk))
}

func (f *commentFilter) convert(c byte) {
	endsLine := c == '\r' || c == '\n'
	switch f.state {
	case afterSlash:
		if f.state = inLineComment; c != '/' {
			f.code('/')
			f.convert(c)
		}
	case inCode:
		switch {
		case c == '/':
			f.state = afterSlash
		case c == ' ' || c == '\t' || endsLine:
			f.text = append(f.text, c)
		default:
			f.code(c)
		}
	case inString: // c is its closing quote
		f.state, f.text = inCode, append(f.text, c)
	case afterBackslash:
		f.state, f.text = inString, append(f.text, c)
	case inLineComment:
		if endsLine {
			f.state, f.text = inCode, append(f.text, c)
		}
	case inBlockComment, afterStar:
		switch {
		case c == '/' && f.state == afterStar:
			f.state = inCode
		case c == '*':
			f.state = afterStar
		default:
			if f.state = inBlockComment; endsLine {
				f.text = append(f.text, c)
			}
		}
	}
}

// code appends a byte that is neither white space nor part of a comment.
func (f *commentFilter) code(c byte) {
	if f.comma >= 0 && (c == ']' || c == '}') {
		f.text[f.comma] = ' '
	}
	if f.comma = -1; c == ',' && bytes.IndexByte([]byte("[{,:"), f.last) < 0 {
		f.comma = len(f.text)
	}
	if f.state, f.last, f.text = inCode, c, append(f.text, c); c == '"' {
		f.state = inString
	}
}
