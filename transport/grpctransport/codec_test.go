package grpctransport

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/transport/grpctransport/raftpb"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

func TestDamageIsLoggedOnce(t *testing.T) { testbed.CheckDamageIsLoggedOnce(t, Open) }

func encoded(t *testing.T, m proto.Message) []byte {
	t.Helper()
	data, err := new(codec).Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	defer data.Free()
	return data.Materialize()
}

func TestCodecRejectsDamage(t *testing.T) {
	c, sent := new(codec), encoded(t, &raftpb.AppendEntriesResponse{Term: 3, LastLog: 300, Success: true})
	if !c.decode(sent, new(raftpb.AppendEntriesResponse)) {
		t.Fatal("the intact message was rejected")
	}
	for bit := range 8 * len(sent) {
		b := bytes.Clone(sent)
		if b[bit/8] ^= 1 << (bit % 8); c.decode(b, new(raftpb.AppendEntriesResponse)) {
			t.Errorf("it was accepted with bit %d flipped", bit)
		}
	}
	for size := range len(sent) {
		if c.decode(sent[:size], new(raftpb.AppendEntriesResponse)) {
			t.Errorf("the first %d of %d bytes were accepted", size, len(sent))
		}
	}
	if c.decode(sent, new(raftpb.RequestPreVoteResponse)) {
		t.Error("it was accepted as another type of message")
	}
}

func TestCodecWithOlderRelease(t *testing.T) {
	for _, size := range []int{1, 1 << 16} {
		want, got := &raftpb.TransferRequest{Data: make([]byte, size)}, new(raftpb.TransferRequest)
		if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(encoded(t, want), got); err != nil || !proto.Equal(got, want) {
			t.Errorf("%d bytes arrive there as %d, %v", size, len(got.GetData()), err)
		}
		theirs, _ := proto.Marshal(want)
		if ok := new(codec).decode(theirs, got); !ok || !proto.Equal(got, want) {
			t.Errorf("%d bytes arrive here as %d, accepted: %t", size, len(got.GetData()), ok)
		}
	}
}
