package tcp

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

// After the handshake, the format is that of raft.NetworkTransport. A
// request is one byte for its kind and a MessagePack map; a snapshot's data follows its request. A
// response is a string, which is the error or empty, and a map. progress.go adds to this format,
// and checksums.go wraps it.
const (
	appendEntries byte = iota
	requestVote
	installSnapshot
	timeoutNow
	requestPreVote

	// notice is keyval's addition: an AppendEntries request that gets no response.
	notice byte = 0x40
)

// bufferSize is the size of the buffers that requests are written to and read from.
const bufferSize = 256 << 10

// msgpackHandle returns the MessagePack settings of raft.NetworkTransport.
func msgpackHandle() *codec.MsgpackHandle {
	h := new(codec.MsgpackHandle)
	h.TimeNotBuiltin = true
	return h
}

// A stream reads and writes the messages of one connection. One goroutine may read while another
// writes.
type stream struct {
	in      *bufio.Reader
	parser  parser
	decoder *codec.Decoder

	out     *bufio.Writer
	printer printer
	encoder *codec.Encoder
}

// newStream returns a stream that reads messages of up to limit bytes, which r must enforce.
func newStream(r io.Reader, w io.Writer, readBuffer, writeBuffer int, limit int64) *stream {
	s := &stream{in: bufio.NewReaderSize(r, readBuffer), out: bufio.NewWriterSize(w, writeBuffer)}
	s.printer.w = s.out
	h := msgpackHandle()
	h.MaxInitLen = int(min(limit, math.MaxInt32)) // by default, it copies a value again for every 256 KiB that it reads
	s.decoder, s.encoder = codec.NewDecoder(s.in, h), codec.NewEncoder(s.out, h)
	return s
}

// writeRequest sends a request, followed by data unless that is nil.
func (s *stream) writeRequest(kind byte, request any, data io.Reader) error {
	_ = s.out.WriteByte(kind) // Flush returns the error
	if r, ok := request.(*raft.AppendEntriesRequest); ok {
		codeRequest(&s.printer, r)
	} else if err := s.encoder.Encode(request); err != nil {
		return err
	}
	if data != nil {
		if _, err := io.Copy(s.out, data); err != nil {
			return err
		}
	}
	return s.out.Flush()
}

// readRequest reads the request that follows a kind.
func (s *stream) readRequest(request any) error {
	if r, ok := request.(*raft.AppendEntriesRequest); ok {
		if s.parse(func(c coder) { codeRequest(c, r) }) {
			return nil
		}
		*r = raft.AppendEntriesRequest{}
	}
	return s.decoder.Decode(request)
}

func (s *stream) writeResponse(r raft.RPCResponse) error {
	if appended, ok := r.Response.(*raft.AppendEntriesResponse); ok && appended != nil && r.Error == nil {
		codeResponse(&s.printer, appended)
		return s.out.Flush()
	}
	refusal := ""
	if r.Error != nil {
		refusal = r.Error.Error()
	}
	if err := errors.Join(s.encoder.Encode(refusal), s.encoder.Encode(r.Response)); err != nil {
		return err
	}
	return s.out.Flush()
}

// readResponse reads a response. refusal is the peer's error; err means that the stream is broken.
func (s *stream) readResponse(response any) (refusal, err error) {
	if r, ok := response.(*raft.AppendEntriesResponse); ok && s.parse(func(c coder) { codeResponse(c, r) }) {
		return nil, nil
	}
	var text string
	if err := s.decoder.Decode(&text); err != nil {
		return nil, err
	}
	if err := s.decoder.Decode(response); err != nil || text == "" {
		return nil, err
	}
	return errors.New(text), nil
}

// parse reads a message that has arrived whole and in the usual form. Otherwise it returns false
// and consumes nothing, which leaves the message and any error to go-msgpack.
func (s *stream) parse(message func(coder)) bool {
	buffered, _ := s.in.Peek(s.in.Buffered()) // cannot fail
	s.parser = parser{rest: buffered}
	if message(&s.parser); s.parser.failed {
		return false
	}
	_, _ = s.in.Discard(len(buffered) - len(s.parser.rest)) // cannot fail
	return true
}

