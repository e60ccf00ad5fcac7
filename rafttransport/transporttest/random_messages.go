package transporttest

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/hashicorp/raft"
)

// A message is one attempt to send a request of a step, with the response that it is to get.
type message struct {
	stream *stream
	*step
	i        int // its position in the step
	place        // in the log
	header   raft.RPCHeader
	receiver raft.Server
	created  time.Time
	fault    fault
	resp     any

	returned <-chan struct{}        // closed when the sender has stopped waiting
	answered atomic.Bool            // the request has arrived intact, and resp was passed to the transport
	read     atomic.Bool            // its future was read
	intact   atomic.Pointer[func()] // see [stream.lend]; until its future is read
	cached   atomic.Pointer[contents]
}

// A place tells the requests of a step apart. Those with the same place are equal.
type place struct {
	after   uint64
	entries int
}

// isHeartbeat is also true of a request without entries at the start of the log.
func (m *message) isHeartbeat() bool {
	return m.op == opHeartbeat || m.op <= opPipeline && m.place == place{}
}

// contents are a request and its snapshot.
type contents struct {
	req  any
	data []byte
}

// identify returns the term and the place of a request.
func identify(req any) (term uint64, at place) {
	switch req := req.(type) {
	case *raft.AppendEntriesRequest:
		return req.Term, place{req.PrevLogEntry, len(req.Entries)}
	case *raft.InstallSnapshotRequest:
		return req.Term, place{after: req.LastLogIndex}
	case *raft.RequestVoteRequest:
		return req.Term, place{}
	case *raft.RequestPreVoteRequest:
		return req.Term, place{}
	}
	return 0, place{}
}

// details returns the random numbers for one detail of a step, such as an entry.
func (s *step) details(of uint64) *rand.Rand { return rand.New(rand.NewPCG(s.seed, of)) }

// Each 8 bytes of data hold the number of their step, their field and their position. A
// multiplication makes them look random, and its inverse recovers them.
const (
	scramble, unscramble  = 0x9e3779b97f4a7c15, 0xf1de83e19937733d
	stepShift, fieldShift = 52, 24
)

func (s *step) stamp(field uint64, size int) []byte {
	if size == 0 {
		return nil
	}
	b := make([]byte, size+7)
	word := (uint64(s.number)<<stepShift | field<<fieldShift) * scramble
	for at := 0; at < size && (at < 16 || !s.blank); at += 8 {
		binary.BigEndian.PutUint64(b[at:], word)
		word += scramble
	}
	return b[:size:size]
}

// sameBytes says where got differs, and whose bytes are there instead.
func sameBytes(what string, got, want []byte) error {
	if bytes.Equal(got, want) {
		return nil
	}
	at := 0
	for at < min(len(got), len(want)) && got[at] == want[at] {
		at++
	}
	whose := ""
	for i := at; i < at+8 && i+16 <= len(got); i++ {
		if word := binary.BigEndian.Uint64(got[i:]) * unscramble; word+1 == binary.BigEndian.Uint64(got[i+8:])*unscramble {
			whose = fmt.Sprintf(", where it has bytes from offset %d of data of step %d", word%(1<<fieldShift)*8, word>>stepShift)
		}
	}
	return fmt.Errorf("%s has %d bytes for the %d that were sent, and differs from byte %d on%s", what, len(got), len(want), at, whose)
}

// sizeOf returns the size of the nth entry or snapshot.
func (s *step) sizeOf(n uint64, r *rand.Rand) int {
	switch s.spread {
	case upTo:
		return []int{0, r.IntN(s.size + 1), r.IntN(s.size + 1), s.size}[r.IntN(4)]
	case falling:
		return s.size - int(n%uint64(s.size+1))
	}
	return s.size
}

// termAt returns the term of the entry at index. The log begins with entries of an earlier term.
func (s *step) termAt(index uint64) uint64 {
	switch {
	case index == 0:
		return 0
	case index <= s.prev+s.seed%uint64(2*s.entries):
		return s.term - 1
	}
	return s.term
}

// entry returns the same entry for every peer, as Raft's log does.
func (s *step) entry(index uint64) *raft.Log {
	n, r := index-s.prev-1, s.details(index)
	size, extensions := s.sizeOf(n, r), 0
	if r.IntN(4) == 0 && s.spread != falling {
		extensions = scaled(r, size/2+1) - 1
	}
	l := &raft.Log{
		Index: index, Term: s.termAt(index), Type: raft.LogType(r.IntN(2) * r.IntN(int(raft.LogConfiguration)+1)),
		Data: s.stamp(2*n, size-extensions), Extensions: s.stamp(2*n+1, extensions),
	}
	if r.IntN(8) > 0 {
		l.AppendedAt = time.Unix(1_700_000_000+r.Int64N(1e9), r.Int64N(1e9))
	}
	return l
}

