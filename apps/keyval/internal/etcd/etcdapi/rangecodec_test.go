package etcdapi

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/fsm"
)

func TestLargeRangeIsEncodedWithoutCopyingValues(t *testing.T) {
	for _, m := range []struct {
		message proto.Message
		fields  int
	}{{&mvccpb.KeyValue{}, 6}, {&mvccpb.Event{}, 3}, {&pb.RangeResponse{}, 4}, {&pb.RangeStreamResponse{}, 1}} {
		if d := m.message.ProtoReflect().Descriptor(); d.Fields().Len() != m.fields {
			t.Errorf("%s has %d fields, but its encoder writes %d", d.Name(), d.Fields().Len(), m.fields)
		}
	}
	r := &rangeAnswer{header: &pb.ResponseHeader{Revision: 7}, more: true, count: 1000}
	values := map[*byte]bool{}
	for i := range uint64(2 * sharedValue) {
		value := bytes.Repeat([]byte{byte(i)}, int(i))
		r.items = append(r.items, fsm.KeyValue{
			Key: strings.Repeat("k", 1+int(i%5*i%7*textBytes/5)), Value: fsm.ValueOf(value),
			CreateRevision: i + 1, ModRevision: i << 40, Version: i % 3, Lease: i % 2 << 63,
		})
		if i >= sharedValue {
			values[&value[0]] = true
		}
	}
	bare, keys := &rangeAnswer{items: r.items}, &rangeAnswer{items: r.items, keysOnly: true}
	for answer, m := range map[any]proto.Message{
		r: r.unpacked(), bare: bare.unpacked(), keys: keys.unpacked(), rangePart{r}: &pb.RangeStreamResponse{RangeResponse: r.unpacked()},
	} {
		want, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		got, err := newCodec(nil).Marshal(answer)
		if err != nil || !bytes.Equal(got.Materialize(), want) {
			t.Fatalf("%T: got %d bytes and %v, want the %d bytes of proto.Marshal", m, got.Len(), err, len(want))
		}
		shared := 0
		for _, b := range got {
			if values[&b.ReadOnlyData()[0]] {
				shared++
			}
		}
		if shared != len(values) && answer != keys {
			t.Errorf("%T shares %d values, want %d", m, shared, len(values))
		}
	}
}

func TestPackedValuesAreUnpackedWhileTheyAreSent(t *testing.T) {
	const keys, size = 16, 256 << 10
	n := startNodes(t, 1)[0]
	valueOf := func(key string) string { return strings.Repeat(key, size/len(key)) }
	for i := range keys {
		key := fmt.Sprintf("%02d", i)
		put(t, n, key, valueOf(key))
	}
	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}

	answer, err := n.server.serveRange(withCaller(t.Context(), n.server.anonymous), all)
	if err != nil {
		t.Fatal(err)
	}
	before := liveHeap()
	waiting, err := newCodec(nil).Marshal(answer)
	if grown := liveHeap() - before; err != nil || waiting.Len() < keys*size || grown > keys*size/4 {
		t.Errorf("an unsent response of %d bytes holds %.0f bytes, with error %v", waiting.Len(), grown, err)
	}

	check := func(transport string, kvs []*mvccpb.KeyValue) {
		if len(kvs) != keys || slices.ContainsFunc(kvs, func(kv *mvccpb.KeyValue) bool { return string(kv.Value) != valueOf(string(kv.Key)) }) {
			t.Errorf("%s: got %d keys, or wrong values", transport, len(kvs))
		}
	}
	large := grpc.MaxCallRecvMsgSize(2 * keys * size)
	check("gRPC", must[*pb.RangeResponse](t)(n.Range(t.Context(), all, large)).Kvs)
	check("gzip", must[*pb.RangeResponse](t)(n.Range(t.Context(), all, large, grpc.UseCompressor("gzip"))).Kvs)
	var streamed []*mvccpb.KeyValue
	stream, err := n.RangeStream(t.Context(), all, large)
	for err == nil {
		var part *pb.RangeStreamResponse
		part, err = stream.Recv()
		streamed = append(streamed, part.GetRangeResponse().GetKvs()...)
	}
	check("stream", streamed)
	_, text := doHTTP(t, n, "POST", "/v3/kv/range", `{"key":"AA==","range_end":"AA=="}`)
	whole := answer.(*rangeAnswer).unpacked()
	check("message", whole.Kvs)
	if want, err := encodeJSON(whole); err != nil || text != withoutHeader(string(want)) {
		t.Errorf("JSON: got %.300s, want %.300s, %v", text, want, err)
	}
}

func TestTransactionWaitsForMemoryToUnpack(t *testing.T) {
	n := startNodes(t, 1)[0]
	put(t, n, "a", strings.Repeat("a", 2*largeRequest))
	read := reading(&pb.RangeRequest{Key: []byte("a")})
	write := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("b")}}}
	for _, ops := range [][]*pb.RequestOp{{read}, {read, write}} {
		held, release := context.WithCancel(t.Context())
		await(t, "all memory", func() bool { return n.server.HTTP.ReserveMemory(held, math.MaxInt) })
		soon, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		if _, err := n.Txn(soon, &pb.TxnRequest{Success: ops}); err == nil {
			t.Errorf("%d operations were answered without memory", len(ops))
		}
		cancel()
		release()
		if _, err := n.Txn(t.Context(), &pb.TxnRequest{Success: ops}); err != nil {
			t.Error(err)
		}
	}
}
