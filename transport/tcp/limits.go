package tcp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"
)

// incoming is a connection that carries a peer's requests. It adds the size limit and
// deadline that the decoder lacks.
type incoming struct {
	net.Conn
	requests    requests
	readTimeout time.Duration
	timed       bool
	reporter    *reporter
}

// Read waits indefinitely for a request to start, but applies a deadline to the rest,
// because Raft's main loop may be blocked reading a snapshot.
func (c *incoming) Read(p []byte) (int, error) {
	if midRequest := c.requests.midRequest(); midRequest || c.timed {
		var deadline time.Time
		if midRequest {
			deadline = time.Now().Add(c.readTimeout)
		}
		if err := c.SetReadDeadline(deadline); err != nil {
			return 0, err
		}
		c.timed = midRequest
	}
	n, err := c.Conn.Read(p)
	if bad := c.requests.follow(p[:n]); bad != nil {
		return 0, fmt.Errorf("%s %w", c.RemoteAddr(), bad)
	}
	if c.requests.marked > 0 {
		c.reporter.note(c.requests.marked)
		c.requests.marked = 0
	}
	return n, err
}

// maxResponseBytes is far larger than the responses to all in-flight requests together.
const maxResponseBytes = 1 << 20

// outgoing is a dialed connection, which carries a peer's responses.
type outgoing struct {
	net.Conn
	got atomic.Int64 // bytes read since the last write
}

func (c *outgoing) Write(p []byte) (int, error) {
	c.got.Store(0)
	return c.Conn.Write(p)
}

func (c *outgoing) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.got.Add(int64(n)) > maxResponseBytes {
		return 0, fmt.Errorf("%s sent an answer of more than %d bytes", c.RemoteAddr(), maxResponseBytes)
	}
	return n, err
}

// requests tracks the framing of the stream of requests from a peer: one byte for the
// request type, then a MessagePack map from field names to values, and for a snapshot as
// many more bytes as its Size field specifies. go-msgpack trusts any length and
// allocates for it, even before the data arrives. requests bounds each request, so that a
// misbehaving member cannot exhaust memory.
type requests struct {
	limit  int64 // maximum size of a request, excluding any snapshot
	marked int64 // counts the bytes of requests that ask for reports

	size   int64 // bytes of the current request so far; 0 between requests
	kind   byte
	values int // values started in the current request

	// fields counts the keys and values of the request's map that have not started, and
	// is -1 before the map starts. within counts those nested in the current one.
	fields int64
	within uint64

	head   []byte // the header of the next value, as far as received
	rest   uint64 // remaining bytes of the current value
	text   []byte // the last value, if it was a string that could be a field name
	naming bool   // the current value is such a string
	stream int64  // remaining snapshot bytes after the request
}

const (
	// maxValues bounds the values in a request, because each may decode to a hundred
	// times its encoded size. The largest request a node sends has 4,096 entries of 7
	// fields.
	maxValues = 1 << 17

	// sizeField is the field of an InstallSnapshot request that says how many bytes follow.
	sizeField = "Size"

	// timeField is the field of an entry that holds a time, in up to maxTime bytes.
	timeField = "AppendedAt"
	maxTime   = 32
)

var errNoRequest = errors.New("sent data that is not a Raft request")

// midRequest reports whether the peer is in the middle of a request or snapshot.
func (r *requests) midRequest() bool { return r.size > 0 || r.stream > 0 }

// follow consumes the next bytes of the stream.
func (r *requests) follow(p []byte) error {
	for len(p) > 0 {
		var n int
		switch {
		case r.size == 0 && r.stream > 0:
			n = int(min(r.stream, int64(len(p))))
			r.stream -= int64(n)
			r.count(n)
			p = p[n:]
			continue
		case r.size == 0:
			n = 1
			r.kind, r.fields, r.values = p[0], -1, 0
		case r.rest > 0:
			n = int(min(r.rest, uint64(len(p))))
			r.rest -= uint64(n)
			if r.naming {
				r.text = append(r.text, p[:n]...)
			}
		default:
			n = 1
			r.head = append(r.head, p[0])
			if len(r.head) == 1+numberLen(r.head[0]) {
				if err := r.begin(parseHead(r.head)); err != nil {
					return err
				}
				r.head = r.head[:0]
			}
		}
		p = p[n:]
		r.count(n)
		if r.size += int64(n); r.size > r.limit {
			return fmt.Errorf("sent a request of more than %d bytes, the limit set by the message option", r.limit)
		}
		if r.fields == 0 && r.within == 0 && r.rest == 0 && len(r.head) == 0 {
			r.size = 0
		}
	}
	return nil
}

