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
	sent := encoded(t, &raftpb.AppendEntriesResponse{Term: 3, LastLog: 300, Success: true})
	if !decode(sent, new(raftpb.AppendEntriesResponse)) {
		t.Fatal("the intact message was rejected")
	}
	for bit := range 8 * len(sent) {
		b := bytes.Clone(sent)
		if b[bit/8] ^= 1 << (bit % 8); decode(b, new(raftpb.AppendEntriesResponse)) {
			t.Errorf("it was accepted with bit %d flipped", bit)
		}
	}
	for size := range len(sent) {
		if decode(sent[:size], new(raftpb.AppendEntriesResponse)) {
			t.Errorf("the first %d of %d bytes were accepted", size, len(sent))
		}
	}
	if decode(sent, new(raftpb.RequestPreVoteResponse)) {
		t.Error("it was accepted as another type of message")
	}
}

func TestCodecRejectsMessageWithoutChecksum(t *testing.T) {
	plain, _ := proto.Marshal(&raftpb.TransferRequest{Data: make([]byte, 100)})
	if decode(plain, new(raftpb.TransferRequest)) {
		t.Error("it was accepted")
	}
}
