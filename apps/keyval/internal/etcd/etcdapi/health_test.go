package etcdapi

import (
	"io"
	"net/http"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
)

func TestHealthChecks(t *testing.T) {
	t.Parallel()
	n := startNodes(t, 1)[0]
	await(t, "the node has caught up", n.CaughtUp)
	for _, test := range []struct {
		path   string
		status int
		want   string
	}{
		{"/livez", 200, "ok\n"},
		{"/livez?verbose", 200, "[+]serializable_read ok\nok\n"},
		{"/livez/serializable_read", 200, "ok\n"},
		{"/livez/other", 404, ""},
		{"/readyz", 200, `"ready":true`},
		{"/readyz?verbose&exclude=non_learner", 200, "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\nok\n"},
		{"/readyz/linearizable_read", 200, "ok\n"},
		{"/readyz/non_learner", 200, "ok\n"},
	} {
		r, err := http.Get("http://" + n.addr + test.path)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(r.Body)
		_ = r.Body.Close()
		if err != nil || r.StatusCode != test.status || !strings.Contains(string(body), test.want) {
			t.Errorf("%s: got %d and %q, %v, want %d and %q", test.path, r.StatusCode, body, err, test.status, test.want)
		}
	}

	got, err := healthpb.NewHealthClient(n.conn).Check(t.Context(), &healthpb.HealthCheckRequest{})
	if err != nil || got.Status != healthpb.HealthCheckResponse_SERVING {
		t.Errorf("gRPC's health service: got %v, %v, want SERVING", got, err)
	}
}

func TestCompressedRequests(t *testing.T) {
	t.Parallel()
	n := startNodes(t, 1)[0]
	if _, err := n.Put(t.Context(), &pb.PutRequest{Key: []byte("a"), Value: []byte("1")}, grpc.UseCompressor("gzip")); err != nil {
		t.Fatalf("gzip-compressed put: %v", err)
	}
	got, err := n.Range(t.Context(), &pb.RangeRequest{Key: []byte("a")}, grpc.UseCompressor("gzip"))
	if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "1" {
		t.Errorf("got %v, %v, want the key a with the value 1", got, err)
	}
}
