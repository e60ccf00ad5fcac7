package tcp

import (
	"bytes"
	"errors"
	"io"
	"math"
	"net"
	"reflect"
	"runtime"
	"testing"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/peering"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

// fill sets every field of v, by reflection, so that a field that Raft adds fails the tests.
// Numbers count up from n, and slices have the given length, or are nil if that is negative.
func fill(v reflect.Value, n *uint64, length int) {
	*n++
	switch p := v.Addr().Interface().(type) {
	case *time.Time:
		*p = time.Unix(int64(*n%(1<<32)), 5).UTC()
	case *raft.ProtocolVersion, *raft.LogType:
		v.Set(reflect.ValueOf(*n % 4).Convert(v.Type()))
	case *bool:
		*p = *n%2 == 0
	case *uint64:
		*p = *n
	case *[]byte:
		if length >= 0 {
			*p = bytes.Repeat([]byte{byte(*n)}, length)
		}
	case *[]*raft.Log:
		if length >= 0 {
			*p = make([]*raft.Log, min(length, 17))
		}
		for i := range *p {
			(*p)[i] = new(raft.Log)
			fill(reflect.ValueOf((*p)[i]).Elem(), n, length-i)
		}
	default:
		for _, field := range v.Fields() {
			fill(field, n, length)
		}
	}
}

// samples returns requests and responses with each form of numbers and lengths.
func samples() (all []any) {
	for _, n := range []uint64{0, 120, 250, 1<<16 - 5, 1<<32 - 5, math.MaxUint64 - 200} {
		for _, length := range []int{-1, 0, 1, 15, 16, 32, 1 << 16} {
			for _, m := range []any{new(raft.AppendEntriesRequest), new(raft.AppendEntriesResponse)} {
				from := n
				fill(reflect.ValueOf(m).Elem(), &from, length)
				all = append(all, m)
			}
		}
	}
	return all
}

func code(c coder, message any) {
	if r, ok := message.(*raft.AppendEntriesRequest); ok {
		codeRequest(c, r)
	} else {
		codeResponse(c, message.(*raft.AppendEntriesResponse))
	}
}

// packed returns a message as go-msgpack encodes it.
func packed(message any) []byte {
	var b bytes.Buffer
	e := codec.NewEncoder(&b, msgpackHandle())
	if _, ok := message.(*raft.AppendEntriesResponse); ok {
		e.MustEncode("")
	}
	e.MustEncode(message)
	return b.Bytes()
}

func TestCodersMatchMsgpack(t *testing.T) {
	for _, want := range samples() {
		var b bytes.Buffer
		s := newStream(&b, &b, 16, 16, maxResponseBytes)
		code(&s.printer, want)
		if err := s.out.Flush(); err != nil || !bytes.Equal(b.Bytes(), packed(want)) {
			t.Fatalf("printed\n%.300q, %v, want\n%.300q", b.Bytes(), err, packed(want))
		}
		got, p := reflect.New(reflect.TypeOf(want).Elem()).Interface(), parser{rest: b.Bytes()}
		if code(&p, got); p.failed || len(p.rest) > 0 || !reflect.DeepEqual(got, want) {
			t.Fatalf("parsed %.300q wrongly: failed %v, %d bytes left", b.Bytes(), p.failed, len(p.rest))
		}
	}
}

func TestLargeEntryIsNotCopiedRepeatedly(t *testing.T) {
	const size = 16 << 20
	from, to := open(t, rafttransport.Config{ID: "a"}), open(t, rafttransport.Config{ID: "b"})
	testbed.Serve(t, to, func(rpc raft.RPC) { rpc.Respond(new(raft.AppendEntriesResponse), nil) })
	request := &raft.AppendEntriesRequest{Entries: []*raft.Log{{Data: make([]byte, size)}}}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	err := from.AppendEntries("b", to.LocalAddr(), request, new(raft.AppendEntriesResponse))
	runtime.ReadMemStats(&after)
	if got := after.TotalAlloc - before.TotalAlloc; err != nil || got > 4*size {
		t.Errorf("an entry of %d bytes has allocated %d, %v", size, got, err)
	}
}

// go-msgpack must decode everything that the parser accepts to the same value.
func FuzzParser(f *testing.F) {
	for _, m := range samples() {
		if b := packed(m); len(b) < 500 {
			f.Add(b)
			f.Add(b[:len(b)-1])
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, got := range []any{new(raft.AppendEntriesRequest), new(raft.AppendEntriesResponse)} {
			p := parser{rest: b}
			if code(&p, got); p.failed {
				continue
			}
			want, rest := reflect.New(reflect.TypeOf(got).Elem()).Interface(), bytes.NewReader(b)
			if _, ok := got.(*raft.AppendEntriesResponse); ok {
				_, _ = rest.ReadByte() // the empty error
			}
			err := codec.NewDecoder(rest, msgpackHandle()).Decode(want)
			if err != nil || rest.Len() != len(p.rest) || !bytes.Equal(packed(got), packed(want)) {
				t.Errorf("parsed %+v, want %+v, %v", got, want, err)
			}
		}
	})
}

// raftLayer lets raft.NetworkTransport pass the handshake.
type raftLayer struct{ net.Listener }

func (raftLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	c, err := net.DialTimeout("tcp", string(address), timeout)
	if err == nil {
		_, err = introduce(c, peering.Node{ID: "theirs"}, "")
	}
	return c, err
}

func openRaft(t *testing.T) *raft.NetworkTransport {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n := raft.NewNetworkTransport(raftLayer{l}, 0, time.Minute, io.Discard)
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// This transport understands every kind of request of raft.NetworkTransport, which understands its responses.
func TestFormatOfNetworkTransport(t *testing.T) {
	ours, theirs := open(t, rafttransport.Config{ID: "ours"}), openRaft(t)
	answer := func(rpc raft.RPC) {
		switch r := rpc.Command.(type) {
		case *raft.AppendEntriesRequest:
			rpc.Respond(&raft.AppendEntriesResponse{LastLog: uint64(len(packed(r)))}, nil)
		case *raft.InstallSnapshotRequest:
			data, err := io.ReadAll(rpc.Reader)
			rpc.Respond(&raft.InstallSnapshotResponse{Success: string(data) == "state"}, err)
		case *raft.RequestVoteRequest:
			rpc.Respond(&raft.RequestVoteResponse{Term: r.Term}, nil)
		case *raft.RequestPreVoteRequest:
			rpc.Respond(&raft.RequestPreVoteResponse{Term: r.Term}, nil)
		default:
			rpc.Respond(nil, errors.New("refused"))
		}
	}
	testbed.Serve(t, ours, answer)
	to := ours.LocalAddr()
	for _, m := range samples()[:14] {
		if r, ok := m.(*raft.AppendEntriesRequest); ok {
			var got raft.AppendEntriesResponse
			if err := theirs.AppendEntries("", to, r, &got); err != nil || got.LastLog != uint64(len(packed(r))) {
				t.Errorf("a request of %d bytes arrived as %d, %v", len(packed(r)), got.LastLog, err)
			}
		}
	}
	var snapshot raft.InstallSnapshotResponse
	var vote raft.RequestVoteResponse
	var preVote raft.RequestPreVoteResponse
	err := errors.Join(
		theirs.InstallSnapshot("", to, &raft.InstallSnapshotRequest{Size: 5}, &snapshot, bytes.NewBufferString("state")),
		theirs.RequestVote("", to, &raft.RequestVoteRequest{Term: 7}, &vote),
		theirs.RequestPreVote("", to, &raft.RequestPreVoteRequest{Term: 8}, &preVote),
		theirs.TimeoutNow("", to, &raft.TimeoutNowRequest{}, new(raft.TimeoutNowResponse)),
	)
	if err == nil || err.Error() != "refused" || !snapshot.Success || vote.Term != 7 || preVote.Term != 8 {
		t.Errorf("got %v, %+v, %+v, %+v, want only TimeoutNow refused", err, snapshot, vote, preVote)
	}
}
