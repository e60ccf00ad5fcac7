package etcdapi

import (
	"bytes"
	"math"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

func TestLargeRangeIsEncodedWithoutCopyingValues(t *testing.T) {
	for _, m := range []struct {
		message proto.Message
		fields  int
	}{{&mvccpb.KeyValue{}, 6}, {&pb.RangeResponse{}, 4}, {&pb.RangeStreamResponse{}, 1}} {
		if d := m.message.ProtoReflect().Descriptor(); d.Fields().Len() != m.fields {
			t.Errorf("%s has %d fields, but encodeRange writes %d", d.Name(), d.Fields().Len(), m.fields)
		}
	}
	r := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 7}, More: true, Count: 1000}
	values := map[*byte]bool{}
	for i := range int64(2 * sharedValue) {
		kv := &mvccpb.KeyValue{
			Key: bytes.Repeat([]byte{'k'}, int(i%5*i%7*textBytes/5)), Value: bytes.Repeat([]byte{byte(i)}, int(i)),
			CreateRevision: i, ModRevision: i << 40, Version: i % 3, Lease: i % 2 * math.MinInt64,
		}
		if r.Kvs = append(r.Kvs, kv); i >= sharedValue {
			values[&kv.Value[0]] = true
		}
	}
	for _, m := range []proto.Message{r, &pb.RangeStreamResponse{RangeResponse: r}, &pb.RangeResponse{Kvs: r.Kvs}} {
		want, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		got, err := newCodec(nil).Marshal(m)
		if err != nil || !bytes.Equal(got.Materialize(), want) {
			t.Fatalf("%T: got %d bytes and %v, want the %d bytes of proto.Marshal", m, got.Len(), err, len(want))
		}
		shared := 0
		for _, b := range got {
			if values[&b.ReadOnlyData()[0]] {
				shared++
			}
		}
		if shared != len(values) {
			t.Errorf("%T shares %d values, want %d", m, shared, len(values))
		}
	}
}
