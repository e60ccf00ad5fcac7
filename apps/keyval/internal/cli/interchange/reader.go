package interchange

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/charset"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/jsoncheck"
)

// Options describe the input file.
type Options struct {
	Format   Format // if it is empty or FormatAuto, Name selects the format
	Encoding charset.Encoding
	// Name is the file's name, if it has one.
	Name string
}

// A Reader reads the keys of one file.
type Reader struct {
	reading     reading
	text        *completeReader
	in          *input
	compression string
	notes       notes
	seen        seenKeys
}

// NewReader returns a Reader for r. Problems with the contents are reported as an [Error].
func NewReader(r io.Reader, o Options) (*Reader, error) {
	raw, compression, err := decompress(bufio.NewReader(r))
	if err != nil {
		return nil, err
	}
	text := &completeReader{Reader: Text(raw, o.Encoding)}
	in := newSampledInput(text)
	found, err := readingOf(in, o)
	if err != nil {
		return nil, err
	}
	return &Reader{reading: found, text: text, in: in, compression: compression}, nil
}

// Each calls take for each key in file order, and stops at the first error. In a format that has each
// name once, a repetition with the same value is skipped.
func (r *Reader) Each(take func(Item) error) error {
	return r.reading.read(r.in, &r.notes, func(item Item, line int) error {
		if item.Key == "" {
			return refusef(line, "missing or empty key")
		}
		if r.reading.uniqueKeys {
			if again, err := r.seen.add(item.Key, hashOf(item), line); again || err != nil {
				return err
			}
		}
		return take(item)
	})
}

// seenKeys detects duplicate keys. It keeps only their hashes: a collision occurs about once in a
// million files of ten million keys.
type seenKeys struct{ values map[uint64]uint64 }

var seed = maphash.MakeSeed()

func hashOf(item Item) uint64 {
	return maphash.Comparable(seed, [2]uint64{maphash.String(seed, item.Key), maphash.Bytes(seed, item.Value)})
}

// add reports whether key was added before, which is an error unless its value had the same hash.
func (s *seenKeys) add(key string, value uint64, line int) (again bool, _ error) {
	if s.values == nil {
		s.values = map[uint64]uint64{}
	}
	hash := maphash.String(seed, key)
	before, again := s.values[hash]
	if again && before != value {
		return true, duplicateKey(key, line)
	}
	s.values[hash] = value
	return again, nil
}

func duplicateKey(key string, line int) error {
	return refusef(line, "duplicate key %s with another value: keep only one", shortened(key))
}

// String describes the format. For JSON it is known only after the first key has been
// read.
func (r *Reader) String() string {
	text := r.reading.what()
	if r.compression != "" {
		text += ", compressed with " + r.compression
	}
	return text
}

// Notes describes what was skipped, or may have been meant differently, in the keys read so far.
func (r *Reader) Notes() []string { return r.notes.texts }

// Nulls returns the settings read so far that are null, and so have no key.
func (r *Reader) Nulls() []string { return r.notes.nulls }

// Lists returns the lists read so far whose elements are stored by index.
func (r *Reader) Lists() Lists { return r.notes.lists }

// EndsInLine reports, after Each, whether the last line has no end, as when the program that wrote it was killed.
// That does not matter for JSON.
func (r *Reader) EndsInLine() bool { return r.text.inLine && !r.reading.isJSON }

// Partial reports whether the file says that its source has more keys.
func (r *Reader) Partial() bool { return r.notes.partial }

// notes holds what a file says besides its keys.
type notes struct {
	texts   []string // distinct messages
	nulls   []string
	lists   Lists
	partial bool
}

func (n *notes) addNull(key string, index bool) {
	if n.nulls = append(n.nulls, key); index {
		n.lists.add(key, false) // in YAML, a list whose last element is removed becomes null
	}
}

func (n *notes) add(text string) {
	if !slices.Contains(n.texts, text) {
		n.texts = append(n.texts, text)
	}
}

// shortened quotes text, truncating it to fit on a line.
func shortened(text string) string {
	const limit = 64
	if len(text) <= limit {
		return fmt.Sprintf("%q", text)
	}
	return fmt.Sprintf("%q...", strings.ToValidUTF8(text[:limit], ""))
}

// An Item is a key and its value, read from a file.
type Item struct {
	api.KeyValue // without revisions and a lease
	// Leased reports whether the key was attached to a lease or session at its source.
	Leased bool
}

// An Error describes a problem with a file's contents, and where it is. It is meant for the user.
type Error struct {
	Line   int // from 1; 0 if it is about the whole file
	Reason string
}

func (e *Error) Error() string {
	if e.Line == 0 {
		return e.Reason
	}
	return fmt.Sprintf("line %d: %s", e.Line, e.Reason)
}

func refusef(line int, format string, args ...any) error {
	return &Error{Line: line, Reason: fmt.Sprintf(format, args...)}
}

const (
	// sampleSize is how much of a file is used to find the layout of a table, or the kind of JSON.
	sampleSize = 256 << 10

	// maxItem limits the size of one key and its value in a file. A value can have 32 MiB, and JSON
	// escaping can turn one byte into six.
	maxItem = 6*(32<<20+64<<10) + 64<<10
)

// lines counts lines, which end with LF, CR or both.
type lines struct {
	ended   int
	afterCR bool
}

// now returns the current line number, starting at 1.
func (l *lines) now() int { return l.ended + 1 }

func (l *lines) pass(text []byte) {
	if len(text) == 0 {
		return
	}
	if bytes.IndexByte(text, '\n') < 0 && bytes.IndexByte(text, '\r') < 0 { // as between most fields
		l.afterCR = false
		return
	}
	l.ended += jsoncheck.Line(text, len(text)) - 1
	if l.afterCR && text[0] == '\n' {
		l.ended--
	}
	l.afterCR = text[len(text)-1] == '\r'
}

// input is a reader that counts lines.
type input struct {
	*bufio.Reader
	lines lines
}

func newInput(r io.Reader) *input {
	b, ok := r.(*bufio.Reader)
	if !ok {
		b = bufio.NewReader(r)
	}
	return &input{Reader: b}
}

// newSampledInput returns an input that can peek at a whole sample.
func newSampledInput(r io.Reader) *input { return newInput(bufio.NewReaderSize(r, sampleSize)) }

// next reads a byte. At the end of the input, ok is false and err is nil.
func (in *input) next() (c byte, ok bool, err error) {
	c, err = in.ReadByte()
	if err != nil {
		return 0, false, ignoreEOF(err)
	}
	if c == '\r' || c == '\n' && !in.lines.afterCR {
		in.lines.ended++
	}
	in.lines.afterCR = c == '\r'
	return c, true, nil
}

// pass consumes n buffered bytes.
func (in *input) pass(n int) error {
	b, err := in.Peek(n)
	if err != nil {
		return err
	}
	in.lines.pass(b)
	_, err = in.Discard(n)
	return err
}

// ended reports whether the input is exhausted.
func (in *input) ended() (bool, error) {
	b, err := in.Peek(1)
	if len(b) > 0 {
		return false, nil
	}
	return true, ignoreEOF(err)
}

// peek returns the next byte without consuming it, or 0 at the end.
func (in *input) peek() (byte, error) {
	b, err := in.Peek(1)
	if len(b) == 0 {
		return 0, ignoreEOF(err)
	}
	return b[0], nil
}

// endLine consumes the LF of a CRLF if last is its CR.
func (in *input) endLine(last byte) error {
	if last != '\r' {
		return nil
	}
	c, err := in.peek()
	if err == nil && c == '\n' {
		_, _, err = in.next()
	}
	return err
}

func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