// A coder writes or reads the values of a message. AppendEntries and its response, which every write
// sends, are coded by hand to the same bytes as go-msgpack's. Its reflection would cost a quiet
// cluster more than the system calls that carry the message.
type coder interface {
	literal(string)
	number(*uint64)
	version(*raft.ProtocolVersion)
	logType(*raft.LogType)
	bool(*bool)
	bytes(*[]byte)
	time(*time.Time)
	entries(*[]*raft.Log)
}

// The literals below are the header of a map, and the names of its fields in alphabetical order.

func codeRequest(c coder, r *raft.AppendEntriesRequest) {
	c.literal("\x89\xa4Addr")
	c.bytes(&r.Addr)
	c.literal("\xa7Entries")
	c.entries(&r.Entries)
	c.literal("\xa2ID")
	c.bytes(&r.ID)
	c.literal("\xa6Leader")
	c.bytes(&r.Leader) //nolint:staticcheck // deprecated, and still sent
	c.literal("\xb1LeaderCommitIndex")
	c.number(&r.LeaderCommitIndex)
	c.literal("\xacPrevLogEntry")
	c.number(&r.PrevLogEntry)
	c.literal("\xabPrevLogTerm")
	c.number(&r.PrevLogTerm)
	c.literal("\xafProtocolVersion")
	c.version(&r.ProtocolVersion)
	c.literal("\xa4Term")
	c.number(&r.Term)
}

func codeEntry(c coder, l *raft.Log) {
	c.literal("\x86\xaaAppendedAt")
	c.time(&l.AppendedAt)
	c.literal("\xa4Data")
	c.bytes(&l.Data)
	c.literal("\xaaExtensions")
	c.bytes(&l.Extensions)
	c.literal("\xa5Index")
	c.number(&l.Index)
	c.literal("\xa4Term")
	c.number(&l.Term)
	c.literal("\xa4Type")
	c.logType(&l.Type)
}

// codeResponse codes the empty error too.
func codeResponse(c coder, r *raft.AppendEntriesResponse) {
	c.literal("\xa0\x87\xa4Addr")
	c.bytes(&r.Addr)
	c.literal("\xa2ID")
	c.bytes(&r.ID)
	c.literal("\xa7LastLog")
	c.number(&r.LastLog)
	c.literal("\xaeNoRetryBackoff")
	c.bool(&r.NoRetryBackoff)
	c.literal("\xafProtocolVersion")
	c.version(&r.ProtocolVersion)
	c.literal("\xa7Success")
	c.bool(&r.Success)
	c.literal("\xa4Term")
	c.number(&r.Term)
}

// The first bytes of MessagePack values.
const (
	fixList   = 0x90
	fixText   = 0xa0
	packNil   = 0xc0
	packFalse = 0xc2
	packTrue  = 0xc3
	uint8At   = 0xcc // followed by the forms for 16, 32 and 64 bits
	int64At   = 0xd3
	text16    = 0xda // followed by the form for 32 bits
	list16    = 0xdc // likewise
)

// printer is the coder that writes. Flushing w returns any error.
type printer struct{ w *bufio.Writer }

func (p *printer) literal(s string) { _, _ = p.w.WriteString(s) }

// head writes a first byte, and n in the given number of bytes.
func (p *printer) head(first byte, n uint64, size int) {
	var wide [8]byte
	binary.BigEndian.PutUint64(wide[:], n)
	_, _ = p.w.Write(append(append(p.w.AvailableBuffer(), first), wide[8-size:]...))
}

func (p *printer) number(v *uint64) {
	switch n := *v; {
	case n <= math.MaxInt8:
		p.head(byte(n), 0, 0)
	case n <= math.MaxUint8:
		p.head(uint8At, n, 1)
	case n <= math.MaxUint16:
		p.head(uint8At+1, n, 2)
	case n <= math.MaxUint32:
		p.head(uint8At+2, n, 4)
	default:
		p.head(uint8At+3, n, 8)
	}
}

func (p *printer) version(v *raft.ProtocolVersion) {
	if n := uint64(*v); n <= math.MaxInt8 {
		p.head(byte(n), 0, 0)
	} else {
		p.head(int64At, n, 8)
	}
}

func (p *printer) logType(v *raft.LogType) {
	n := uint64(*v)
	p.number(&n)
}

