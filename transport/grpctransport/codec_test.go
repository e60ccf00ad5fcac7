package grpctransport

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/transport/grpctransport/raftpb"
)

func someEntries() *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("a"), Addr: []byte("a:1")},
		Term:      4, Leader: []byte("a:1"), PrevLogEntry: 10, PrevLogTerm: 3, LeaderCommitIndex: 9, //nolint:staticcheck // deprecated, and still sent
		Entries: []*raft.Log{
			{Index: 11, Term: 4, Type: raft.LogCommand, Data: []byte("one"), Extensions: []byte("x"), AppendedAt: time.Unix(1700000000, 5)},
			{Index: 12, Term: 4, Type: raft.LogNoop},
		},
	}
}

// FuzzRequest compares the entry decoder with the generated code: both must accept the
// same inputs and decode them alike.
func FuzzRequest(f *testing.F) {
	f.Add(appendRequest(nil, someEntries()))
	f.Add(appendRequest(nil, &raft.AppendEntriesRequest{}))
	f.Add([]byte{0x3a, 0xff, 0xff, 0xff, 0xff, 0x0f}) // an entry that claims 4 GiB
	f.Fuzz(func(t *testing.T, b []byte) {
		var m raftpb.AppendEntriesRequest
		var got raft.AppendEntriesRequest
		wantErr, err := proto.Unmarshal(b, &m), readRequest(b, &got)
		if (err != nil) != (wantErr != nil) {
			t.Fatalf("got error %v, the generated code %v", err, wantErr)
		}
		if err != nil {
			return
		}
		if diff := cmp.Diff(generatedRequest(&m), &got, cmpopts.EquateEmpty()); diff != "" {
			t.Fatalf("another message than the generated code reads (-want +got):\n%s", diff)
		}
		var again raft.AppendEntriesRequest
		if err := readRequest(appendRequest(nil, &got), &again); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(&got, &again, cmpopts.EquateEmpty()); diff != "" {
			t.Fatalf("it changes when it is sent on (-want +got):\n%s", diff)
		}
	})
}

func generatedRequest(m *raftpb.AppendEntriesRequest) *raft.AppendEntriesRequest {
	r := &raft.AppendEntriesRequest{
		RPCHeader: headerFromWire(m.GetHeader()), Term: m.GetTerm(), Leader: m.GetLeader(), //nolint:staticcheck // deprecated, and still sent
		PrevLogEntry: m.GetPrevLogEntry(), PrevLogTerm: m.GetPrevLogTerm(), LeaderCommitIndex: m.GetLeaderCommitIndex(),
	}
	for _, p := range m.GetEntries() {
		l := &raft.Log{Index: p.GetIndex(), Term: p.GetTerm(), Type: raft.LogType(p.GetType()), Data: p.GetData(), Extensions: p.GetExtensions()}
		if at := p.GetAppendedAt(); at != 0 {
			l.AppendedAt = time.Unix(0, at)
		}
		r.Entries = append(r.Entries, l)
	}
	return r
}

func FuzzResponse(f *testing.F) {
	f.Add(appendResponse(nil, &raft.AppendEntriesResponse{RPCHeader: someEntries().RPCHeader, Term: 4, LastLog: 12, Success: true, NoRetryBackoff: true}))
	f.Fuzz(func(t *testing.T, b []byte) {
		var m raftpb.AppendEntriesResponse
		var got raft.AppendEntriesResponse
		wantErr, err := proto.Unmarshal(b, &m), (&reply{response: &got}).unmarshal(b)
		if (err != nil) != (wantErr != nil) {
			t.Fatalf("got error %v, the generated code %v", err, wantErr)
		}
		want := raft.AppendEntriesResponse{
			RPCHeader: headerFromWire(m.GetHeader()), Term: m.GetTerm(), LastLog: m.GetLastLog(), Success: m.GetSuccess(), NoRetryBackoff: m.GetNoRetryBackoff(),
		}
		if diff := cmp.Diff(want, got, cmpopts.EquateEmpty()); err == nil && diff != "" {
			t.Fatalf("another message than the generated code reads (-want +got):\n%s", diff)
		}
	})
}

// TestGeneratedCodeReads what the codec writes.
func TestGeneratedCodeReads(t *testing.T) {
	c := newCodec()
	b, err := c.Marshal(someEntries())
	if err != nil {
		t.Fatal(err)
	}
	var m raftpb.AppendEntriesRequest
	if err := proto.Unmarshal(b.Materialize(), &m); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(someEntries(), generatedRequest(&m), cmpopts.EquateEmpty()); diff != "" {
		t.Errorf("entries (-want +got):\n%s", diff)
	}
	data := []byte("snapshot")
	if b, err = c.Marshal(&part{data: &data}); err != nil {
		t.Fatal(err)
	}
	var s raftpb.InstallSnapshotRequest
	if err := proto.Unmarshal(b.Materialize(), &s); err != nil || string(s.GetData()) != "snapshot" {
		t.Errorf("part of a snapshot: got %v, %v", &s, err)
	}
}

func FuzzPart(f *testing.F) {
	f.Add([]byte{partField<<3 | 2, 3, 'a', 'b', 'c'})
	f.Add([]byte{partField<<3 | 2, 0xff, 0xff, 0xff, 0xff, 0x0f, 'a'})
	f.Fuzz(func(t *testing.T, b []byte) {
		var p part
		if err := p.unmarshal(mem.BufferSlice{mem.SliceBuffer(b)}); err != nil {
			return
		}
		got := make([]byte, p.reader.Remaining())
		_, _ = p.reader.Read(got) // io.EOF if it is empty
		var m raftpb.InstallSnapshotRequest
		if err := proto.Unmarshal(b, &m); err != nil || string(m.GetData()) != string(got) {
			t.Errorf("got %q, the generated code %q, %v", got, m.GetData(), err)
		}
	})
}
