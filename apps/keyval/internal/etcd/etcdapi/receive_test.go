package etcdapi

import (
	"bytes"
	"net/http"
	"runtime"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// withRaw returns m with the given encoded fields, which the client does not have to build.
func withRaw[M proto.Message](m M, fields []byte) M {
	m.ProtoReflect().SetUnknown(fields)
	return m
}

// inField returns the encoding of a field that holds a message.
func inField(number protowire.Number, message []byte) []byte {
	return append(appendLength(nil, number, len(message)), message...)
}

func TestLimitsApplyBeforeDecoding(t *testing.T) {
	n, ctx := startNodes(t, 1)[0], t.Context()
	many := bytes.Repeat(inField(1, nil), 700_000) // comparisons, or URLs
	nested, huge := inField(2, inField(4, many)), &pb.PutRequest{Key: []byte("a"), Value: make([]byte, 30<<20)}
	var deep []byte
	for range 1000 {
		deep = inField(2, inField(4, deep))
	}
	txn := func(fields []byte) func() error {
		return func() error { _, err := n.Txn(ctx, withRaw(&pb.TxnRequest{}, fields)); return err }
	}
	text := `{"compare":[` + strings.Repeat("{},", 1_000_000) + `{}]}`
	for _, test := range []struct {
		name string
		call func() error
		want error
	}{
		{"comparisons", txn(many), rpctypes.ErrGRPCTooManyOps},
		{"nested comparisons", txn(nested), rpctypes.ErrGRPCTooManyOps},
		{"deep nesting", txn(deep), rpctypes.ErrGRPCTooManyOps},
		{"URLs", func() error { _, err := n.MemberAdd(ctx, withRaw(&pb.MemberAddRequest{}, many)); return err }, rpctypes.ErrGRPCRequestTooLarge},
		{"compressed", func() error { _, err := n.Put(ctx, huge, grpc.UseCompressor(gzip.Name)); return err }, rpctypes.ErrGRPCRequestTooLarge},
		{"login", func() error {
			_, err := n.Authenticate(ctx, &pb.AuthenticateRequest{Name: strings.Repeat("a", maxPublicRequest)})
			return err
		}, rpctypes.ErrGRPCRequestTooLarge},
		{"filters of a watch", func() error {
			stream := must[pb.Watch_WatchClient](t)(n.Watch(ctx))
			_ = stream.Send(withRaw(&pb.WatchRequest{}, inField(1, inField(5, make([]byte, 1<<20))))) // Recv has the error
			_, err := stream.Recv()
			return err
		}, rpctypes.ErrGRPCRequestTooLarge},
		{"forwarded", func() error {
			n.server.Command(pb.KV_Txn_FullMethodName, many)
			reply, _ := n.server.Call(ctx, n.server.anonymous, pb.KV_Txn_FullMethodName, many)
			return decodeRefusal(reply)
		}, rpctypes.ErrGRPCTooManyOps},
		{"JSON", func() error {
			if _, answer := doHTTP(t, n, http.MethodPost, "/v3/kv/txn", text); !strings.Contains(answer, "too many operations") {
				t.Errorf("JSON: got %s, want too many operations", answer)
			}
			return nil
		}, nil},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		wantError(t, test.name, test.call(), test.want)
		runtime.ReadMemStats(&after)
		most := uint64(25 << 20)
		if test.name == "compressed" { // the client encodes the value first
			most += uint64(len(huge.Value))
		}
		if got := after.TotalAlloc - before.TotalAlloc; got > most {
			t.Errorf("%s: allocated %d MiB, want at most %d", test.name, got>>20, most>>20)
		}
	}
}

func TestOversizedMessageOnJSONStream(t *testing.T) {
	n := startNodes(t, 1)[0]
	for size, want := range map[int]string{maxStreamedMessage: "request is too large", 4: "unexpected EOF"} {
		text := `{"create_request":{"key":"` + strings.Repeat("A", size)
		if _, answer := doHTTP(t, n, http.MethodPost, "/v3/watch", text); !strings.Contains(answer, want) {
			t.Errorf("%d bytes: got %s, want %q", len(text), answer, want)
		}
	}
}

func TestCompressedRequest(t *testing.T) {
	n := startNodes(t, 1)[0]
	value := bytes.Repeat([]byte("a"), 1<<20)
	for range 200 { // more than the limit on requests in flight, unless each frees its share
		must[any](t)(n.Range(t.Context(), &pb.RangeRequest{Key: []byte("a")}, grpc.UseCompressor(gzip.Name)))
	}
	must[any](t)(n.Put(t.Context(), &pb.PutRequest{Key: []byte("a"), Value: value}, grpc.UseCompressor(gzip.Name)))
	if got := n.Node.Get([]byte("a")); got.Value.String() != string(value) {
		t.Errorf("got a value of %d bytes, want %d", got.Value.Len(), len(value))
	}
}

// An error about the request would show that it was read.
func TestAuthenticationPrecedesDecoding(t *testing.T) {
	n := startNodes(t, 1, withPasswords)[0]
	addUser(t, n, "root", "secret")
	must[any](t)(n.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
	_, err := n.Txn(t.Context(), withRaw(&pb.TxnRequest{}, []byte{0x0a, 0x7f}))
	wantError(t, "a malformed transaction", err, rpctypes.ErrGRPCUserEmpty)
	if _, answer := doHTTP(t, n, http.MethodPost, "/v3/kv/txn", strings.Repeat("x", 3<<20)); !strings.Contains(answer, "user name is empty") {
		t.Errorf("malformed JSON: got %s, want that the user name is empty", answer)
	}
}