// build returns a new copy of the request, as Raft would fill it in.
//
//nolint:staticcheck // Raft still sends Leader and Candidate
func (m *message) build() *contents {
	h := m.header
	h.ID, h.Addr = bytes.Clone(h.ID), bytes.Clone(h.Addr)
	legacy, r := append(m.stamp(0, 8), h.Addr...), m.details(m.after) // EncodePeer may return any bytes
	switch m.op {
	case opHeartbeat:
		return &contents{req: &raft.AppendEntriesRequest{RPCHeader: h, Term: m.term, Leader: legacy}}
	case opVote:
		return &contents{req: &raft.RequestVoteRequest{
			RPCHeader: h, Term: m.term, Candidate: legacy, LastLogIndex: m.prev, LastLogTerm: m.termAt(m.prev), LeadershipTransfer: m.seed%2 == 0,
		}}
	case opPreVote:
		return &contents{req: &raft.RequestPreVoteRequest{RPCHeader: h, Term: m.term, LastLogIndex: m.prev, LastLogTerm: m.termAt(m.prev)}}
	case opTimeoutNow:
		return &contents{req: &raft.TimeoutNowRequest{RPCHeader: h}}
	case opSnapshot:
		n := m.after - m.prev - 1
		data := m.stamp(3*n, m.sizeOf(n, r))
		return &contents{&raft.InstallSnapshotRequest{
			RPCHeader: h, SnapshotVersion: raft.SnapshotVersionMax, Term: m.term, Leader: legacy, LastLogIndex: m.after, LastLogTerm: m.termAt(m.after),
			Peers: m.stamp(3*n+1, r.IntN(2)*r.IntN(100)), Configuration: m.stamp(3*n+2, scaled(r, 8<<10)), ConfigurationIndex: 1 + r.Uint64N(m.after),
			Size: int64(len(data)),
		}, data}
	}
	last := m.after + uint64(m.place.entries)
	req := &raft.AppendEntriesRequest{
		RPCHeader: h, Term: m.term, Leader: legacy, PrevLogEntry: m.after, PrevLogTerm: m.termAt(m.after), Entries: []*raft.Log{},
		LeaderCommitIndex: last - min(last, []uint64{0, 1, 70, last}[m.seed>>8%4]), // a wrapper may cut what the entries do not prove
	}
	for index := m.after + 1; index <= last; index++ {
		req.Entries = append(req.Entries, m.entry(index))
	}
	return &contents{req: req}
}

// want returns a copy of the request that the transport never sees.
func (m *message) want() *contents {
	c := m.cached.Load()
	if c == nil {
		c = m.build()
		m.cached.Store(c)
	}
	return c
}

// response returns the response to m. serial is unique in the step, and follows the request's term.
func (m *message) response(h raft.RPCHeader, serial uint64) any {
	r := m.details(^serial)
	yes := m.fault == "" || m.fault == held || m.fault == abandoned
	if m.op != opPipeline && m.fault == "" {
		yes = r.IntN(4) > 0
	}
	term := m.term
	if !yes && m.fault != refused && r.IntN(2) == 0 {
		term += serial
	}
	switch m.op {
	case opSnapshot:
		return &raft.InstallSnapshotResponse{RPCHeader: h, Term: term, Success: yes}
	case opVote:
		return &raft.RequestVoteResponse{RPCHeader: h, Peers: m.stamp(serial, r.IntN(20)), Term: term, Granted: yes}
	case opPreVote:
		return &raft.RequestPreVoteResponse{RPCHeader: h, Term: term, Granted: yes}
	case opTimeoutNow:
		return &raft.TimeoutNowResponse{RPCHeader: h}
	}
	return &raft.AppendEntriesResponse{
		RPCHeader: h, Term: term, Success: yes, NoRetryBackoff: !yes && r.IntN(2) == 0,
		LastLog: (m.prev + serial) * min(r.Uint64N(8), 1),
	}
}

// shallowCopy returns a pointer to a copy of the struct that v points to.
func shallowCopy(v any) any {
	c := reflect.New(reflect.TypeOf(v).Elem())
	c.Elem().Set(reflect.ValueOf(v).Elem())
	return c.Interface()
}

// withID returns a copy of req with the sender's id of another request.
func withID(req, other any) any {
	req = shallowCopy(req)
	reflect.ValueOf(req).Elem().FieldByName("ID").SetBytes(bytes.Clone(other.(raft.WithRPCHeader).GetRPCHeader().ID))
	return req
}

// sameMessage is same or sameForRaft, but fast enough for many and large messages.
func sameMessage(strict bool, what string, got, want any) error {
	g, _ := got.(*raft.AppendEntriesRequest)
	if w, ok := want.(*raft.AppendEntriesRequest); ok && g != nil {
		if err := sameEntries(strict, g.Entries, w.Entries); err != nil {
			return fmt.Errorf("the %s differs from what was sent: %w", what, err)
		}
		g, w := *g, *w
		g.Entries, w.Entries = nil, nil
		got, want = &g, &w
	}
	switch {
	case reflect.DeepEqual(got, want):
		return nil
	case strict: // a wrapper may put the term into the address, which Raft does not read
		return sameExcept(what, got, want, cmpopts.IgnoreFields(raft.TimeoutNowRequest{}, "Addr"))
	}
	return sameForRaft(what, got, want)
}

func sameEntries(strict bool, got, want []*raft.Log) error {
	if len(got) != len(want) {
		return fmt.Errorf("it has %d entries, want %d", len(got), len(want))
	}
	for i, w := range want {
		var err error
		switch g := got[i]; {
		case g == nil:
			err = errNilEntry
		case g.Index != w.Index || g.Term != w.Term || g.Type != w.Type:
			err = fmt.Errorf("got index %d, term %d and %v, want %d, %d and %v", g.Index, g.Term, g.Type, w.Index, w.Term, w.Type)
		case strict && !g.AppendedAt.Equal(w.AppendedAt):
			err = fmt.Errorf("got AppendedAt %v, want %v", g.AppendedAt, w.AppendedAt)
		default:
			err = cmp.Or(sameBytes("Data", g.Data, w.Data), sameBytes("Extensions", g.Extensions, w.Extensions))
		}
		if err != nil {
			return fmt.Errorf("entry %d of %d: %w", i+1, len(want), err)
		}
	}
	return nil
}

var errNilEntry = errors.New("it is nil")
