package interchange

import (
	"bufio"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/client/api/strictjson"
)

// Options are what is known of a file.
type Options struct {
	Format   Format // empty or FormatAuto: it is found out
	Encoding Encoding
	// Name is the file's, whose ending decides between two formats that fit; empty if it
	// has none.
	Name string
}

// A Reader reads the keys of one file.
type Reader struct {
	reading reading
	in      *input
	packed  string
	notes   notes
	seen    map[uint64]struct{} // hashes of the keys, where each stands once
}

// NewReader finds out what r holds. An [Error] is for whoever has the file.
func NewReader(r io.Reader, o Options) (*Reader, error) {
	raw, packed, err := unpacked(bufio.NewReader(r))
	if err != nil {
		return nil, err
	}
	text, err := Text(raw, o.Encoding)
	if err != nil {
		return nil, err
	}
	in := newInput(bufio.NewReaderSize(text, sampleSize))
	found, err := recognise(in, o)
	if err != nil {
		return nil, err
	}
	return &Reader{reading: found, in: in, packed: packed}, nil
}

// Each calls take with each key, in the order of the file, until one of them fails.
func (r *Reader) Each(take func(Item) error) error {
	seed := maphash.MakeSeed()
	return r.reading.read(r.in, &r.notes, func(item Item, line int) error {
		if item.Key == "" {
			return refusef(line, "missing or empty key")
		}
		if r.reading.once() {
			// A few bytes a key are kept. Two keys have the same hash once in a million files
			// of ten million keys.
			if r.seen == nil {
				r.seen = make(map[uint64]struct{})
			}
			hash := maphash.String(seed, item.Key)
			if _, again := r.seen[hash]; again {
				return refusef(line, "duplicate key %s: keep only one", shortened(item.Key))
			}
			r.seen[hash] = struct{}{}
		}
		return take(item)
	})
}

// String tells what the file was taken for. For JSON that is known once a key was read.
func (r *Reader) String() string {
	text := r.reading.what()
	if r.packed != "" {
		text += ", compressed with " + r.packed
	}
	return text
}

// Notes tell what was left out of the keys that were read.
func (r *Reader) Notes() []string { return r.notes.texts }

// notes are texts, each once.
type notes struct{ texts []string }

func (n *notes) add(text string) {
	if !slices.Contains(n.texts, text) {
		n.texts = append(n.texts, text)
	}
}

// shortened is text in quotes, and no more of it than a line can show.
func shortened(text string) string {
	const most = 64
	if len(text) <= most {
		return fmt.Sprintf("%q", text)
	}
	return fmt.Sprintf("%q...", strings.ToValidUTF8(text[:most], ""))
}

// An Item is a key of a file.
type Item struct {
	Key   string
	Value []byte
	// Leased says that the key went with a lease or a session where it comes from.
	Leased bool
}

// An Error tells why a file cannot be read, and where: it is for whoever has the file.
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
	// sampleSize is how much of a file is looked at to find out what it is.
	sampleSize = 256 << 10

	// maxItem bounds what one key and its value take in a file: JSON can need six bytes
	// for one, and a value has up to 32 MiB.
	maxItem = 6*(32<<20+64<<10) + 64<<10
)

// lines counts lines, which end with LF, CR or both.
type lines struct {
	ended   int
	afterCR bool
}

// now is the number of the line that comes next, from 1.
func (l *lines) now() int { return l.ended + 1 }

func (l *lines) pass(text []byte) {
	if len(text) == 0 {
		return
	}
	l.ended += strictjson.Line(text, len(text)) - 1
	if l.afterCR && text[0] == '\n' {
		l.ended--
	}
	l.afterCR = text[len(text)-1] == '\r'
}

// input is text with its lines counted.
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

// next reads a byte. At the end there is none, and no error.
func (in *input) next() (c byte, ok bool, err error) {
	c, err = in.ReadByte()
	if err != nil {
		return 0, false, atEnd(err)
	}
	if c == '\r' || c == '\n' && !in.lines.afterCR {
		in.lines.ended++
	}
	in.lines.afterCR = c == '\r'
	return c, true, nil
}

// pass reads n bytes that are buffered.
func (in *input) pass(n int) error {
	b, err := in.Peek(n)
	if err != nil {
		return err
	}
	in.lines.pass(b)
	_, err = in.Discard(n)
	return err
}

// ended says whether nothing comes next.
func (in *input) ended() (bool, error) {
	b, err := in.Peek(1)
	if len(b) > 0 {
		return false, nil
	}
	return true, atEnd(err)
}

// peek is the byte that comes next, 0 at the end.
func (in *input) peek() (byte, error) {
	b, err := in.Peek(1)
	if len(b) == 0 {
		return 0, atEnd(err)
	}
	return b[0], nil
}

// endLine reads the LF of a line whose CR was read.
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

func atEnd(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
