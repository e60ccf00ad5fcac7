package api

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"math/bits"
	"slices"
	"sync"
	"unicode/utf16"
	"unicode/utf8"
)

// A scanner is the fast path for the messages that carry many keys or large values; BenchmarkUnmarshal
// compares it with the JSON library. It reports no errors: it gives up on anything unusual, and the
// library then decides. It does not check that the text is UTF-8.
//
// Its methods read null as the zero value, and read nothing once it has given up.
type scanner struct {
	input     []byte
	at        int
	unescaped []byte // the strings that had escapes
	depth     int
	room      int // how many more elements scanList may read
	failed    bool
}

var scanners = sync.Pool{New: func() any { return new(scanner) }}

// scan calls read with a scanner of text, and reports whether it has read exactly all of it.
func scan(text []byte, read func(*scanner)) bool {
	s := scanners.Get().(*scanner)
	defer scanners.Put(s)
	*s = scanner{input: text, unescaped: s.unescaped[:0]}
	read(s)
	s.peek()
	s.input = nil
	return !s.failed && s.at == len(text)
}

func (s *scanner) rest() []byte { return s.input[s.at:] }

// require gives up unless ok.
func (s *scanner) require(ok bool) {
	if !ok {
		s.at, s.failed = len(s.input), true
	}
}

// peek skips white space, and returns the next byte, or 0 at the end.
func (s *scanner) peek() byte {
	for ; s.at < len(s.input); s.at++ {
		if c := s.input[s.at]; c > ' ' || c != ' ' && c != '\n' && c != '\t' && c != '\r' {
			return c
		}
	}
	return 0
}

// take consumes c if it comes next.
func (s *scanner) take(c byte) bool {
	if s.peek() != c {
		return false
	}
	s.at++
	return true
}

// field consumes text if it comes next, without white space before it.
func (s *scanner) field(text string) bool {
	if rest := s.rest(); len(rest) < len(text) || string(rest[:len(text)]) != text {
		return false
	}
	s.at += len(text)
	return true
}

// word consumes a literal if it comes next.
func (s *scanner) word(w string) bool { return s.peek() == w[0] && s.field(w) }

// maxScanDepth is less than the nesting at which a node refuses a request.
const maxScanDepth = 15

// open consumes an opening bracket, and reports whether an item follows.
func (s *scanner) open(begin, end byte) bool {
	s.require(s.take(begin) && s.depth < maxScanDepth)
	if s.failed || s.take(end) {
		return false
	}
	s.depth++
	return true
}

// more consumes the comma or the closing bracket after an item, and reports whether another follows.
func (s *scanner) more(end byte) bool {
	if s.take(',') {
		return true
	}
	s.require(s.take(end))
	s.depth--
	return false
}

// object calls field to read each value of an object. It gives up on a duplicate name.
func (s *scanner) object(field func(name []byte)) {
	seen := make([][]byte, 0, 8)
	for ok := s.open('{', '}'); ok; ok = s.more('}') {
		name := s.text()
		s.require(s.take(':') && !slices.ContainsFunc(seen, func(b []byte) bool { return bytes.Equal(b, name) }))
		seen = append(seen, name)
		field(name)
	}
}

// scanList reads an array.
func scanList[T any](s *scanner, element func(*T, *scanner)) []T {
	if s.word("null") {
		return nil
	}
	list := []T{}
	for ok := s.open('[', ']'); ok; ok = s.more(']') {
		s.require(s.room > 0)
		s.room--
		list = append(list, *new(T))
		element(&list[len(list)-1], s)
	}
	return list
}

func (s *scanner) boolean() bool {
	is := s.word("true")
	s.require(is || s.word("false") || s.word("null"))
	return is
}

// number reads a whole number of up to 19 digits, which cannot overflow.
func (s *scanner) number() (n uint64) {
	if s.take('0') {
		return 0
	}
	rest, i := s.rest(), 0
	for ; i < len(rest) && rest[i]-'0' <= 9; i++ {
		n = 10*n + uint64(rest[i]-'0')
	}
	s.at += i
	s.require(0 < i && i <= 19 || i == 0 && s.word("null"))
	return n
}

