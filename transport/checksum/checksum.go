// Package checksum detects damage to a stream of bytes. TCP's own checksum has 16 bits, and misses
// some faults of network cards and switches. TLS makes this package unnecessary.
//
// A [Writer] splits the stream into frames:
//
//	marker    1 byte   [Marker]
//	size      2 bytes  of the data, at most 16 KiB
//	inverse   2 bytes  the size with all bits inverted
//	checksum  4 bytes  CRC-32C of all data in the stream, up to the end of this frame
//	data
//
// Numbers are big endian. A [Reader] returns only data that it has verified. It verifies a size before
// it waits for that many bytes, so damage never makes it wait or allocate more.
package checksum

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"net"
	"slices"
)

// Marker is the first byte of a stream, by which a receiver can tell it from other protocols.
const Marker byte = 0xfd

// ErrDamaged means that the bytes received are not those that were sent.
var ErrDamaged = errors.New("checksum mismatch: data was damaged in transit")

const (
	headerLen = 9

	// maxData is the size of a TLS record. On a thin link, a larger frame would hold back its data for
	// long.
	maxData = 16 << 10

	// maxBatch is the most data that one system call carries.
	maxBatch  = 16 * maxData
	maxBuffer = maxBatch + maxBatch/maxData*headerLen
	minBuffer = 1 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A Writer adds checksums to a stream. It holds nothing back, and so needs no flush. It is not safe for
// concurrent use.
type Writer struct {
	w   io.Writer
	sum uint32
	buf []byte
	err error
}

// NewWriter returns a writer whose frames go to w.
func NewWriter(w io.Writer) *Writer { return &Writer{w: w} }

// Write implements io.Writer. After an error, all writes fail.
func (w *Writer) Write(p []byte) (n int, err error) {
	for n < len(p) && w.err == nil {
		batch := p[n:min(len(p), n+maxBatch)]
		if w.err = w.write(batch); w.err == nil {
			n += len(batch)
		}
	}
	return n, w.err
}

// write sends a batch with one call.
func (w *Writer) write(batch []byte) error {
	w.buf = w.buf[:0]
	if socket, ok := w.w.(*net.TCPConn); ok && len(batch) > maxData { // it gathers the parts without a copy
		parts := make(net.Buffers, 0, 2*maxBatch/maxData)
		for data := range slices.Chunk(batch, maxData) {
			w.appendHeader(data)
			parts = append(parts, w.buf[len(w.buf)-headerLen:], data)
		}
		_, err := parts.WriteTo(socket)
		return err
	}
	for data := range slices.Chunk(batch, maxData) {
		w.appendHeader(data)
		w.buf = append(w.buf, data...)
	}
	_, err := w.w.Write(w.buf)
	return err
}

func (w *Writer) appendHeader(data []byte) {
	w.sum = crc32.Update(w.sum, castagnoli, data)
	w.buf = append(w.buf, Marker)
	w.buf = binary.BigEndian.AppendUint16(w.buf, uint16(len(data)))
	w.buf = binary.BigEndian.AppendUint16(w.buf, ^uint16(len(data)))
	w.buf = binary.BigEndian.AppendUint32(w.buf, w.sum)
}

// A Reader verifies the stream of a [Writer]. It is not safe for concurrent use.
type Reader struct {
	r       io.Reader
	sum     uint32
	damaged bool

	buf      []byte
	verified []byte // in buf: data that Read has not returned yet
	pending  []byte // in buf: what has arrived after that
	filled   bool   // the last read of r filled buf
	err      error  // of that read, until Read has returned it
}

// NewReader returns a reader of the frames in r. It may read ahead.
func NewReader(r io.Reader) *Reader { return &Reader{r: r} }

// Read implements io.Reader. It returns all data before a damaged frame, and from then on
// [ErrDamaged]. After another error, such as a timeout, it can be called again.
func (r *Reader) Read(p []byte) (n int, err error) {
	for n < len(p) {
		switch {
		case len(r.verified) > 0 || r.verifyNext():
			copied := copy(p[n:], r.verified)
			r.verified, n = r.verified[copied:], n+copied
		case n > 0:
			return n, nil
		case r.damaged:
			return 0, ErrDamaged
		case r.err == io.EOF && len(r.pending) > 0: //nolint:errorlint // io.Reader does not wrap it
			return 0, io.ErrUnexpectedEOF
		case r.err != nil:
			err, r.err = r.err, nil
			return 0, err
		default:
			r.fill()
		}
	}
	return n, nil
}

// verifyNext reports whether the next frame has arrived intact, and if so moves its data to verified.
func (r *Reader) verifyNext() bool {
	if r.damaged || len(r.pending) < headerLen {
		return false
	}
	size, inverse := binary.BigEndian.Uint16(r.pending[1:]), binary.BigEndian.Uint16(r.pending[3:])
	end := headerLen + int(size)
	if r.damaged = r.pending[0] != Marker || size != ^inverse || size > maxData; r.damaged || len(r.pending) < end {
		return false
	}
	data := r.pending[headerLen:end]
	r.sum = crc32.Update(r.sum, castagnoli, data)
	if r.damaged = r.sum != binary.BigEndian.Uint32(r.pending[5:]); r.damaged {
		return false
	}
	r.verified, r.pending = data, r.pending[end:]
	return true
}

// fill reads once. The buffer grows with the traffic, because most connections carry little.
func (r *Reader) fill() {
	if r.buf == nil || r.filled && len(r.buf) < maxBuffer {
		r.buf = make([]byte, min(max(4*len(r.buf), minBuffer), maxBuffer))
	}
	kept := copy(r.buf, r.pending)
	n, err := r.r.Read(r.buf[kept:])
	r.pending, r.filled, r.err = r.buf[:kept+n], kept+n == len(r.buf), err
}