func (r *requests) count(n int) {
	if r.kind&withReports != 0 {
		r.marked += int64(n)
	}
}

// begin is called with every value.
func (r *requests) begin(v value) error {
	if r.values++; r.values > maxValues || v.isList && v.children > maxValues {
		return fmt.Errorf("sent a request of more than %d values", maxValues)
	}
	if r.fields < 0 {
		if !v.isMap {
			return errNoRequest
		}
		r.fields = int64(v.children)
		return nil
	}
	if r.unexpected(v) {
		return errNoRequest
	}
	if r.within > 0 {
		r.within--
	} else if r.fields--; r.fields%2 == 0 && r.kind&^withReports == installSnapshot && string(r.text) == sizeField {
		r.stream = max(v.number, 0)
	}
	r.text = r.text[:0]
	r.naming = v.isText && v.rest <= uint64(len(timeField))
	r.within += v.children
	r.rest = v.rest
	return nil
}

// unexpected reports whether v is something that Raft's decoder accepts but Raft never sends.
// That includes a list in place of a name or an entry, which would hide its contents from
// these checks.
func (r *requests) unexpected(v value) bool {
	isName := r.within == 0 && r.fields%2 == 0
	switch {
	case v.isExtension && v.rest > maxTime:
		return true
	case r.within > 0:
		return v.isList || string(r.text) == timeField && v.rest > maxTime
	case isName:
		return !v.isText
	}
	return string(r.text) == sizeField && !v.isNumber
}

// value is the decoded header of a MessagePack value.
type value struct {
	rest     uint64 // bytes that follow the head
	children uint64 // values that follow it
	number   int64

	isMap, isList, isText, isNumber, isExtension bool
}

// numberLen is how many bytes of a length or an integer follow the first byte.
func numberLen(first byte) int {
	switch first {
	case 0xc4, 0xc7, 0xcc, 0xd0, 0xd9:
		return 1
	case 0xc5, 0xc8, 0xcd, 0xd1, 0xda, 0xdc, 0xde:
		return 2
	case 0xc6, 0xc9, 0xce, 0xd2, 0xdb, 0xdd, 0xdf:
		return 4
	case 0xcf, 0xd3:
		return 8
	}
	return 0
}

// parseHead follows github.com/msgpack/msgpack/blob/master/spec.md.
func parseHead(head []byte) value {
	var wide [8]byte
	copy(wide[8-len(head)+1:], head[1:])
	n := binary.BigEndian.Uint64(wide[:])
	switch first := head[0]; {
	case first <= 0x7f:
		return value{number: int64(first), isNumber: true}
	case first <= 0x8f:
		return value{children: 2 * uint64(first&0x0f), isMap: true}
	case first <= 0x9f:
		return value{children: uint64(first & 0x0f), isList: true}
	case first <= 0xbf:
		return value{rest: uint64(first & 0x1f), isText: true}
	case first >= 0xc4 && first <= 0xc6, first >= 0xd9 && first <= 0xdb: // bin, str
		return value{rest: n, isText: true}
	case first >= 0xc7 && first <= 0xc9: // ext, with a byte for its type
		return value{rest: n + 1, isExtension: true}
	case first == 0xca, first == 0xcb: // float
		return value{rest: 4 << (first - 0xca)}
	case first >= 0xcc && first <= 0xcf: // uint
		return value{number: int64(n), isNumber: true}
	case first >= 0xd0 && first <= 0xd3: // int
		unused := 64 - 8*(len(head)-1)
		return value{number: int64(n<<unused) >> unused, isNumber: true}
	case first >= 0xd4 && first <= 0xd8: // fixext, likewise
		return value{rest: 1 + 1<<(first-0xd4), isExtension: true}
	case first == 0xdc, first == 0xdd: // array
		return value{children: n, isList: true}
	case first == 0xde, first == 0xdf: // map
		return value{children: 2 * n, isMap: true}
	}
	return value{} // nil, bool, negative fixint
}
