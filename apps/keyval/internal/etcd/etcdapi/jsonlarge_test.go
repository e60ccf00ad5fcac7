package etcdapi

import (
	"bytes"
	"net/http/httptest"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// pieceRecorder records the size of the largest write.
type pieceRecorder struct {
	*httptest.ResponseRecorder
	largest int
}

func (r *pieceRecorder) Write(b []byte) (int, error) {
	r.largest = max(r.largest, len(b))
	return r.ResponseRecorder.Write(b)
}

func TestLargeJSONIsSentInPieces(t *testing.T) {
	keys := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 7}, More: true, Count: 999}
	for i := range 300 {
		keys.Kvs = append(keys.Kvs, &mvccpb.KeyValue{Key: []byte{byte(i), '"'}, Version: int64(i), Value: bytes.Repeat([]byte{0xfb}, i*i%1000), Lease: -1})
	}
	large := &mvccpb.KeyValue{Key: []byte("k"), ModRevision: 3, Value: bytes.Repeat([]byte{0xff}, 1<<20+1), Lease: 5}
	for name, m := range map[string]proto.Message{
		"many keys":     keys,
		"a large value": &pb.PutResponse{PrevKv: large},
		"a transaction": &pb.TxnResponse{Succeeded: true, Responses: []*pb.ResponseOp{
			{Response: &pb.ResponseOp_ResponseRange{ResponseRange: keys}},
			{Response: &pb.ResponseOp_ResponsePut{ResponsePut: &pb.PutResponse{}}},
			{Response: &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: &pb.DeleteRangeResponse{Deleted: 1, PrevKvs: []*mvccpb.KeyValue{large}}}},
		}},
		"a list of bytes": &pb.LeaseTimeToLiveResponse{ID: 1, GrantedTTL: 9, Keys: [][]byte{make([]byte, jsonPiece), nil}},
	} {
		want, err := encodeJSON(m)
		w := &pieceRecorder{ResponseRecorder: httptest.NewRecorder()}
		if answerJSON(w, m); err != nil || !bytes.Equal(w.Body.Bytes(), want) {
			t.Errorf("%s: got %.200s, want %.200s, %v", name, w.Body, want, err)
		}
		if w.largest > 2*jsonPiece {
			t.Errorf("%s: a write has %d bytes, want at most %d", name, w.largest, 2*jsonPiece)
		}
	}
}
