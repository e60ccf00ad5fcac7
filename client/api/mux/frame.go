package mux

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// Type is the media type of both directions of a stream.
const Type = "application/vnd.keyval.stream"

// A frame consists of its size (4 bytes), its number (8 bytes), the size of its head (2
// bytes), the head and the body. The size excludes itself. Integers are big-endian.
const (
	sizeBytes  = 4
	fixedBytes = sizeBytes + 8 + 2
	maxHead    = 1<<16 - 1
)

// ErrMalformed means that the input is not a frame, or exceeds the reader's limit.
var ErrMalformed = errors.New("malformed frame")

// Operation is an HTTP request within a stream.
type Operation struct {
	Number uint64 // chosen by the client and echoed in the result
	Method string
	Target string // the escaped path, with the query
	Fields Fields
	Body   []byte
}

// Result is an HTTP response within a stream.
type Result struct {
	Number uint64
	Status int
	Fields Fields
	Body   []byte
}

// Fields holds header fields, each as "\nName: value" with the name in net/http's canonical
// form.
type Fields []byte

// All returns the fields one by one.
func (f Fields) All() iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		for len(f) > 0 {
			line := f[1:]
			if end := bytes.IndexByte(line, '\n'); end >= 0 {
				line = line[:end]
			}
			f = f[1+len(line):]
			if name, value, ok := bytes.Cut(line, []byte(":")); ok && !yield(name, bytes.TrimSpace(value)) {
				return
			}
		}
	}
}

// Header returns the fields as an [http.Header].
func (f Fields) Header() http.Header {
	h := make(http.Header)
	for name, value := range f.All() {
		h.Add(string(name), string(value))
	}
	return h
}

// FieldsOf returns the fields of h, whose values must have no line breaks.
func FieldsOf(h http.Header) (f Fields) {
	for name, values := range h {
		for _, v := range values {
			f = f.With(name, v)
		}
	}
	return f
}

// With appends a field, whose value must have no line breaks.
func (f Fields) With(name, value string) Fields {
	f = slices.Grow(f, len("\n: ")+len(name)+len(value))
	return append(append(append(append(f, '\n'), name...), ": "...), value...)
}

// Append appends the frame of o to b. The head must be smaller than 64 KiB.
func (o *Operation) Append(b []byte) []byte {
	b = appendFixed(b, o.Number, len(o.Method)+1+len(o.Target)+len(o.Fields), len(o.Body))
	b = append(append(append(b, o.Method...), ' '), o.Target...)
	return append(append(b, o.Fields...), o.Body...)
}

// Append appends the frame of r to b.
func (r *Result) Append(b []byte) []byte { return append(r.AppendHead(b), r.Body...) }

// AppendHead is like Append, but stops before the body.
func (r *Result) AppendHead(b []byte) []byte {
	b = appendFixed(b, r.Number, 3+len(r.Fields), len(r.Body))
	return append(strconv.AppendInt(b, int64(r.Status), 10), r.Fields...)
}

func appendFixed(b []byte, number uint64, head, body int) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(fixedBytes-sizeBytes+head+body))
	b = binary.BigEndian.AppendUint64(b, number)
	return binary.BigEndian.AppendUint16(b, uint16(head))
}

// Fits reports whether the head of o is short enough for a frame.
func (o *Operation) Fits() bool { return len(o.Method)+1+len(o.Target)+len(o.Fields) <= maxHead }

// ReadOperation reads a frame of at most limit bytes. It returns io.EOF if the stream ends
// between frames.
func ReadOperation(r *bufio.Reader, limit int) (o Operation, err error) {
	number, head, body, err := read(r, limit, 64<<10, newBytes)
	if err != nil {
		return o, err
	}
	line, fields := cutFields(head)
	method, target, ok := strings.Cut(string(line), " ")
	if !ok || method == "" {
		return o, fmt.Errorf("%w: operation %d begins with %.64q: want a method, a space and a path", ErrMalformed, number, line)
	}
	return Operation{number, method, target, fields, body}, nil
}

// ReadResult reads a frame of at most limit bytes. It returns io.EOF if the stream ends
// between frames.
func ReadResult(r *bufio.Reader, limit int) (Result, error) { return readResult(r, limit, newBytes) }

func newBytes(n int) []byte { return make([]byte, n) }

func readResult(r *bufio.Reader, limit int, allocate func(n int) []byte) (res Result, err error) {
	number, head, body, err := read(r, limit, limit, allocate)
	if err != nil {
		return res, err
	}
	line, fields := cutFields(head)
	status, err := strconv.Atoi(string(line))
	if err != nil || len(line) != 3 {
		return res, fmt.Errorf("%w: result %d begins with %.64q: want a status", ErrMalformed, number, line)
	}
	return Result{number, status, fields, body}, nil
}

func cutFields(head []byte) (line []byte, fields Fields) {
	if end := bytes.IndexByte(head, '\n'); end >= 0 {
		return head[:end], head[end:]
	}
	return head, nil
}

// read reads a frame of at most limit bytes. It allocates no more than trusted bytes before they have arrived.
func read(r *bufio.Reader, limit, trusted int, allocate func(n int) []byte) (number uint64, head, body []byte, err error) {
	fixed, err := r.Peek(fixedBytes)
	if err != nil {
		if len(fixed) > 0 {
			err = unexpected(err)
		}
		return 0, nil, nil, err
	}
	size := int64(binary.BigEndian.Uint32(fixed)) + sizeBytes - fixedBytes
	number = binary.BigEndian.Uint64(fixed[sizeBytes:])
	inHead := int64(binary.BigEndian.Uint16(fixed[sizeBytes+8:]))
	if size < inHead || size > int64(limit) {
		return 0, nil, nil, fmt.Errorf("%w: the head of frame %d has %d bytes, and with the body %d, of at most %d", ErrMalformed, number, inHead, size, limit)
	}
	_, _ = r.Discard(fixedBytes) // it is there
	whole, err := readWhole(r, int(size), trusted, allocate)
	if err != nil {
		return 0, nil, nil, unexpected(err)
	}
	return number, whole[:inHead:inHead], whole[inHead:], nil
}

func readWhole(r *bufio.Reader, size, trusted int, allocate func(n int) []byte) ([]byte, error) {
	if size <= trusted {
		whole := allocate(size)
		_, err := io.ReadFull(r, whole)
		return whole, err
	}
	var whole bytes.Buffer
	_, err := io.CopyN(&whole, r, int64(size))
	return whole.Bytes(), err
}

// unexpected converts io.EOF for a stream that ends inside a frame.
func unexpected(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// Ready reports whether the next frame can be read from r without waiting.
func Ready(r *bufio.Reader) bool {
	if r.Buffered() < sizeBytes {
		return false
	}
	size, err := r.Peek(sizeBytes)
	return err == nil && r.Buffered()-sizeBytes >= int(binary.BigEndian.Uint32(size))
}
