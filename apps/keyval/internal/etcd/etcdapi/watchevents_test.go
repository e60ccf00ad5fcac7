package etcdapi

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// A message whose parts were encoded separately has the same content whether it is decoded directly or
// sent through the codec.
func TestEncodedMessage(t *testing.T) {
	one, err := proto.Marshal(&pb.WatchResponse{Header: &pb.ResponseHeader{Revision: 7}})
	if err != nil {
		t.Fatal(err)
	}
	other, err := proto.Marshal(&pb.WatchResponse{WatchId: 5})
	if err != nil {
		t.Fatal(err)
	}
	want := &pb.WatchResponse{Header: &pb.ResponseHeader{Revision: 7}, WatchId: 5}
	var decoded, sent pb.WatchResponse
	if err := (encoded{one, other}).into(&decoded); err != nil || !proto.Equal(&decoded, want) {
		t.Errorf("decoded: got %v, %v", &decoded, err)
	}
	parts, err := newCodec(nil).Marshal(encoded{one, other})
	if err != nil {
		t.Fatal(err)
	}
	if err := newCodec(nil).Unmarshal(parts, &sent); err != nil || !proto.Equal(&sent, want) {
		t.Errorf("sent: got %v, %v", &sent, err)
	}
}