func (s *scanner) string() string { return string(s.text()) }

func (s *scanner) optionalString() *string {
	if b := s.text(); b != nil {
		return new(string(b))
	}
	return nil
}

// decoded returns a copy of a result of text, decoded as described at [Base64].
func (s *scanner) decoded(text []byte, encoding string) []byte {
	if text == nil {
		return nil
	}
	if encoding == "" {
		b := make([]byte, len(text)) // faster than bytes.Clone for short ones
		copy(b, text)
		return b
	}
	b, err := base64.StdEncoding.Strict().AppendDecode([]byte{}, text)
	s.require(err == nil && encoding == Base64)
	return b
}

// special marks the first of eight bytes that is a quote, a backslash or a control character, and
// perhaps later ones.
func special(word uint64) uint64 {
	const ones, highs = 0x0101010101010101, 0x8080808080808080
	quotes, backslashes := word^(ones*'"'), word^(ones*'\\')
	return ((quotes - ones) | (backslashes - ones) | (word - ones*' ')) &^ word & highs
}

// text reads a string. The result is valid only during the scan, and is nil only for null.
func (s *scanner) text() []byte {
	if !s.take('"') {
		s.require(s.word("null"))
		return nil
	}
	rest, i := s.rest(), 0
	for ; i+8 <= len(rest); i += 8 {
		if marks := special(binary.LittleEndian.Uint64(rest[i:])); marks != 0 {
			i += bits.TrailingZeros64(marks) / 8
			break
		}
	}
	if i < len(rest) && rest[i] == '"' {
		s.at += i + 1
		return rest[:i]
	}
	return s.unescape(i)
}

var escapes = [256]byte{'"': '"', '\\': '\\', '/': '/', 'b': '\b', 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t'}

// unescape reads the rest of a string whose first i bytes need no change.
func (s *scanner) unescape(i int) []byte {
	from := s.rest()
	s.unescaped = slices.Grow(s.unescaped, len(from)) // at most once: no string is longer than its text
	to := s.unescaped[len(s.unescaped):cap(s.unescaped)]
	n := copy(to, from[:i])
	for i+1 < len(from) { // at least a closing bracket follows the string
		if i+9 <= len(from) {
			word := binary.LittleEndian.Uint64(from[i:])
			binary.LittleEndian.PutUint64(to[n:], word)
			marks := special(word)
			if marks == 0 {
				i, n = i+8, n+8
				continue
			}
			plain := bits.TrailingZeros64(marks) / 8
			i, n = i+plain, n+plain
		}
		switch c := from[i]; {
		case c == '\\' && escapes[from[i+1]] != 0:
			to[n] = escapes[from[i+1]]
			i, n = i+2, n+1
		case c == '"':
			s.at, s.unescaped = s.at+i+1, s.unescaped[:len(s.unescaped)+n]
			return to[:n]
		case c >= ' ' && c != '\\':
			to[n] = c
			i, n = i+1, n+1
		default:
			r, size := unicodeEscape(from[i:])
			if utf16.IsSurrogate(r) {
				low, _ := unicodeEscape(from[i+size:])
				if r, size = utf16.DecodeRune(r, low), 2*size; r == utf8.RuneError {
					size = 0
				}
			}
			if s.require(size > 0); s.failed {
				return nil
			}
			i, n = i+size, n+utf8.EncodeRune(to[n:], r)
		}
	}
	s.require(false)
	return nil
}

// unicodeEscape reads an escape such as \u00e9. The size is 0 if there is none.
func unicodeEscape(b []byte) (r rune, size int) {
	var unit [2]byte
	if len(b) < 6 || b[0] != '\\' || b[1] != 'u' {
		return 0, 0
	}
	if _, err := hex.Decode(unit[:], b[2:6]); err != nil {
		return 0, 0
	}
	return rune(binary.BigEndian.Uint16(unit[:])), 6
}
