package etcdapi

import (
	"bytes"
	"fmt"
	"math"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/fsm"
)

// Each response is encoded as if its keys were in it, and gRPC's form shares the long values.
func TestLazyAnswerIsEncodedLikeItsMessage(t *testing.T) {
	for m, fields := range map[proto.Message]int{
		&mvccpb.KeyValue{}: 6, &mvccpb.Event{}: 3, &pb.RangeResponse{}: 4, &pb.RangeStreamResponse{}: 1,
		&pb.PutResponse{}: 2, &pb.DeleteRangeResponse{}: 3, &pb.TxnResponse{}: 3,
	} {
		if d := m.ProtoReflect().Descriptor(); d.Fields().Len() != fields {
			t.Errorf("%s has %d fields, but its encoder writes %d", d.Name(), d.Fields().Len(), fields)
		}
	}
	var keys []fsm.KeyValue
	values := map[*byte]bool{}
	for i := range uint64(2 * sharedValue) {
		value := bytes.Repeat([]byte{byte(i)}, int(i))
		keys = append(keys, fsm.KeyValue{
			Key: strings.Repeat("k", 1+int(i%5*i%7*textBytes/5)), Value: fsm.ValueOf(value),
			CreateRevision: i + 1, ModRevision: i << 40, Version: i % 3, Lease: i % 2 << 63,
		})
		if i >= sharedValue {
			values[&value[0]] = true
		}
	}
	header, last := &pb.ResponseHeader{Revision: 7}, keys[len(keys)-1:]
	read, write := reading(&pb.RangeRequest{}), &pb.RequestOp{Request: &pb.RequestOp_RequestPut{}}
	nested := &pb.TxnRequest{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{}}, read}}
	txn := &pb.TxnRequest{Success: []*pb.RequestOp{read, write, {Request: &pb.RequestOp_RequestTxn{RequestTxn: nested}}, write}}
	for name, test := range map[string]struct {
		answer *lazyAnswer
		shared int
	}{
		"range":    {lazily(&pb.RangeResponse{Header: header, More: true, Count: 1000}, keys), len(values)},
		"empty":    {lazily(&pb.RangeResponse{Header: header}, nil), 0},
		"part":     {(&rangeAnswer{&pb.RangeResponse{}, keys[:1]}).part(), 0},
		"put":      {lazily(&pb.PutResponse{Header: header}, last), 1},
		"deletion": {lazily(&pb.DeleteRangeResponse{Header: header, Deleted: 3}, keys), len(values)},
		"transaction": {func() *lazyAnswer {
			a := new(lazyAnswer)
			steps := []fsm.StepResult{{Items: keys, Count: 9}, {Previous: last}, {Steps: []fsm.StepResult{{Previous: keys, Deleted: 3}, {}}}, {}}
			a.message = a.addTxn(txn, true, steps, &txnRevision{header, header})
			return a
		}(), 2*len(values) + 1},
	} {
		got := must[mem.BufferSlice](t)(newCodec(nil).Marshal(test.answer))
		text := httptest.NewRecorder()
		answerJSON(text, test.answer)
		whole := test.answer.unpack()
		if want := must[[]byte](t)(proto.Marshal(whole)); !bytes.Equal(got.Materialize(), want) {
			t.Errorf("%s: got %d bytes, want the %d bytes of proto.Marshal", name, got.Len(), len(want))
		}
		if want := must[[]byte](t)(encodeJSON(whole)); !bytes.Equal(text.Body.Bytes(), want) {
			t.Errorf("%s: got the JSON %.300s, want %.300s", name, text.Body, want)
		}
		shared := 0
		for _, b := range got {
			if values[&b.ReadOnlyData()[0]] {
				shared++
			}
		}
		if shared != test.shared {
			t.Errorf("%s shares %d values, want %d", name, shared, test.shared)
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

	ctx := withCaller(t.Context(), n.server.anonymous)
	answer := must[*lazyAnswer](t)(n.server.serveRange(ctx, all))
	for _, request := range []any{all, &pb.TxnRequest{Success: []*pb.RequestOp{reading(all)}}} {
		before := liveHeap()
		waiting, err := newCodec(nil).Marshal(must[any](t)(n.server.handle(ctx, request, nil)))
		if grown := liveHeap() - before; err != nil || waiting.Len() < keys*size || grown > keys*size/4 {
			t.Errorf("%T: an unsent response of %d bytes holds %.0f bytes, with error %v", request, waiting.Len(), grown, err)
		}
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
	whole := answer.unpack().(*pb.RangeResponse)
	check("message", whole.Kvs)
	if want, err := encodeJSON(whole); err != nil || text != withoutHeader(string(want)) {
		t.Errorf("JSON: got %.300s, want %.300s, %v", text, want, err)
	}
}

// A write that is applied must not then fail for lack of memory.
func TestLargeAnswerNeedsNoMemoryForRequests(t *testing.T) {
	n := startNodes(t, 1)[0]
	key, value := []byte("a"), strings.Repeat("a", 2*largeRequest)
	put(t, n, "a", value)
	await(t, "all memory", func() bool { return n.server.service.Budget().Reserve(t.Context(), math.MaxInt) })
	read := must[*pb.TxnResponse](t)(n.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{reading(&pb.RangeRequest{Key: key})}}))
	deletion := must[*pb.DeleteRangeResponse](t)(n.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: key, PrevKv: true}))
	for _, got := range [][]*mvccpb.KeyValue{read.Responses[0].GetResponseRange().Kvs, deletion.PrevKvs} {
		if len(got) != 1 || string(got[0].Value) != value {
			t.Errorf("got %d keys, or a wrong value", len(got))
		}
	}
}

func liveHeap() float64 {
	var m runtime.MemStats
	runtime.GC() // garbage must not count
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}