func (p *printer) bool(v *bool) {
	if *v {
		p.head(packTrue, 0, 0)
	} else {
		p.head(packFalse, 0, 0)
	}
}

// length writes the header of a text or list. Up to maxFixed, n is part of the first byte.
func (p *printer) length(n int, isNil bool, fixed, wide byte, maxFixed int) {
	switch {
	case isNil:
		p.head(packNil, 0, 0)
	case n <= maxFixed:
		p.head(fixed|byte(n), 0, 0)
	case n <= math.MaxUint16:
		p.head(wide, uint64(n), 2)
	default:
		p.head(wide+1, uint64(n), 4)
	}
}

func (p *printer) bytes(v *[]byte) {
	p.length(len(*v), *v == nil, fixText, text16, 31)
	_, _ = p.w.Write(*v)
}

func (p *printer) time(v *time.Time) {
	var buf [maxTime]byte
	b, err := v.AppendBinary(buf[:0])
	if err != nil { // only a zone's offset can be out of range
		b, _ = v.UTC().AppendBinary(buf[:0])
	}
	_, _ = p.w.Write(append(append(p.w.AvailableBuffer(), fixText|byte(len(b))), b...))
}

func (p *printer) entries(v *[]*raft.Log) {
	p.length(len(*v), *v == nil, fixList, list16, 15)
	for _, l := range *v {
		codeEntry(p, l)
	}
}

// parser is the coder that reads. It fails on a form that the printer does not write, and at the end
// of its input.
type parser struct {
	rest   []byte
	failed bool
}

func (p *parser) fail() { p.rest, p.failed = nil, true }

// take returns the next n bytes, or nil if the parser has failed.
func (p *parser) take(n uint64) []byte {
	if n > uint64(len(p.rest)) {
		p.fail()
		return nil
	}
	b := p.rest[:n]
	p.rest = p.rest[n:]
	return b
}

// uint reads a number of the given size in bytes.
func (p *parser) uint(size uint64) (n uint64) {
	for _, b := range p.take(size) {
		n = n<<8 | uint64(b)
	}
	return n
}

func (p *parser) literal(s string) {
	if string(p.take(uint64(len(s)))) != s {
		p.fail()
	}
}

func (p *parser) number(v *uint64) {
	switch first := p.uint(1); {
	case first <= math.MaxInt8:
		*v = first
	case first >= uint8At && first <= uint8At+3:
		*v = p.uint(1 << (first - uint8At))
	default:
		p.fail()
	}
}

// small reads a number that fits in the first byte.
func (p *parser) small() byte {
	n := p.uint(1)
	if n > math.MaxInt8 {
		p.fail()
	}
	return byte(n)
}

func (p *parser) version(v *raft.ProtocolVersion) { *v = raft.ProtocolVersion(p.small()) }

func (p *parser) logType(v *raft.LogType) { *v = raft.LogType(p.small()) }

func (p *parser) bool(v *bool) {
	first := p.uint(1)
	if *v = first == packTrue; !*v && first != packFalse {
		p.fail()
	}
}

// length is the inverse of [printer.length].
func (p *parser) length(fixed, wide, maxFixed uint64) (n uint64, isNil bool) {
	switch first := p.uint(1); {
	case first >= fixed && first <= fixed+maxFixed:
		return first - fixed, false
	case first == wide || first == wide+1:
		return p.uint(2 << (first - wide)), false
	case first != packNil:
		p.fail()
	}
	return 0, true
}

func (p *parser) bytes(v *[]byte) {
	*v = nil
	if n, isNil := p.length(fixText, text16, 31); !isNil {
		*v = bytes.Clone(p.take(n))
	}
}

func (p *parser) time(v *time.Time) {
	if n, _ := p.length(fixText, text16, 31); v.UnmarshalBinary(p.take(n)) != nil {
		p.fail()
	}
}

func (p *parser) entries(v *[]*raft.Log) {
	const minEntry = 50 // bytes, so that a wrong length allocates little
	n, isNil := p.length(fixList, list16, 15)
	if n > uint64(len(p.rest)/minEntry) {
		p.fail()
	}
	if *v = nil; isNil || p.failed {
		return
	}
	*v = make([]*raft.Log, n)
	for i := range *v {
		(*v)[i] = new(raft.Log)
		codeEntry(p, (*v)[i])
	}
}
