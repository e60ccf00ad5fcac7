package tcp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"
)

// incoming is a connection that a peer's requests come in on. raft reads them
// without a limit or a deadline.
type incoming struct {
	net.Conn
	requests requests
	patience time.Duration
	timed    bool
}

// Read waits for ever for a request to begin, but not for its rest: raft's main
// loop may be what waits for that of a snapshot.
func (c *incoming) Read(p []byte) (int, error) {
	if amid := c.requests.amid(); amid || c.timed {
		var deadline time.Time
		if amid {
			deadline = time.Now().Add(c.patience)
		}
		if err := c.SetReadDeadline(deadline); err != nil {
			return 0, err
		}
		c.timed = amid
	}
	n, err := c.Conn.Read(p)
	if bad := c.requests.follow(p[:n]); bad != nil {
		return 0, fmt.Errorf("%s %w", c.RemoteAddr(), bad)
	}
	return n, err
}

// maxAnswer is far more than the answers to all requests that are in flight.
const maxAnswer = 1 << 20

// outgoing is a connection that a peer's answers come back on.
type outgoing struct {
	net.Conn
	got atomic.Int64 // bytes since the last that were sent

	// retired says that no request may begin here any more. A pipeline looks by itself.
	retired   atomic.Bool
	pipelined bool
}

// Write refuses only what begins a request: on a connection of raft's pool that is what
// follows an answer.
func (c *outgoing) Write(p []byte) (int, error) {
	if c.retired.Load() && !c.pipelined && c.got.Load() > 0 {
		return 0, errRetired
	}
	c.got.Store(0)
	return c.Conn.Write(p)
}

func (c *outgoing) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.got.Add(int64(n)) > maxAnswer {
		return 0, fmt.Errorf("%s sent an answer of more than %d bytes", c.RemoteAddr(), maxAnswer)
	}
	return n, err
}

// requests follows what an introduced peer sends, as raft reads it: a byte that
// says of what kind a request is, then a map in MessagePack from the names of its
// fields to their values, and after that of a snapshot as many bytes as its field
// Size says. raft's decoder takes memory for whatever comes, and for a time even for
// what does not: it believes any length. Here a request has an end, so that a member
// that went mad cannot take all that there is.
type requests struct {
	limit int64 // bytes of one request, without the snapshot

	size   int64 // of this request so far; 0 between two
	kind   byte
	values int // that have begun in it

	// The request's map: how many of its names and values have not begun, or -1
	// before it has; and how many have not within the one that has.
	fields int64
	within uint64

	head   []byte // of the value that begins, as far as it came
	rest   uint64 // bytes of a value that are still to come
	text   []byte // the last value, if it was one and could be the name of a field
	naming bool   // the rest is such a text
	stream int64  // bytes of a snapshot that follow the request, or are still to come
}

const (
	// maxValues is what a request holds at most. Each may take a hundred times the
	// memory that it has bytes. The largest that raft sends has 1,024 entries of 7
	// fields.
	maxValues = 1 << 17

	// installSnapshot is rpcInstallSnapshot in raft's net_transport.go, and
	// sizeField the field of its request that says how many bytes follow.
	installSnapshot = 2
	sizeField       = "Size"

	// timeField is the field of an entry that holds a time, in up to maxTime bytes.
	timeField = "AppendedAt"
	maxTime   = 32
)

var errNoRequest = errors.New("sent what is no request of Raft")

// amid says whether more has to come before the peer is done.
func (r *requests) amid() bool { return r.size > 0 || r.stream > 0 }

// follow takes the next bytes.
func (r *requests) follow(p []byte) error {
	for len(p) > 0 {
		var n int
		switch {
		case r.size == 0 && r.stream > 0:
			n = int(min(r.stream, int64(len(p))))
			r.stream -= int64(n)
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
		if r.size += int64(n); r.size > r.limit {
			return fmt.Errorf("sent a request of more than %d bytes, the limit of the option message", r.limit)
		}
		if r.fields == 0 && r.within == 0 && r.rest == 0 && len(r.head) == 0 {
			r.size = 0
		}
	}
	return nil
}

// begin is called with every value.
func (r *requests) begin(v value) error {
	if r.values++; r.values > maxValues {
		return fmt.Errorf("sent a request of more than %d values", maxValues)
	}
	if r.fields < 0 {
		if !v.isMap {
			return errNoRequest
		}
		r.fields = int64(v.children)
		return nil
	}
	if r.odd(v) {
		return errNoRequest
	}
	if r.within > 0 {
		r.within--
	} else if r.fields--; r.fields%2 == 0 && r.kind == installSnapshot && string(r.text) == sizeField {
		r.stream = max(v.number, 0)
	}
	r.text = r.text[:0]
	r.naming = v.isText && v.rest <= uint64(len(timeField))
	r.within += v.children
	r.rest = v.rest
	return nil
}

// odd says whether v is what raft's decoder takes and raft never sends. Lists are
// among it where they could stand for a name or an entry, which would be hidden from
// here.
func (r *requests) odd(v value) bool {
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

// value is what the head of a MessagePack value says of it.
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
